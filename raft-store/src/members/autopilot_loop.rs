//! The autopilot loop on the leader: checks the members' health, updates metrics, and executes [`plan`].

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use regency_types::NodeId;

use super::error::MemberError;
use super::silence::SilenceTracker;
use super::view::Members;
use crate::consensus::Consensus;
use crate::metrics;
use crate::quorum::autopilot::{AutopilotPlan, plan};
use crate::quorum::decide::{self, NodeIdList, QuorumHealth};

/// Interval between two checks of the members.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

impl Consensus {
    /// The cluster's health as this leader sees it. On other masters, no member counts as responding.
    #[must_use]
    pub fn health(&self) -> (Members, QuorumHealth) {
        let (members, term) = self.members_with_term();
        let health = self.health_of(&members, term);
        (members, health)
    }

    /// Returns the maximum lag in entries of a healthy member, and of one being promoted.
    #[must_use]
    pub fn lag_entries_max(&self) -> u64 {
        self.autopilot_config().max_trailing_entries
    }

    fn health_of(&self, members: &Members, term: u64) -> QuorumHealth {
        let config = self.autopilot_config();
        let member_states = members.member_states();
        let mut health = decide::health(&member_states, members.joint, config.max_trailing_entries);
        let history = self.health_history();
        let now = Instant::now();
        for member in &mut health.members {
            member.time_in_state = history.time_in_state(term, member.node, now);
        }
        health
    }

    /// Runs the autopilot forever. As leader, it updates the members' health metrics, promotes stable learners that
    /// were added for promotion, and takes the votes of dead voters; see [`AutopilotConfig`](crate::AutopilotConfig).
    /// Idles while another master leads. Run it only once.
    pub async fn autopilot(&self) {
        let mut tick = tokio::time::interval(CHECK_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        // The members that have metrics, which must be cleared when they leave or this master stops leading.
        let mut exported_nodes = BTreeSet::new();
        // An *obstacle* is the reason why a change must wait or has failed. It is logged once, not at each check.
        let mut last_obstacle = None;
        let mut silence = SilenceTracker::default();
        loop {
            tick.tick().await;
            let (members, term) = self.members_with_term();
            if !members.leads {
                metrics::clear_autopilot_metrics(&std::mem::take(&mut exported_nodes));
                last_obstacle = None;
                continue;
            }
            let now = Instant::now();
            let plan = self.record_health_and_plan(&members, term, now);
            self.update_member_metrics(
                &members,
                &self.health_of(&members, term),
                &mut exported_nodes,
            );
            log_silence_changes(&mut silence, &members, term, now);
            let obstacle = self.update_membership(&plan).await;
            if obstacle != last_obstacle {
                if let Some(text) = &obstacle {
                    tracing::info!("autopilot: {text}");
                }
                last_obstacle = obstacle;
            }
        }
    }

    /// Adds this check to the history of the members' health, and decides from that whether the voters should change.
    fn record_health_and_plan(&self, members: &Members, term: u64, now: Instant) -> AutopilotPlan {
        let member_states = members.member_states();
        let config = self.autopilot_config();
        let mut history = self.health_history();
        history.note(term, &member_states, config.max_trailing_entries, now);
        plan(
            &member_states,
            &members.awaiting_promotion(),
            &history,
            config,
            now,
        )
    }

    /// Executes the plan, and then corrects outdated addresses. Stops at the first obstacle, and returns it.
    async fn update_membership(&self, plan: &AutopilotPlan) -> Option<String> {
        if let Some(obstacle) = self.execute_plan(plan).await {
            return Some(obstacle);
        }
        let error = self.correct_addresses().await.err()?;
        Some(format!(
            "to correct the address of a member was not possible: {error}"
        ))
    }

    /// Executes the planned change, if any. If the change must wait or fails, returns the obstacle as a text for the
    /// log.
    async fn execute_plan(&self, plan: &AutopilotPlan) -> Option<String> {
        let ids = |nodes: &BTreeSet<NodeId>| NodeIdList(nodes.clone()).to_string();
        let change = match plan {
            AutopilotPlan::Nothing => return None,
            AutopilotPlan::Wait(ready) => {
                return Some(format!(
                    "node {} is ready for a vote, and waits because the number of voters would \
                     become even; add one more, or replace a voter by it",
                    ids(ready)
                ));
            }
            AutopilotPlan::Make(change) => change,
        };
        let promoted = ids(&change.promote);
        let removed = ids(&change.remove);
        let none_forced = BTreeSet::new();
        match self.change_members(change, &none_forced).await {
            Ok(()) => {
                metrics::autopilot_changed("made");
                tracing::warn!(promoted, removed, "autopilot changed voters");
                None
            }
            // Another leader decides for itself.
            Err(MemberError::NotLeader) => None,
            Err(error) => {
                metrics::autopilot_changed("failed");
                Some(format!(
                    "to promote '{promoted}' and remove '{removed}' was not possible: {error}"
                ))
            }
        }
    }

    fn update_member_metrics(
        &self,
        members: &Members,
        health: &QuorumHealth,
        exported_nodes: &mut BTreeSet<NodeId>,
    ) {
        let nodes: BTreeSet<NodeId> = health.members.iter().map(|member| member.node).collect();
        metrics::clear_member_metrics(exported_nodes.difference(&nodes));
        metrics::autopilot_health(health);
        let others = members.members.iter().zip(&health.members);
        for (member, health) in others.filter(|(member, _)| member.node != self.node()) {
            // A member that never responded to this leader counts as silent since the election.
            let silence = member.last_contact.or(health.time_in_state);
            metrics::follower(member.node, member.lag_entries, silence);
        }
        *exported_nodes = nodes;
    }
}

/// Logs the members that have stopped responding, or respond again.
fn log_silence_changes(silence: &mut SilenceTracker, members: &Members, term: u64, now: Instant) {
    // For each member, how long it has been silent; `None` unless it is known to be.
    let silent = members.members.iter().map(|member| {
        let is_silent = member.alive == Some(false);
        let silent = is_silent.then(|| member.last_contact.unwrap_or_default());
        (member.node, silent)
    });
    for event in silence.update(term, silent, now) {
        event.log();
    }
}
