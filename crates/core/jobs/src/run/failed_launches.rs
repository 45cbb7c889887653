//! The agents on which the attempts of a run fail before their commands begin. They rank last for that run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{EndedAttempt, Outcome, Run};

/// The failures in a row on one agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FailedLaunches {
    agent: String,
    count: u32,
    /// The number of the last launch that failed. The success of an earlier one says nothing about the agent now.
    launch: u64,
}

impl Run {
    pub(crate) fn record_launch_result(&mut self, ended: &EndedAttempt) {
        let Some(agent) = &ended.agent else {
            return;
        };
        let n_max = self.n_agents_of_failed_launches_max();
        let all = &mut self.failed_launches;
        if ended.started.is_some() {
            all.retain(|it| it.agent != *agent || it.launch > ended.launch);
        } else if ended.outcome == Outcome::Failed {
            let earlier = all.extract_if(.., |it| it.agent == *agent).next();
            all.push(FailedLaunches {
                agent: agent.clone(),
                count: earlier.map_or(1, |it| it.count.saturating_add(1)),
                launch: ended.launch,
            });
            all.drain(..all.len().saturating_sub(n_max));
        }
    }

    pub(crate) fn failed_launches_by_agent(&self) -> BTreeMap<&str, u32> {
        let all = self.failed_launches.iter();
        all.map(|it| (it.agent.as_str(), it.count)).collect()
    }

    /// Each takes space in the store, and a single task meets few agents.
    pub(super) const fn n_agents_of_failed_launches_max(&self) -> usize {
        if self.count > 1 { 8 } else { 2 }
    }
}
