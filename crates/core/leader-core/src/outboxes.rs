//! The progress of agents' outboxes: which of them are stalled, and how long a large command may take.
//!
//! An agent's *outbox* holds the numbered commands that it has not confirmed yet. The oldest of them is its *head*.
//! An outbox is *stalled* if its head stays the same for too long, not counting the time in which the leader did not
//! listen, nor that which a large command needs on a slow link.

use std::collections::BTreeMap;
use std::time::Duration;

use regency_state::State;
use regency_state::model::Agent;
use regency_types::AgentId;

use crate::session::message::Instruction;
use crate::session::outstanding;

/// The slowest link for which [`transfer_time`] suffices: 64 kbit/s.
const BYTES_PER_SECOND_MIN: usize = 8_000;

/// The time that the largest unconfirmed command of an agent takes on a slow link, in whole seconds.
#[must_use]
pub fn transfer_time(state: &State, agent: &Agent) -> Duration {
    let (commands, _) = outstanding(state, agent, agent.confirmed_seq);
    let sizes = commands.iter().map(|it| payload_bytes(&it.instruction));
    Duration::from_secs((sizes.max().unwrap_or(0) / BYTES_PER_SECOND_MIN) as u64)
}

fn payload_bytes(instruction: &Instruction) -> usize {
    match instruction {
        Instruction::Launch {
            framework,
            task_info: info,
            ..
        }
        | Instruction::LaunchExecutor {
            framework,
            executor_info: info,
            ..
        } => framework.info.len() + info.len(),
        Instruction::LaunchGroup {
            framework, tasks, ..
        } => framework.info.len() + tasks.iter().map(|(_, info)| info.len()).sum::<usize>(),
        _ => 0,
    }
}

/// The oldest unconfirmed command of each registered agent that has one. It outlasts attachments, but not the term.
#[derive(Debug, Default)]
pub struct OutboxProgress(BTreeMap<AgentId, OutboxHead>);

#[derive(Debug, Clone, Copy)]
struct OutboxHead {
    command_seq: u64,
    /// The time at which this command was first seen at the head.
    since_ms: u64,
}

/// The number of the head; `None` if the outbox is empty or the agent is not registered.
pub(crate) fn head_command_seq(agent: &Agent) -> Option<u64> {
    if !agent.is_registered() {
        return None;
    }
    agent.outbox.keys().next().copied()
}

impl OutboxProgress {
    /// Records the heads of all outboxes.
    pub fn observe(&mut self, state: &State, now_ms: u64) {
        let heads = state.agents().filter_map(|agent| {
            let command_seq = head_command_seq(agent)?;
            let unchanged = self
                .0
                .get(&agent.id)
                .filter(|it| it.command_seq == command_seq);
            let since_ms = unchanged.map_or(now_ms, |it| it.since_ms);
            Some((
                agent.id.clone(),
                OutboxHead {
                    command_seq,
                    since_ms,
                },
            ))
        });
        self.0 = heads.collect();
    }

    /// The stalled outboxes. `missed_ms` is as in [`crate::liveness::silence`].
    pub fn stalled<'a>(
        &'a self,
        state: &'a State,
        now_ms: u64,
        timeout: Duration,
        missed_ms: impl Fn(u64) -> u64 + 'a,
    ) -> impl Iterator<Item = (&'a AgentId, OutboxStall)> {
        self.0.iter().filter_map(move |(id, head)| {
            let listened_ms = now_ms
                .saturating_sub(head.since_ms)
                .saturating_sub(missed_ms(head.since_ms));
            let age = Duration::from_millis(listened_ms);
            let command_seq = head.command_seq;
            let agent = state.agent(id)?;
            let is_stalled = age >= timeout
                && head_command_seq(agent)? == command_seq
                && age >= timeout + transfer_time(state, agent);
            is_stalled.then_some((id, OutboxStall { command_seq, age }))
        })
    }
}

/// An outbox whose head is not confirmed.
#[derive(Debug, Clone, Copy)]
pub struct OutboxStall {
    /// The number of its head.
    pub command_seq: u64,
    /// The time for which the leader has waited.
    pub age: Duration,
}
