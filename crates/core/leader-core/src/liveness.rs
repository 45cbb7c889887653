//! Failure detection for agents: decides which to suspect, to clear, and to mark unreachable.
//!
//! Silence is measured on this leader's own clock, from its last contact or from the start of its leadership. An agent's
//! earlier silence is kept in the state as a suspicion, which a change of leader does not clear. Time in which the
//! leader could not receive does not count; see [`listening`](crate::listening).
//!
//! An agent whose stream to this leader has ended is suspected at once, so that traffic leaves a machine that shuts down.
//!
//! A leader marks an agent only after it has itself waited for a third of the timeout, the *grace*. If terms keep ending
//! sooner than that, no leader would ever mark it. Leadership is then *unsteady*, and the wait shrinks.
//!
//! For example, with a timeout of 75 s the grace is 25 s. An agent that falls silent at 0 s is suspected at 25 s and
//! marked at 75 s. A new leader that takes over at 60 s marks it at 85 s. With unsteady leadership it does so at 82.5 s:
//! the agent is then 7.5 s overdue, and a third of that is taken off the grace.

use std::sync::Arc;
use std::time::Duration;

use regency_state::model::Agent;
use regency_state::{
    ClearSuspicion, Command, MarkAgentUnreachable, RescindOffers, State, SuspectAgents,
};
use regency_types::{AgentId, BatchLimit, ClusterTime, OfferId, split_into_batches};

use crate::pacing::retry_after;

/// How long an agent whose stream broke may take to come back before its offers are rescinded.
const OFFER_GRACE: Duration = Duration::from_secs(5);
/// Most agents or offers in one log entry.
const ENTRY_MAX: BatchLimit = BatchLimit::for_items(10_000);
/// Upper estimate of the bytes that an id takes in an entry beside its text.
const ID_OVERHEAD_BYTES: usize = 32;
/// The least time that a leader waits for an agent before it suspects or marks it.
pub const RETURN_WAIT_MIN: Duration = Duration::from_millis(500);
/// Leadership is unsteady after this many terms in a row that ended without all agents back.
const INCOMPLETE_TERMS_MIN: u64 = 2;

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
    pub not_listening_for: Duration,
    /// Whether it was attached to this leader and is not any more.
    pub left: bool,
    /// Whether this leader has had contact with it, so that `silent` is all of its silence.
    pub has_had_contact: bool,
}

impl Presence {
    /// Caps the silence at the time for which the leader has expected its agents.
    #[must_use]
    pub fn within(self, expected_for: Duration) -> Self {
        Self {
            silent: self.silent.min(expected_for),
            ..self
        }
    }

    fn silent_since(self, now: ClusterTime) -> ClusterTime {
        let silent_ms = u64::try_from(self.silent.as_millis()).unwrap_or(u64::MAX);
        ClusterTime(now.0.saturating_sub(silent_ms))
    }
}

/// The commands to propose about silent agents, found by checking every agent. A leader gets the
/// same from its [`LivenessSchedule`](crate::liveness_schedule::LivenessSchedule).
#[must_use]
pub fn judge(
    state: &State,
    now: ClusterTime,
    timeout: Duration,
    presence: impl Fn(&AgentId) -> Presence,
) -> Vec<Command> {
    let registered = state.agents().filter(|it| it.is_registered());
    let agents = registered.map(|it| (it.as_ref(), presence(&it.id)));
    judge_agents(state, now, timeout, agents.collect())
}

/// As [`judge`], for some registered agents. While leadership is unsteady, they must include all that have had no
/// contact with this leader.
pub(crate) fn judge_agents(
    state: &State,
    now: ClusterTime,
    timeout: Duration,
    agents: Vec<(&Agent, Presence)>,
) -> Vec<Command> {
    let n_without_contact = agents.iter().filter(|(_, it)| !it.has_had_contact).count();
    let thresholds = Thresholds::new(state, timeout, n_without_contact);
    let mut findings = Findings::default();
    for (agent, presence) in agents {
        let judgement = thresholds.judge(agent, presence, now);
        findings.add(&agent.id, judgement, presence.silent_since(now));
        // An agent that this leader has not seen may be one of thousands that attach in turn.
        let is_overdue = !presence.has_had_contact
            && (presence.silent >= thresholds.grace || !agent.spec.is_fit());
        if (presence.left || is_overdue) && presence.silent >= OFFER_GRACE {
            let offers = agent.offers.iter().chain(&agent.inverse_offers);
            findings.offers_to_rescind.extend(offers.copied());
        }
    }
    findings.into_commands(marked_max(state.n_agents()))
}

