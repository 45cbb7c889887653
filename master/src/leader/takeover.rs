//! The leader's duty that records the cause of a leader change and the duration of its stages. What to wait for is
//! decided in [`regency_leader_core::resumption`].

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use regency_leader_core::resumption::Resumption;
use regency_raft_store::{ProposeError, Takeover};
use regency_state::{Command, RecordLeaderChange, State};
use regency_telemetry::ClusterEvent;
use regency_types::{AgentId, DurationMs};
use tokio::sync::Notify;

use super::Leader;

/// Delay after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Progress of a failover: the agents that attached again, and the first offers.
#[derive(Debug)]
pub(crate) struct FailoverProgress {
    resumption: Mutex<Resumption>,
    /// Notified when the time at which the record is due changes.
    deadline_changed: Notify,
}

impl FailoverProgress {
    pub(super) fn new(state: &State, now_ms: u64) -> Self {
        Self {
            resumption: Mutex::new(Resumption::new(state, now_ms)),
            deadline_changed: Notify::new(),
        }
    }

    fn resumption(&self) -> MutexGuard<'_, Resumption> {
        self.resumption
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn record_attachment(&self, agent: &AgentId, now_ms: u64) {
        let has_new_deadline = self.resumption().attached(agent, now_ms);
        if has_new_deadline {
            self.deadline_changed.notify_one();
        }
    }

    pub(crate) fn record_offers_sent(&self, now_ms: u64) {
        let has_new_deadline = self.resumption().offered(now_ms);
        if has_new_deadline {
            self.deadline_changed.notify_one();
        }
    }
}

/// Waits for the failover to complete, records it once, and then idles until the term ends.
pub(crate) async fn run(leader: Arc<Leader>, takeover: Takeover) {
    loop {
        let due_ms = leader.failover.resumption().due_ms();
        let remaining_ms = due_ms.saturating_sub(leader.clock.monotonic_ms());
        if remaining_ms == 0 {
            break;
        }
        tokio::select! {
            () = tokio::time::sleep(Duration::from_millis(remaining_ms)) => {}
            () = leader.failover.deadline_changed.notified() => {}
        }
    }
    let change = leader.failover.resumption().record(
        leader.term,
        takeover.from,
        takeover.reason,
        takeover.stages,
    );
    log_leader_change(&leader, &change);
    commit_record(&leader, change).await;
    std::future::pending().await
}

/// Proposes the record until it gets a verdict.
async fn commit_record(leader: &Leader, change: RecordLeaderChange) {
    let command = Command::RecordLeaderChange(change);
    loop {
        match leader.propose(command.clone()).await {
            Ok(Ok(_)) => return,
            // A retry would be refused too.
            Ok(Err(refusal)) => {
                tracing::warn!(%refusal, "leader change not recorded");
                return;
            }
            // The next leader records its own change.
            Err(ProposeError::NotLeader { .. } | ProposeError::Halted(_)) => return,
            Err(error) => tracing::debug!(%error, "cannot record leader change yet"),
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

fn log_leader_change(leader: &Leader, change: &RecordLeaderChange) {
    let ms = |stage: Option<DurationMs>| stage.map(|stage| stage.0);
    let stages = &change.stages;
    ClusterEvent::LeaderChanged {
        node: leader.consensus.node().0,
        term: change.term.0,
        former_node: change.from.as_ref().map(|from| from.node.0),
        reason: change.reason.name().to_owned(),
        detection_ms: ms(stages.detection),
        election_ms: ms(stages.election),
        first_commit_ms: ms(stages.first_commit),
        first_offer_ms: ms(stages.first_offer),
        agents_back_ms: ms(stages.agents_back),
        agents_returned: change.agents_returned,
        agents_expected: change.agents_expected,
    }
    .log();
}

#[cfg(test)]
mod tests {
    use regency_state::model::{Capabilities, LeaderChangeReason, LeaderChangeStages};
    use regency_types::Term;

    use super::*;
    use crate::query::fixture::Cluster;

    const BEGAN_MS: u64 = 1_000;
    const MINUTE_MS: u64 = 60_000;

    fn record(resumption: &Resumption) -> RecordLeaderChange {
        let stages = LeaderChangeStages {
            first_commit: Some(DurationMs(3)),
            ..LeaderChangeStages::default()
        };
        resumption.record(Term(1), None, LeaderChangeReason::Silent, stages)
    }

    #[test]
    fn an_empty_cluster_has_nothing_to_wait_for() {
        let resumption = Resumption::new(&Cluster::new().state, BEGAN_MS);
        assert_eq!(resumption.due_ms(), BEGAN_MS);
        let change = record(&resumption);
        assert_eq!(change.stages.first_commit, Some(DurationMs(3)));
        assert_eq!(change.stages.agents_back, None, "nobody was to come back");
        assert_eq!((change.agents_expected, change.agents_returned), (0, 0));
    }

    #[test]
    fn the_record_is_due_when_the_last_agent_is_back_and_offers_are_sent() {
        let mut cluster = Cluster::new();
        let agents = [cluster.agent(1, "cpus:1"), cluster.agent(2, "cpus:1")];
        cluster.subscribe("eng", Capabilities::default());
        let mut resumption = Resumption::new(&cluster.state, BEGAN_MS);
        assert_eq!(resumption.due_ms(), BEGAN_MS + MINUTE_MS);
        assert!(!resumption.attached(&agents[0], 1_010));
        assert!(!resumption.attached(&agents[0], 1_020), "again");
        assert!(resumption.attached(&agents[1], 1_044));
        assert_eq!(resumption.due_ms(), 1_044 + 5_000, "offers may follow");
        assert!(resumption.offered(1_050));
        assert!(!resumption.offered(1_060));
        assert!(resumption.due_ms() <= 1_050);
        let change = record(&resumption);
        assert_eq!(change.stages.agents_back, Some(DurationMs(44)));
        assert_eq!(change.stages.first_offer, Some(DurationMs(50)));
        assert_eq!((change.agents_expected, change.agents_returned), (2, 2));
    }

    #[test]
    fn an_agent_that_stays_away_is_waited_for_a_minute() {
        let mut cluster = Cluster::new();
        let here = cluster.agent(1, "cpus:1");
        let _away = cluster.agent(2, "cpus:1");
        let mut resumption = Resumption::new(&cluster.state, BEGAN_MS);
        resumption.attached(&here, 1_001);
        resumption.offered(1_002);
        assert_eq!(resumption.due_ms(), BEGAN_MS + MINUTE_MS);
        let change = record(&resumption);
        assert_eq!(change.stages.agents_back, None);
        assert_eq!((change.agents_expected, change.agents_returned), (2, 1));
    }
}
