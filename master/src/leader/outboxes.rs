//! The leader's duty that watches the outboxes of agents; see [`regency_leader_core::outboxes`].
//!
//! An agent's *outbox* holds the commands that it has not confirmed yet.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use regency_leader_core::outboxes::{OutboxProgress, OutboxStall};
use regency_types::AgentId;

use super::Leader;

const PERIOD: Duration = Duration::from_secs(5);

/// Runs until the term ends.
pub(super) async fn run(leader: Arc<Leader>) {
    loop {
        tokio::time::sleep(PERIOD).await;
        let now_ms = leader.clock.monotonic_ms();
        leader.outboxes().observe(&leader.state().state, now_ms);
        for (agent, stall) in leader.find_stalls() {
            leader.attachments.report_stall(&agent, stall.command_seq);
        }
    }
}

impl Leader {
    fn outboxes(&self) -> MutexGuard<'_, OutboxProgress> {
        self.outboxes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The stalled outboxes of the agents that have attached in this term.
    fn find_stalls(&self) -> Vec<(AgentId, OutboxStall)> {
        let timeout = self.config.admission.agent_outbox_stall_timeout;
        let now_ms = self.clock.monotonic_ms();
        let missed_ms = |since_ms| self.not_listening_ms(since_ms, now_ms);
        let applied = self.state();
        let progress = self.outboxes();
        let stalled = progress.stalled(&applied.state, now_ms, timeout, missed_ms);
        stalled
            .filter(|(agent, _)| self.attachments.last_contact_ms(agent).is_some())
            .map(|(agent, stall)| (agent.clone(), stall))
            .collect()
    }

    /// The agents that confirm no commands, with the time since they last did.
    pub(crate) fn stalled_outboxes(&self) -> BTreeMap<AgentId, Duration> {
        let stalls = self.find_stalls().into_iter();
        stalls.map(|(agent, stall)| (agent, stall.age)).collect()
    }
}

#[cfg(test)]
mod tests {
    use regency_leader_core::outboxes::transfer_time;
    use regency_state::model::Capabilities;
    use regency_state::{ApplyReports, Command};
    use regency_types::AgentEpoch;

    use super::*;
    use crate::query::fixture::Cluster;

    /// An agent with two unconfirmed launches, the first of 400 kB.
    fn two_launches() -> (Cluster, AgentId) {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:2");
        let framework = cluster.subscribe("eng", Capabilities::default());
        let mut large = Cluster::task_info("large");
        large.data = Some(std::iter::repeat_n(0_u8, 400_000).collect());
        let tasks = vec![(large, "cpus:1"), (Cluster::task_info("small"), "cpus:1")];
        cluster.launch(&framework, "eng", &agent, tasks);
        (cluster, agent)
    }

    fn confirm(cluster: &mut Cluster, agent: &AgentId, command_seq: u64) {
        cluster.ok(Command::ApplyReports(ApplyReports {
            agent: agent.clone(),
            epoch: AgentEpoch(1),
            command_seq,
            reports: Vec::new(),
        }));
    }

    #[test]
    fn an_outbox_is_stalled_until_its_first_command_is_confirmed() {
        let (mut cluster, agent) = two_launches();
        let mut progress = OutboxProgress::default();
        // The leader did not listen for the first 5 s.
        let missed_ms = |since_ms: u64| 5_000_u64.saturating_sub(since_ms);
        let mut n_stalled = |cluster: &Cluster, now_ms: u64| {
            let timeout = Duration::from_secs(30);
            let n_stalled = progress
                .stalled(&cluster.state, now_ms, timeout, missed_ms)
                .count();
            progress.observe(&cluster.state, now_ms);
            n_stalled
        };
        // The large launch may take 50 s.
        assert_eq!(
            [0, 84_999, 85_000].map(|ms| n_stalled(&cluster, ms)),
            [0, 0, 1]
        );
        confirm(&mut cluster, &agent, 1);
        assert_eq!(
            [90_000, 119_999, 120_000].map(|ms| n_stalled(&cluster, ms)),
            [0, 0, 1]
        );
        confirm(&mut cluster, &agent, 2);
        assert_eq!([130_000, 200_000].map(|ms| n_stalled(&cluster, ms)), [0, 0]);
    }

    #[test]
    fn only_an_unconfirmed_large_command_needs_time() {
        let (mut cluster, agent) = two_launches();
        let seconds = |cluster: &Cluster| {
            let record = cluster.state.agent(&agent).expect("registered");
            transfer_time(&cluster.state, record).as_secs()
        };
        assert_eq!(seconds(&cluster), 50);
        confirm(&mut cluster, &agent, 1);
        assert_eq!(seconds(&cluster), 0);
    }
}