/// The conclusion from one agent's silence.
enum Judgement {
    Unchanged,
    /// Record in the state since when the agent has been silent.
    Suspect,
    ClearSuspicion,
    /// Replace the suspicion by a newer one. The old one includes much time in which this leader did not listen,
    /// and the next leader would count that as silence.
    RestartSuspicion,
    /// Repeat the suspicion, so that the log records the time that has passed: this term may end too early to mark
    /// the agent.
    RepeatSuspicion,
    /// Mark the agent unreachable. It has been suspected since this time.
    MarkUnreachable(ClusterTime),
}

/// The silence after which an agent that has had contact with this leader is suspected.
pub(crate) fn grace(timeout: Duration) -> Duration {
    timeout / 3
}

/// The thresholds of silence for one round.
struct Thresholds {
    timeout: Duration,
    /// Silence at this leader after which an agent is suspected, and a suspected one may be marked.
    grace: Duration,
    /// The least that `grace` shrinks to for an agent that has had no contact with this leader.
    grace_min: Duration,
}

impl Thresholds {
    fn new(state: &State, timeout: Duration, n_without_contact: usize) -> Self {
        let grace = grace(timeout);
        let grace_min = if is_leadership_unsteady(state) {
            // A busy leader tells agents to retry later, with a delay that grows with their number.
            let extra_retry_delay = retry_after(n_without_contact) - retry_after(0);
            (extra_retry_delay + RETURN_WAIT_MIN).min(grace)
        } else {
            grace
        };
        Self {
            timeout,
            grace,
            grace_min,
        }
    }

    fn judge(&self, agent: &Agent, presence: Presence, now: ClusterTime) -> Judgement {
        let Presence {
            silent,
            not_listening_for,
            has_had_contact,
            left,
        } = presence;
        let grace_min = self.grace_min_for(presence);
        let Some(since) = agent.suspect_since else {
            return if left || silent >= grace_min {
                Judgement::Suspect
            } else {
                Judgement::Unchanged
            };
        };
        if has_had_contact && !left && silent < self.grace {
            return Judgement::ClearSuspicion;
        }
        let suspected_for = now.since(since).to_std();
        if self.is_unreachable(presence, suspected_for) {
            return Judgement::MarkUnreachable(since);
        }
        // A suspicion also ages while this leader is not listening, and the next leader would count all of its age as
        // silence. It is therefore replaced or cleared if the gap lasted a whole grace, and the suspicion is at least a
        // grace older than the measured silence.
        let has_long_listening_gap = not_listening_for >= self.grace;
        let overstates_silence = has_long_listening_gap && suspected_for >= silent + self.grace;
        if overstates_silence {
            return if left || silent >= grace_min {
                Judgement::RestartSuspicion
            } else {
                Judgement::ClearSuspicion
            };
        }
        // Only with unsteady leadership, and for an agent without contact, is `grace_min` below `grace`.
        let term_may_end_before_grace = (grace_min..self.grace).contains(&silent);
        if term_may_end_before_grace {
            Judgement::RepeatSuspicion
        } else {
            Judgement::Unchanged
        }
    }

    /// The least silence at this leader after which it suspects or marks this agent.
    fn grace_min_for(&self, presence: Presence) -> Duration {
        if presence.has_had_contact {
            self.grace
        } else {
            self.grace_min
        }
    }

    /// Whether a suspected agent is to be marked unreachable. Three conditions must hold:
    ///
    /// 1. The age of the suspicion reflects the agent's current silence.
    /// 2. That age has reached the timeout. The time beyond it is how long the agent is *overdue*.
    /// 3. This leader has itself waited long enough for the agent.
    fn is_unreachable(&self, presence: Presence, suspected_for: Duration) -> bool {
        let silent = presence.silent;
        let grace_min = self.grace_min_for(presence);
        let is_silent_throughout = silent >= self.timeout;
        // If the agent has had contact with this leader, the suspicion may date from before that contact, because it
        // stays in the state until its clearing is committed. This leader must then measure the whole timeout itself.
        let is_suspicion_reliable = is_silent_throughout || !presence.has_had_contact;
        // Time in which the leader did not listen extends the timeout, unless it has listened for a whole timeout.
        let excused = if is_silent_throughout {
            Duration::ZERO
        } else {
            presence.not_listening_for
        };
        let Some(overdue) = suspected_for.checked_sub(self.timeout + excused) else {
            return false;
        };
        is_suspicion_reliable
            // The longer the agent is overdue, the less a new leader waits for it.
            && silent >= self.grace.saturating_sub(overdue / 3).max(grace_min)
    }
}

