//! Model check of invariant I9: no agent is marked unreachable, and no task lost, because of an election or of
//! overload.
//!
//! It takes the whole timeout without contact with any serving leader, a third of it under the leader that marks the
//! agent. That leader may wait a second less for every three by which the agent is overdue. The time in which it turned
//! agents away does not count.

use std::collections::BTreeMap;

use regency_leader_core::liveness::RETURN_WAIT_MIN;
use regency_state::Command;
use regency_types::AgentId;

use super::{CheckResult, Entry, Violation};
use crate::model::AGENT_TIMEOUT;

/// The last contact of each agent with a serving leader, in milliseconds of the time in which some leader served.
#[derive(Debug, Default)]
pub struct Silence(BTreeMap<AgentId, u64>);

impl Silence {
    pub(super) fn record_contact(&mut self, agent: &AgentId, served_ms: u64) {
        self.0.insert(agent.clone(), served_ms);
    }

    pub(super) fn ms_since_contact(&self, agent: &AgentId, served_ms: u64) -> u64 {
        served_ms - self.0.get(agent).copied().unwrap_or_default()
    }
}

pub(super) fn check(entry: &Entry<'_>) -> CheckResult {
    let (Command::MarkAgentUnreachable(_), Ok(_)) =
        (&entry.step.proposal.command, &entry.step.applied.verdict)
    else {
        return Ok(());
    };
    let Some(evidence) = entry.evidence else {
        return Err(Violation::new("I9", "an agent is given up by nobody"));
    };
    let timeout_ms = AGENT_TIMEOUT.as_millis() as u64;
    let overdue_ms = evidence
        .unheard_ms
        .saturating_sub(timeout_ms + evidence.overloaded_ms);
    let own_wait_ms = timeout_ms.saturating_sub(overdue_ms) / 3;
    if evidence.silent_ms < own_wait_ms.max(RETURN_WAIT_MIN.as_millis() as u64) {
        let what = format!(
            "{} is given up by a leader that heard nothing of it for {} ms only",
            evidence.agent, evidence.silent_ms
        );
        return Err(Violation::new("I9", what));
    }
    if evidence.unheard_ms < timeout_ms + evidence.overloaded_ms {
        let what = format!(
            "{} is given up after {} ms of silence, {} ms of them under overload",
            evidence.agent, evidence.unheard_ms, evidence.overloaded_ms
        );
        return Err(Violation::new("I9", what));
    }
    Ok(())
}
