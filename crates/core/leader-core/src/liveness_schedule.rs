//! The times at which the silence of each agent must be judged, so that a round does not visit every agent.
//!
//! An agent that is attached and not suspected is *settled*: nothing can be decided about it before its silence reaches
//! the grace, unless its stream ends or its record changes. So is a fit one that a new leader still expects, unless
//! leadership is unsteady. All others are judged in every round.
//!
//! To *judge* an agent is to decide whether to suspect it, clear it, or mark it unreachable. The *grace*, a third
//! of the agent timeout, is the silence after which it is suspected.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use regency_state::model::Agent;
use regency_state::{Command, State};
use regency_types::{AgentId, ClusterTime};

use crate::liveness::{Presence, grace, is_leadership_unsteady, judge_agents};

/// The input of one round.
#[derive(Debug)]
pub struct LivenessRound<'a> {
    /// The newest state.
    pub state: &'a State,
    /// The cluster's time.
    pub now: ClusterTime,
    /// The leader's monotonic clock.
    pub now_ms: u64,
    /// The agents whose streams have ended since the last round.
    pub departures: BTreeSet<AgentId>,
}

/// The agents that one leader has to judge, and when.
#[derive(Debug)]
pub struct LivenessSchedule {
    timeout: Duration,
    last_state: Option<State>,
    unsettled: BTreeSet<AgentId>,
    /// The time at which each agent in `scheduled` is due, earliest first. A contact does not update it: the agent
    /// is rescheduled when it comes due.
    deadlines: BinaryHeap<Reverse<(u64, AgentId)>>,
    scheduled: BTreeSet<AgentId>,
}

impl LivenessSchedule {
    /// For a leader that marks agents unreachable after `timeout`.
    #[must_use]
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            last_state: None,
            unsettled: BTreeSet::new(),
            deadlines: BinaryHeap::new(),
            scheduled: BTreeSet::new(),
        }
    }

    /// Judges the agents that are due. The commands are the same as if [`judge`](crate::liveness::judge) checked
    /// all.
    pub fn judge(
        &mut self,
        round: LivenessRound<'_>,
        presence: impl Fn(&AgentId) -> Presence,
    ) -> Vec<Command> {
        let state = round.state;
        let is_unsteady = is_leadership_unsteady(state);
        // The agents that are expected are no longer settled then.
        self.last_state
            .take_if(|last| is_unsteady && !is_leadership_unsteady(last));
        let mut due = round.departures;
        due.append(&mut self.unsettled);
        due.extend(self.take_changed(state));
        while let Some(agent) = self.pop_due(round.now_ms) {
            due.insert(agent);
        }
        let mut judged = Vec::new();
        let agents = due.iter().filter_map(|id| state.agent(id));
        for agent in agents.filter(|it| it.is_registered()) {
            let presence = presence(&agent.id);
            match self.settled_for(agent, presence, is_unsteady) {
                Some(time) => self.schedule(&agent.id, round.now_ms + time.as_millis() as u64),
                None => {
                    self.unsettled.insert(agent.id.clone());
                    judged.push((agent.as_ref(), presence));
                }
            }
        }
        judge_agents(state, round.now, self.timeout, judged)
    }

    /// The agents that have registered, returned, or become suspected or unfit since the last round.
    fn take_changed(&mut self, state: &State) -> Vec<AgentId> {
        let Some(last_state) = self.last_state.replace(state.clone()) else {
            return state.agents().map(|it| it.id.clone()).collect();
        };
        let status = |agent: &Arc<Agent>| {
            (
                agent.is_registered(),
                agent.suspect_since,
                agent.spec.is_fit(),
            )
        };
        state
            .agents_since(&last_state)
            .filter(|change| change.before.map(status) != change.after.map(status))
            .filter_map(|change| Some(change.after?.id.clone()))
            .collect()
    }

    fn pop_due(&mut self, now_ms: u64) -> Option<AgentId> {
        let Reverse((earliest_ms, _)) = self.deadlines.peek()?;
        if *earliest_ms > now_ms {
            return None;
        }
        let Reverse((_, agent)) = self.deadlines.pop()?;
        self.scheduled.remove(&agent);
        Some(agent)
    }

    /// The time for which an agent needs no judgement; `None` if it is not settled.
    fn settled_for(
        &self,
        agent: &Agent,
        presence: Presence,
        is_unsteady: bool,
    ) -> Option<Duration> {
        let is_attached = presence.has_had_contact && !presence.left;
        let is_expected = !presence.has_had_contact && agent.spec.is_fit() && !is_unsteady;
        // `silent` leaves out the time in which the leader itself was not listening. A later measurement may count that
        // time as silence after all, so the deadline assumes that it does.
        let since_contact = presence.silent + presence.not_listening_for;
        let grace_left = grace(self.timeout).saturating_sub(since_contact);
        if !(is_attached || is_expected) || agent.suspect_since.is_some() || grace_left.is_zero() {
            return None;
        }
        Some(grace_left)
    }

    fn schedule(&mut self, agent: &AgentId, deadline_ms: u64) {
        if self.scheduled.insert(agent.clone()) {
            self.deadlines.push(Reverse((deadline_ms, agent.clone())));
        }
    }
}
