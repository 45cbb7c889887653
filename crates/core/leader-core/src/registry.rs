//! Garbage collection of gone and unreachable agents, by maximum age and count.
//!
//! A time in the state is that of the entry that recorded it, and ages in cluster time: periods without a leader do not
//! count.

use regency_state::model::{Agent, AgentPhase};
use regency_state::{ForgetAgents, State};
use regency_types::{AgentId, ClusterTime, DurationMs};
use regency_workload::template::may_have_external_volume;

/// Most agents in one log entry.
const FORGOTTEN_MAX: usize = 1000;

/// The retention limits for gone and unreachable agents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RegistryLimits {
    /// An agent is forgotten after this time.
    pub max_age: DurationMs,
    /// Most agents kept of each kind; the oldest are forgotten first.
    pub max_count: usize,
}

/// A gone or unreachable agent that is still in the state.
struct RetainedAgent<'a> {
    since: ClusterTime,
    agent: &'a AgentId,
}

/// The commands that forget the agents beyond the limits.
///
/// An agent with persistent volumes is exempt from both limits: their data would be lost with the agent's id,
/// and a framework may still wait for it. So is one whose instance has an external volume: it would count as ended,
/// and get a successor, while it may still write.
#[must_use]
pub fn forget_commands(
    state: &State,
    now: ClusterTime,
    limits: RegistryLimits,
) -> Vec<ForgetAgents> {
    let gone = state
        .gone_agents()
        .map(|(agent, since)| RetainedAgent { since, agent });
    let mut forgotten = beyond_limits(gone, now, limits);
    let unreachable = state
        .agents()
        .filter_map(|agent| unreachable_without_volumes(state, agent));
    forgotten.extend(beyond_limits(unreachable, now, limits));
    let entries = forgotten.chunks(FORGOTTEN_MAX);
    entries
        .map(|agents| ForgetAgents {
            agents: agents.to_vec(),
        })
        .collect()
}

fn unreachable_without_volumes<'a>(state: &State, agent: &'a Agent) -> Option<RetainedAgent<'a>> {
    let AgentPhase::Unreachable { since, .. } = agent.phase else {
        return None;
    };
    let built_in = agent.tasks.iter().filter(|key| key.framework.is_builtin());
    let mut unended = built_in
        .filter_map(|key| state.task(key))
        .filter(|it| !it.is_terminal());
    let has_no_volume = agent.checkpointed.persistent_volumes().is_empty()
        && !unended.any(|it| may_have_external_volume(&it.info.to_bytes()));
    has_no_volume.then_some(RetainedAgent {
        since,
        agent: &agent.id,
    })
}

/// Returns the agents of one kind that exceed the maximum age or count, oldest first.
fn beyond_limits<'a>(
    agents: impl Iterator<Item = RetainedAgent<'a>>,
    now: ClusterTime,
    limits: RegistryLimits,
) -> Vec<AgentId> {
    let mut agents: Vec<RetainedAgent<'_>> = agents.collect();
    agents.sort_by_key(|retained| (retained.since, retained.agent));
    let n_too_many = agents.len().saturating_sub(limits.max_count);
    let too_old = |retained: &RetainedAgent<'_>| now.since(retained.since) >= limits.max_age;
    let excess = agents.iter().enumerate();
    let excess = excess.filter(|(index, retained)| *index < n_too_many || too_old(retained));
    excess.map(|(_, retained)| retained.agent.clone()).collect()
}