/// Whether the last terms all ended before their leader had recorded that its agents were back.
pub(crate) fn is_leadership_unsteady(state: &State) -> bool {
    let term = state.term().map_or(0, |it| it.term.0);
    // A term is complete if all expected agents returned to its leader. The record of a leader change has `timed_out`
    // if the leader stopped waiting while some agents were still missing.
    let last_complete = state
        .leader_changes()
        .filter(|it| it.term.0 <= term && !it.timed_out())
        .map(|it| it.term.0)
        .max();
    // The difference includes the current term, which has not ended; hence `>`.
    term - last_complete.unwrap_or(0) > INCOMPLETE_TERMS_MIN
}

/// The judgements of one round, grouped by the command that carries them out.
#[derive(Default)]
struct Findings {
    to_clear: Vec<AgentId>,
    /// Each with the start of its silence.
    to_suspect: Vec<(AgentId, ClusterTime)>,
    /// One is enough: repeating a suspicion changes nothing but cluster time, which the next leader continues from the
    /// newest entry.
    repeated_suspicion: Option<(AgentId, ClusterTime)>,
    offers_to_rescind: Vec<OfferId>,
    /// Each with the start of its suspicion.
    to_mark_unreachable: Vec<(ClusterTime, AgentId)>,
}

impl Findings {
    fn add(&mut self, agent: &AgentId, judgement: Judgement, silent_since: ClusterTime) {
        let suspicion = || (agent.clone(), silent_since);
        match judgement {
            Judgement::Unchanged => {}
            Judgement::Suspect => self.to_suspect.push(suspicion()),
            Judgement::ClearSuspicion => self.to_clear.push(agent.clone()),
            Judgement::RestartSuspicion => {
                self.to_clear.push(agent.clone());
                self.to_suspect.push(suspicion());
            }
            Judgement::RepeatSuspicion => self.repeated_suspicion = Some(suspicion()),
            Judgement::MarkUnreachable(since) => {
                self.to_mark_unreachable.push((since, agent.clone()));
            }
        }
    }

    fn into_commands(mut self, n_marked_max: usize) -> Vec<Command> {
        let mut commands = clear_commands(self.to_clear);
        self.to_suspect.extend(self.repeated_suspicion);
        let suspicion_bytes =
            |(agent, _): &(AgentId, ClusterTime)| ID_OVERHEAD_BYTES + agent.as_str().len();
        for agents in split_into_batches(self.to_suspect, ENTRY_MAX, suspicion_bytes) {
            commands.push(Command::SuspectAgents(SuspectAgents { agents }));
        }
        for offers in split_into_batches(self.offers_to_rescind, ENTRY_MAX, |_| ID_OVERHEAD_BYTES) {
            commands.push(Command::RescindOffers(RescindOffers { offers }));
        }
        // The agents that have been suspected for longest are marked first.
        self.to_mark_unreachable.sort();
        for (_, agent) in self.to_mark_unreachable.into_iter().take(n_marked_max) {
            commands.push(Command::MarkAgentUnreachable(MarkAgentUnreachable {
                agent,
            }));
        }
        commands
    }
}

/// The commands that clear the suspicion of those of these agents that are suspected.
#[must_use]
pub fn clear_suspicions<'a>(agents: impl Iterator<Item = &'a Arc<Agent>>) -> Vec<Command> {
    let cleared = agents.filter(|it| it.is_registered() && it.suspect_since.is_some());
    clear_commands(cleared.map(|it| it.id.clone()).collect())
}

fn clear_commands(agents: Vec<AgentId>) -> Vec<Command> {
    let batches = split_into_batches(agents, ENTRY_MAX, |agent| {
        ID_OVERHEAD_BYTES + agent.as_str().len()
    });
    batches
        .into_iter()
        .map(|agents| Command::ClearSuspicion(ClearSuspicion { agents }))
        .collect()
}

/// Computes how long an agent has been silent: the time since the last contact, or since the leader began to serve,
/// minus the time since then in which it was not listening. All times are milliseconds of the leader's monotonic clock.
///
/// `missed_ms` takes a point in time, and returns for how long the leader has not been listening since then.
#[must_use]
pub fn silence(
    last_contact_ms: Option<u64>,
    began_ms: u64,
    now_ms: u64,
    missed_ms: impl Fn(u64) -> u64,
) -> Presence {
    let since_ms = last_contact_ms.unwrap_or(began_ms);
    let not_listening_for = Duration::from_millis(missed_ms(since_ms));
    let elapsed = Duration::from_millis(now_ms.saturating_sub(since_ms));
    Presence {
        silent: elapsed.saturating_sub(not_listening_for),
        not_listening_for,
        left: false,
        has_had_contact: last_contact_ms.is_some(),
    }
}
