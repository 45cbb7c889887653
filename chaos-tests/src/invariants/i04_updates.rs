//! Model check of invariant I4: no status update that a master acknowledged to an agent is lost, each reaches its
//! framework at least once, and only durable ones are reported.

use std::collections::BTreeSet;

use regency_agent_core::message::Report;
use regency_agent_core::{LaunchId, Record};
use regency_state::{Command, State};
use regency_state_testkit::agent::AgentHarness;
use regency_state_testkit::rules;
use regency_types::AgentId;

use super::{CheckResult, Entry, Violation, broken};
use crate::model::framework::SimFramework;

/// The known outcomes of launches.
#[derive(Debug, Default)]
pub struct Updates {
    /// Launches that the masters ended when a machine went down. That is their outcome; the agent's reports on them
    /// after its return are recorded and acknowledged by the masters.
    ended: BTreeSet<LaunchId>,
}

impl Updates {
    pub(super) fn follow(&mut self, entry: &Entry<'_>) -> CheckResult {
        rules::updates(&entry.step).map_err(broken("I4"))?;
        if matches!(entry.step.proposal.command, Command::StartMaintenance(_)) {
            let goes_down = |id: &AgentId| {
                let agent = entry.step.before.agent(id);
                agent.is_some_and(|agent| agent.is_registered())
                    && entry
                        .step
                        .after
                        .agent(id)
                        .is_some_and(|agent| !agent.is_registered())
            };
            let ended = entry
                .step
                .before
                .tasks()
                .filter(|task| goes_down(&task.agent));
            self.ended.extend(ended.map(|task| LaunchId {
                key: task.key.clone(),
                generation: task.generation,
            }));
        }
        Ok(())
    }
}

pub(super) fn reported(machine: &AgentHarness, reports: &[Report]) -> CheckResult {
    for head in reports
        .iter()
        .filter_map(|report| report.oldest_unacknowledged_update.as_ref())
    {
        let durable = machine.disk().iter().rev().any(
            |record| matches!(record, Record::Updated { update, .. } if update.uuid == head.uuid),
        );
        if !durable {
            let what = format!("update {} was told before it was durable", head.uuid.0);
            return Err(Violation::new("I4", what));
        }
    }
    Ok(())
}

impl Updates {
    pub(super) fn healed(
        &self,
        state: &State,
        machines: &[&AgentHarness],
        frameworks: &[SimFramework],
    ) -> CheckResult {
        for machine in machines {
            // Updates of a removed agent are no longer delivered.
            let id = machine.core().durable().agent_id.as_ref();
            if id.is_none_or(|id| state.agent(id).is_none()) {
                continue;
            }
            for record in machine.disk() {
                let Record::Updated { id, update, .. } = record else {
                    continue;
                };
                let framework = frameworks
                    .iter()
                    .find(|f| f.id.as_ref() == Some(&id.key.framework) && !f.is_over);
                if let Some(framework) = framework
                    && !framework.updates.contains(&update.uuid)
                    && !self.ended.contains(id)
                {
                    let uuid = update.uuid.0;
                    let told = update.state.name();
                    let what =
                        format!("update {uuid} of {id}, {told}, never reached its framework");
                    return Err(Violation::new("I4", what));
                }
            }
        }
        Ok(())
    }
}
