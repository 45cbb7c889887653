//! The autopilot's decisions: automatic promotion of stable learners and replacement of dead voters.
//!
//! It promotes learners that were added for promotion once they have been healthy for a while. It removes voters that
//! have been silent as long, if such a learner can replace them. It never reduces the number of voters, never makes it
//! even unless it was before, and never leaves fewer live voters than a majority. `plan` alone decides. `HealthHistory`
//! on the leader tracks how long each member has been healthy or silent; a new leader starts from zero.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use regency_types::NodeId;

use super::decide::{self, LAG_ENTRIES_MAX, MemberFault, MemberState, MembershipChange};
use crate::timing::Timing;

/// The health thresholds of members, and the automatic changes that the leader may make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AutopilotConfig {
    /// Whether dead voters are removed when a healthy learner can have their vote.
    pub cleanup_dead_servers: bool,
    /// Maximum time that a healthy member may go without responding to the leader. By default one second or three
    /// election timeouts, whichever is longer.
    pub last_contact_threshold: Option<Duration>,
    /// Maximum lag of a healthy member, in entries.
    pub max_trailing_entries: u64,
    /// Time that a learner must be healthy before it is promoted, and that a voter must be silent before it may lose
    /// its vote.
    pub server_stabilization_time: Duration,
    /// Dead voters are removed only where at least this many voters stay.
    pub min_quorum: usize,
}

impl Default for AutopilotConfig {
    fn default() -> Self {
        Self {
            cleanup_dead_servers: true,
            last_contact_threshold: None,
            max_trailing_entries: LAG_ENTRIES_MAX,
            server_stabilization_time: Duration::from_secs(10),
            min_quorum: 3,
        }
    }
}

impl AutopilotConfig {
    /// The silence after which a member is not healthy.
    #[must_use]
    pub fn silence_max(&self, timing: &Timing) -> Duration {
        self.last_contact_threshold
            .unwrap_or_else(|| timing.member_silence_max())
    }
}

/// The health of a member as the autopilot classifies it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HealthState {
    /// It answers and is not behind.
    Healthy,
    /// It responds, but lags, is stalled or has a full disk.
    Behind,
    /// It does not answer, or has lost entries that it had acknowledged (`RolledBack`).
    Silent,
}

fn health_state(member: &MemberState, lag_entries_max: u64) -> HealthState {
    if !member.alive || member.fault == Some(MemberFault::RolledBack) {
        return HealthState::Silent;
    }
    if member.fault.is_some() {
        return HealthState::Behind;
    }
    match member.lag_entries {
        Some(lag) if lag <= lag_entries_max => HealthState::Healthy,
        // An unknown lag means that it has acknowledged no entry yet.
        Some(_) | None => HealthState::Behind,
    }
}

/// The time since which each member has been in its current health state, as seen by one leader.
#[derive(Debug, Default)]
pub(crate) struct HealthHistory {
    /// The term of these observations.
    term: u64,
    since: BTreeMap<NodeId, (HealthState, Instant)>,
}

impl HealthHistory {
    /// Records the members' current health. Observations from another term are discarded.
    pub(crate) fn note(
        &mut self,
        term: u64,
        member_states: &[MemberState],
        lag_entries_max: u64,
        now: Instant,
    ) {
        if self.term != term {
            self.since.clear();
            self.term = term;
        }
        let is_member = |node: &NodeId| member_states.iter().any(|member| member.node == *node);
        self.since.retain(|node, _| is_member(node));
        for member in member_states {
            let state = health_state(member, lag_entries_max);
            let (recorded_state, since) = self.since.entry(member.node).or_insert((state, now));
            if *recorded_state != state {
                *recorded_state = state;
                *since = now;
            }
        }
    }

    /// Returns how long a member has been in its current state; `None` until it is observed in this term.
    pub(crate) fn time_in_state(&self, term: u64, node: NodeId, now: Instant) -> Option<Duration> {
        let (_, since) = self.since.get(&node).filter(|_| self.term == term)?;
        Some(now.saturating_duration_since(*since))
    }

    /// Returns the members that have been in `required_state` for at least `duration`.
    fn stable(
        &self,
        required_state: HealthState,
        member_states: &[MemberState],
        duration: Duration,
        now: Instant,
    ) -> Vec<NodeId> {
        let stable = |node: &NodeId| {
            self.since.get(node).is_some_and(|(state, since)| {
                *state == required_state && now.saturating_duration_since(*since) >= duration
            })
        };
        member_states
            .iter()
            .map(|member| member.node)
            .filter(stable)
            .collect()
    }
}

/// The autopilot's next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AutopilotPlan {
    /// No change is needed or possible.
    Nothing,
    /// Make this change.
    Make(MembershipChange),
    /// These learners are ready, but promoting them would make the number of voters even.
    Wait(BTreeSet<NodeId>),
}

/// Decides the next change. `candidates` are the learners that are marked for promotion.
///
/// With voters 1, 2 and 3 and a stable learner 4, the plan is to wait, because four voters are even. Once voter 3 has
/// been silent for the stabilization time, the plan is to promote 4 and remove 3 in one step.
pub(crate) fn plan(
    member_states: &[MemberState],
    candidates: &BTreeSet<NodeId>,
    history: &HealthHistory,
    config: &AutopilotConfig,
    now: Instant,
) -> AutopilotPlan {
    let stable = |required_state| {
        history.stable(
            required_state,
            member_states,
            config.server_stabilization_time,
            now,
        )
    };
    let is_voter = |node: &NodeId| {
        member_states
            .iter()
            .any(|member| member.node == *node && member.voter)
    };
    let mut ready = stable(HealthState::Healthy);
    ready.retain(|node| candidates.contains(node) && !is_voter(node));
    if ready.is_empty() {
        return AutopilotPlan::Nothing;
    }
    let mut dead = stable(HealthState::Silent);
    dead.retain(|node| is_voter(node) && config.cleanup_dead_servers);

    let voters: Vec<MemberState> = member_states
        .iter()
        .copied()
        .filter(|member| member.voter)
        .collect();
    // Without a live majority no change could be committed, and it may be this leader that is cut off.
    if decide::would_lose_quorum(&voters) {
        return AutopilotPlan::Nothing;
    }
    // Prefer the change that replaces the most dead voters, then the one with the most promotions.
    for n_removed in (0..=dead.len().min(ready.len())).rev() {
        for n_promoted in (n_removed.max(1)..=ready.len()).rev() {
            let n_after = voters.len() + n_promoted - n_removed;
            if n_removed > 0 && n_after < config.min_quorum {
                continue;
            }
            let change = MembershipChange {
                promote: ready[..n_promoted].iter().copied().collect(),
                remove: dead[..n_removed].iter().copied().collect(),
            };
            let lag_entries_max = config.max_trailing_entries;
            let none_forced = BTreeSet::new();
            // The check enforces the rules on the number of voters and on a live majority.
            if decide::check(member_states, &change, &none_forced, lag_entries_max).is_ok() {
                return AutopilotPlan::Make(change);
            }
        }
    }
    AutopilotPlan::Wait(ready.into_iter().collect())
}

#[cfg(test)]
#[path = "autopilot_tests.rs"]
mod tests;
