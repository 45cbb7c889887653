//! Failure detection for agents: decides which to suspect, to clear, and to mark unreachable.
//!
//! Silence is measured on this leader's own clock, from its last contact or from the start of its leadership, so no
//! agent is marked unreachable because an earlier leader missed its messages. An agent's earlier silence is kept in the
//! state, so leaders that fail every half minute cannot keep a dead agent registered forever. Time in which the leader
//! could not receive does not count; see [`listening`](crate::listening).

use std::time::Duration;

use regency_state::{
    ClearSuspicion, Command, MarkAgentUnreachable, RescindOffers, State, SuspectAgents,
};
use regency_types::{AgentId, BatchLimit, ClusterTime, split_into_batches};

/// How long an agent whose stream broke may take to come back before its offers are rescinded.
const OFFER_GRACE: Duration = Duration::from_secs(5);
/// Most agents or offers in one log entry.
const ENTRY_MAX: BatchLimit = BatchLimit::for_items(10_000);
/// Upper estimate of the bytes that an id takes in an entry beside its text.
const ID_REST_BYTES: usize = 32;

/// The number of agents that may be marked unreachable per period: a hundredth of the cluster, and at least 20. A slow
/// leader must not mark a whole cluster at once.
#[must_use]
pub fn marked_max(n_agents: usize) -> usize {
    (n_agents / 100).max(20)
}

/// This leader's measurement of an agent's silence.
#[derive(Debug, Clone, Copy, Default)]
pub struct Presence {
    /// Time without contact while this leader was listening.
    pub silent: Duration,
    /// Time in which this leader was not listening, since the last contact or since it began.
    pub missed: Duration,
    /// Whether it was attached to this leader and is not any more.
    pub left: bool,
    /// Whether this leader has had contact with it, so that `silent` is all of its silence.
    pub was_heard: bool,
}

impl Presence {
    /// The same, for a leader that has expected its agents only for this long.
    #[must_use]
    pub fn within(self, expected_for: Duration) -> Self {
        Self {
            silent: self.silent.min(expected_for),
            ..self
        }
    }
}

/// The commands to propose about silent agents.
#[must_use]
pub fn judge(
    state: &State,
    now: ClusterTime,
    timeout: Duration,
    presence: impl Fn(&AgentId) -> Presence,
) -> Vec<Command> {
    let grace = timeout / 3;
    let (mut suspect, mut clear, mut marked) = (Vec::new(), Vec::new(), Vec::new());
    let mut offers = Vec::new();
    for agent in state.agents().filter(|a| a.is_registered()) {
        let Presence {
            silent,
            missed,
            left,
            was_heard,
        } = presence(&agent.id);
        // A suspicion outlives a contact until its clearing is committed.
        let is_heard_in_time = was_heard && silent < timeout;
        let timeout = if silent < timeout {
            timeout + missed
        } else {
            timeout
        };
        match agent.suspect_since {
            None if silent >= grace => {
                let ms = u64::try_from(silent.as_millis()).unwrap_or(u64::MAX);
                suspect.push((agent.id.clone(), ClusterTime(now.0.saturating_sub(ms))));
            }
            Some(_) if silent >= grace && is_heard_in_time => {}
            Some(since) if silent >= grace && now.since(since).to_std() >= timeout => {
                marked.push((since, agent.id.clone()));
            }
            Some(_) if silent < grace => clear.push(agent.id.clone()),
            Some(_) | None => {}
        }
        if left && silent >= OFFER_GRACE {
            offers.extend(agent.offers.iter().chain(&agent.inverse_offers).copied());
        }
    }
    let mut commands = Vec::new();
    let suspect = split_into_batches(suspect, ENTRY_MAX, |(agent, _)| {
        ID_REST_BYTES + agent.as_str().len()
    });
    let suspect = suspect.into_iter().map(|agents| SuspectAgents { agents });
    commands.extend(suspect.map(Command::SuspectAgents));
    let clear = split_into_batches(clear, ENTRY_MAX, |agent| {
        ID_REST_BYTES + agent.as_str().len()
    });
    let clear = clear.into_iter().map(|agents| ClearSuspicion { agents });
    commands.extend(clear.map(Command::ClearSuspicion));
    let offers = split_into_batches(offers, ENTRY_MAX, |_| ID_REST_BYTES).into_iter();
    let offers = offers.map(|offers| RescindOffers { offers });
    commands.extend(offers.map(Command::RescindOffers));
    marked.sort();
    commands.extend(
        marked
            .into_iter()
            .take(marked_max(state.n_agents()))
            .map(|(_, agent)| Command::MarkAgentUnreachable(MarkAgentUnreachable { agent })),
    );
    commands
}

/// Computes how long an agent has been silent: the time since the last contact, or since the leader began to serve,
/// minus the time that the leader `missed` since then. All times are milliseconds of the leader's monotonic clock.
#[must_use]
pub fn silence(
    heard_ms: Option<u64>,
    began_ms: u64,
    now_ms: u64,
    missed: impl Fn(u64) -> u64,
) -> Presence {
    let since_ms = heard_ms.unwrap_or(began_ms);
    let missed = Duration::from_millis(missed(since_ms));
    let elapsed = Duration::from_millis(now_ms.saturating_sub(since_ms));
    Presence {
        silent: elapsed.saturating_sub(missed),
        missed,
        left: false,
        was_heard: heard_ms.is_some(),
    }
}
