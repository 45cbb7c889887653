//! The leader's duty that detects silent agents and marks them unreachable; the decisions are made in
//! [`regency_leader_core::liveness`].

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use regency_leader_core::liveness::judge;
use regency_workload::restore;

use super::Leader;

const PERIOD: Duration = Duration::from_secs(1);

/// Until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let mut period = tokio::time::interval(PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut expected_since_ms = leader.began_ms;
    loop {
        period.tick().await;
        let now_ms = leader.clock.monotonic_ms();
        let Some(now) = leader.consensus.cluster_time() else {
            continue;
        };
        // After a restore, silence counts from the first attachment.
        if restore::is_idle(&leader.state().state) {
            expected_since_ms = now_ms;
        }
        let expected_for = Duration::from_millis(now_ms.saturating_sub(expected_since_ms));
        let commands = judge(
            &leader.state().state,
            now,
            leader.config.agent_timeout,
            |agent| leader.presence(agent, now_ms).within(expected_for),
        );
        // Together, so that none is proposed long after it was judged. Without a verdict the next period tries again.
        let proposals = commands.into_iter();
        join_all(proposals.map(|command| leader.consensus.propose(command))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_leader_core::liveness::{Presence, marked_max, silence};
    use regency_state::model::Capabilities;
    use regency_state::{
        ClearSuspicion, Command, MarkAgentUnreachable, RescindOffers, SuspectAgents,
    };
    use regency_types::{AgentId, ClusterTime};

    const TIMEOUT: Duration = Duration::from_secs(75);

    fn silent(seconds: u64) -> Presence {
        Presence {
            silent: Duration::from_secs(seconds),
            ..Presence::default()
        }
    }

    #[test]
    fn an_agent_is_suspected_after_a_third_and_marked_after_the_whole_timeout() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        let at = |seconds: u64| ClusterTime(seconds * 1000);
        assert_eq!(judge(&cluster.state, at(100), TIMEOUT, |_| silent(24)), []);
        let commands = judge(&cluster.state, at(100), TIMEOUT, |_| silent(25));
        assert_eq!(
            commands,
            [Command::SuspectAgents(SuspectAgents {
                agents: vec![(agent.clone(), at(75))]
            })]
        );
        cluster.at = 100_000;
        for command in commands {
            cluster.ok(command);
        }
        assert_eq!(judge(&cluster.state, at(149), TIMEOUT, |_| silent(74)), []);
        assert_eq!(
            judge(&cluster.state, at(150), TIMEOUT, |_| silent(75)),
            [Command::MarkAgentUnreachable(MarkAgentUnreachable {
                agent
            })]
        );
    }

    #[test]
    fn suspicion_survives_a_failover_but_contact_with_the_new_leader_clears_it() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        cluster.at = 30_000;
        cluster.ok(Command::SuspectAgents(SuspectAgents {
            agents: vec![(agent.clone(), ClusterTime(0))],
        }));
        let late = ClusterTime(90_000);
        // A new leader has not listened for long enough itself.
        assert_eq!(
            judge(&cluster.state, late, TIMEOUT, |_| silent(1)),
            [Command::ClearSuspicion(ClearSuspicion {
                agents: vec![agent.clone()]
            })]
        );
        // It needs a third of the timeout of its own, not all of it.
        assert_eq!(
            judge(&cluster.state, late, TIMEOUT, |_| silent(25)),
            [Command::MarkAgentUnreachable(MarkAgentUnreachable {
                agent
            })]
        );
    }

    #[test]
    fn a_suspicion_that_was_never_cleared_does_not_shorten_the_timeout_after_a_contact() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        cluster.ok(Command::SuspectAgents(SuspectAgents {
            agents: vec![(agent, ClusterTime(0))],
        }));
        let n_marked = |now_ms| {
            let presence = silence(Some(60_000), 0, now_ms, |_| 0);
            judge(&cluster.state, ClusterTime(now_ms), TIMEOUT, |_| presence).len()
        };
        assert_eq!([94_000, 134_999, 135_000].map(n_marked), [0, 0, 1]);
    }

    #[test]
    fn time_in_which_the_leader_did_not_listen_is_not_silence() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        cluster.at = 30_000;
        cluster.ok(Command::SuspectAgents(SuspectAgents {
            agents: vec![(agent, ClusterTime(0))],
        }));
        let n_marked = |seconds: u64| {
            let presence = Presence {
                missed: Duration::from_secs(60),
                ..silent(seconds - 60)
            };
            judge(&cluster.state, ClusterTime(seconds * 1000), TIMEOUT, |_| {
                presence
            })
            .len()
        };
        assert_eq!([100, 134, 135].map(n_marked), [0, 0, 1]);
    }

    #[test]
    fn offers_of_an_agent_that_left_this_leader_are_rescinded_after_a_grace() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        let framework = cluster.subscribe("eng", Capabilities::default());
        let offer = cluster.offer(&framework, "eng", &agent, "cpus:1");
        let left = |seconds| {
            move |_: &AgentId| Presence {
                left: true,
                ..silent(seconds)
            }
        };
        let now = ClusterTime(10_000);
        assert_eq!(judge(&cluster.state, now, TIMEOUT, left(4)), []);
        assert_eq!(
            judge(&cluster.state, now, TIMEOUT, left(5)),
            [Command::RescindOffers(RescindOffers {
                offers: vec![offer]
            })]
        );
        // One that was never attached here keeps them: it may not have found this leader yet.
        assert_eq!(judge(&cluster.state, now, TIMEOUT, |_| silent(20)), []);
    }

    #[test]
    fn agents_are_marked_unreachable_in_bounded_batches() {
        let mut cluster = Cluster::new();
        let agents: Vec<AgentId> = (1..=25)
            .map(|n| cluster.agent_at(n, &format!("10.0.1.{n}:5051"), "cpus:1"))
            .collect();
        cluster.at = 30_000;
        cluster.ok(Command::SuspectAgents(SuspectAgents {
            agents: agents.iter().map(|a| (a.clone(), ClusterTime(0))).collect(),
        }));
        let commands = judge(&cluster.state, ClusterTime(200_000), TIMEOUT, |_| {
            silent(100)
        });
        assert_eq!(commands.len(), 20);
        assert_eq!(marked_max(40_000), 400);
    }
}
