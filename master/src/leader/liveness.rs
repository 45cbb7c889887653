//! The leader's duty that detects silent agents and marks them unreachable; the decisions are made in
//! [`regency_leader_core::liveness`].
//!
//! A silent agent is first recorded as *suspect* in the replicated state, so that its timeout continues across leader
//! changes. The next contact clears the suspicion.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use regency_leader_core::liveness::{RETURN_WAIT_MIN, clear_suspicions};
use regency_leader_core::liveness_schedule::{LivenessRound, LivenessSchedule};
use regency_state::Command;
use regency_workload::restore;

use super::Leader;

/// The interval between two checks for silent agents.
const PERIOD: Duration = Duration::from_secs(1);
/// An agent that has attached counts as responsive if its last contact is more recent than this.
const RESPONSIVE_WITHIN: Duration = PERIOD;
/// Agents that attach (connect to this leader) within this time share the log entry that clears their suspicion.
const CLEARING_INTERVAL: Duration = Duration::from_millis(50);

/// Runs until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    tokio::join!(biased; detect_silent_agents(&leader), clear_suspicions_on_attachment(&leader));
}

/// Clears the suspicion of agents as soon as they attach: the next leader learns of a contact only from the log.
async fn clear_suspicions_on_attachment(leader: &Leader) {
    loop {
        let arrivals = leader.attachments.next_arrivals().await;
        let now_ms = leader.clock.monotonic_ms();
        let commands = {
            let applied = leader.state();
            let responsive_agents = arrivals.iter().filter(|agent| {
                let presence = leader.presence(agent, now_ms);
                presence.has_had_contact && presence.silent < RESPONSIVE_WITHIN
            });
            clear_suspicions(responsive_agents.filter_map(|it| applied.state.agent(it)))
        };
        commit(leader, commands).await;
        tokio::time::sleep(CLEARING_INTERVAL).await;
    }
}

async fn commit(leader: &Leader, commands: Vec<Command>) {
    // The resources of a suspect agent are not offered, so its return calls for an allocation round.
    let clears_suspicion = commands
        .iter()
        .any(|it| matches!(it, Command::ClearSuspicion(_)));
    // Proposed concurrently: a command that waited for the commit of others could be outdated by then. After a
    // failure, the next period tries again.
    let proposals = commands.into_iter();
    join_all(proposals.map(|command| leader.propose(command))).await;
    if clears_suspicion {
        leader.allocation_requests.request_full_round();
    }
}

/// Checks in each period which agents have been silent for too long, and commits the resulting commands.
async fn detect_silent_agents(leader: &Leader) {
    // The first round comes as soon as agents have had time to return, since the term may end within one `PERIOD`.
    let first_tick = tokio::time::Instant::now() + RETURN_WAIT_MIN;
    let mut period = tokio::time::interval_at(first_tick, PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Agents are expected to be in contact from this time on. Earlier silence does not count.
    let mut expected_since_ms = clear_suspicions_from_backup(leader, &mut period).await;
    let mut schedule = LivenessSchedule::new(leader.config.agent_timeout);
    loop {
        period.tick().await;
        // Silence is measured on this process's clock (`now_ms`). Suspicions are dated in cluster time (`now`), which
        // the next leader can compare with its own.
        let now_ms = leader.clock.monotonic_ms();
        let Some(now) = leader.consensus.cluster_time() else {
            continue;
        };
        // A restored cluster that no agent has found may be a copy for inspection, so silence does not count yet.
        if restore::awaits_first_agent(&leader.state().state) {
            expected_since_ms = now_ms;
        }
        let expected_for = Duration::from_millis(now_ms.saturating_sub(expected_since_ms));
        let commands = schedule.judge(
            LivenessRound {
                state: &leader.state().state,
                now,
                now_ms,
                departures: leader.attachments.take_departures(),
            },
            |agent| leader.presence(agent, now_ms).within(expected_for),
        );
        commit(leader, commands).await;
    }
}

/// Clears the outdated suspicions of a cluster that was just restored. Returns the time at which that was done, or the
/// start of the term if there were none.
async fn clear_suspicions_from_backup(leader: &Leader, period: &mut tokio::time::Interval) -> u64 {
    let mut cleared_ms = leader.began_ms;
    while restore::awaits_first_agent(&leader.state().state) {
        let commands = clear_suspicions(leader.state().state.agents());
        if commands.is_empty() {
            break;
        }
        commit(leader, commands).await;
        period.tick().await;
        cleared_ms = leader.clock.monotonic_ms();
    }
    cleared_ms
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::query::fixture::Cluster;
    use regency_leader_core::liveness::{Presence, judge, marked_max, silence};
    use regency_state::model::Capabilities;
    use regency_state::{
        BeginTerm, ClearSuspicion, MarkAgentUnreachable, RescindOffers, SuspectAgents,
    };
    use regency_types::{AgentId, ClusterTime, Term};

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
        assert_eq!(judge(&cluster.state, late, TIMEOUT, |_| silent(24)), []);
        let responsive = Presence {
            has_had_contact: true,
            ..silent(1)
        };
        assert_eq!(
            judge(&cluster.state, late, TIMEOUT, |_| responsive),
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
                not_listening_for: Duration::from_secs(60),
                ..silent(seconds - 60)
            };
            judge(&cluster.state, ClusterTime(seconds * 1000), TIMEOUT, |_| {
                presence
            })
            .iter()
            .filter(|it| matches!(it, Command::MarkAgentUnreachable(_)))
            .count()
        };
        assert_eq!([100, 134, 135].map(n_marked), [0, 0, 1]);
    }

    #[test]
    fn an_agent_that_left_this_leader_is_suspected_at_once_and_loses_its_offers_after_a_grace() {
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
        let suspicion = Command::SuspectAgents(SuspectAgents {
            agents: vec![(agent, now)],
        });
        assert_eq!(
            judge(&cluster.state, now, TIMEOUT, left(0)),
            std::slice::from_ref(&suspicion)
        );
        // One that was never attached here is not suspected, and keeps them: it may not have found this leader yet.
        assert_eq!(judge(&cluster.state, now, TIMEOUT, |_| silent(20)), []);
        cluster.ok(suspicion);
        assert_eq!(judge(&cluster.state, now, TIMEOUT, left(4)), []);
        assert_eq!(
            judge(&cluster.state, now, TIMEOUT, left(5)),
            [Command::RescindOffers(RescindOffers {
                offers: vec![offer]
            })]
        );
        assert_eq!(judge(&cluster.state, now, TIMEOUT, |_| silent(20)), []);
        let once_suspected = judge(&cluster.state, ClusterTime(30_000), TIMEOUT, |_| silent(25));
        let offers = vec![offer];
        assert!(once_suspected.contains(&Command::RescindOffers(RescindOffers { offers })));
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

    #[test]
    fn the_schedule_gives_the_commands_of_a_look_at_every_agent_with_far_fewer_looks() {
        let mut cluster = Cluster::new();
        let framework = cluster.subscribe("eng", Capabilities::default());
        let mut schedule = LivenessSchedule::new(TIMEOUT);
        let mut agents = Vec::new();
        let mut contacts = BTreeMap::new();
        let mut left = BTreeSet::new();
        let mut kinds = BTreeSet::new();
        let n_looks = Cell::new(0);
        for second in 1..=300_u64 {
            let now_ms = second * 1000;
            cluster.at = now_ms;
            if second <= 100 {
                let address = format!("10.0.1.{second}:5051");
                let agent = cluster.agent_at(second.into(), &address, "cpus:1");
                cluster.offer(&framework, "eng", &agent, "cpus:1");
                agents.push(agent);
            }
            let mut departures = BTreeSet::new();
            for (index, agent) in agents.iter().enumerate() {
                let has_contact = match index {
                    // It never attaches; it freezes; it freezes for a while; its stream ends.
                    50 => false,
                    51 => second < 110,
                    52 => !(120..160).contains(&second),
                    53 => second < 130,
                    _ => true,
                };
                if has_contact {
                    contacts.insert(agent.clone(), now_ms);
                } else if index == 53 && left.insert(agent.clone()) {
                    departures.insert(agent.clone());
                }
            }
            let presence = |agent: &AgentId| Presence {
                left: left.contains(agent),
                ..silence(contacts.get(agent).copied(), 0, now_ms, |_| 0)
            };
            let round = LivenessRound {
                state: &cluster.state,
                now: ClusterTime(now_ms),
                now_ms,
                departures,
            };
            let expected = judge(&cluster.state, round.now, TIMEOUT, presence);
            let commands = schedule.judge(round, |agent| {
                n_looks.set(n_looks.get() + 1);
                presence(agent)
            });
            assert_eq!(commands, expected, "{second}");
            for command in commands {
                kinds.insert(command.name());
                cluster.ok(command);
            }
        }
        assert_eq!(kinds.len(), 4, "{kinds:?}");
        // A look at every agent would make 25,050.
        assert!(n_looks.get() < 1_500, "{n_looks:?}");
    }

    #[test]
    fn agents_that_a_new_leader_expects_are_looked_at_once_unless_leadership_is_unsteady() {
        for (n_short_terms, n_looks_expected) in [(0, 100), (3, 2_000)] {
            let mut cluster = Cluster::new();
            for number in 1..=100_u128 {
                cluster.agent_at(number, &format!("10.0.1.{number}:5051"), "cpus:1");
            }
            for _ in 0..n_short_terms {
                run_term(&mut cluster, 0, |_, _| Presence::default());
            }
            let mut schedule = LivenessSchedule::new(TIMEOUT);
            let n_looks = Cell::new(0);
            for second in 1..=30_u64 {
                let now_ms = second * 1000;
                let presence = |_: &AgentId| silence(None, 0, now_ms, |_| 0);
                let round = LivenessRound {
                    state: &cluster.state,
                    now: ClusterTime(now_ms),
                    now_ms,
                    departures: BTreeSet::new(),
                };
                let expected = judge(&cluster.state, round.now, TIMEOUT, presence);
                assert!(second < 25 || !expected.is_empty());
                let commands = schedule.judge(round, |agent| {
                    n_looks.set(n_looks.get() + usize::from(second <= 20));
                    presence(agent)
                });
                assert_eq!(commands, expected, "{n_short_terms} terms, {second} s");
            }
            assert_eq!(n_looks.get(), n_looks_expected);
        }
    }

    /// One more term of an idle cluster, with the rounds of [`detect_silent_agents`].
    fn run_term(cluster: &mut Cluster, term_ms: u64, presence: impl Fn(&AgentId, u64) -> Presence) {
        let last = cluster.state.term().expect("it has begun").clone();
        let id = cluster.state.cluster().expect("it has begun");
        cluster.at = cluster.state.now().0;
        cluster.ok(Command::BeginTerm(BeginTerm {
            cluster: id,
            term: Term(last.term.0 + 1),
            master: last.master,
        }));
        let began_ms = cluster.at;
        for served_ms in (500..=term_ms).step_by(1000) {
            cluster.at = began_ms + served_ms;
            let now = ClusterTime(cluster.at);
            for command in judge(&cluster.state, now, TIMEOUT, |it| presence(it, served_ms)) {
                cluster.ok(command);
            }
        }
    }

    fn is_registered(cluster: &Cluster, agent: &AgentId) -> bool {
        cluster
            .state
            .agent(agent)
            .is_some_and(|it| it.is_registered())
    }

    #[test]
    fn a_dead_agent_is_marked_with_terms_of_any_length_and_one_that_is_always_late_is_not() {
        for term_ms in [500, 1_500, 4_500, 20_500, 30_500, 60_500] {
            let mut cluster = Cluster::new();
            let dead = cluster.agent(1, "cpus:1");
            let late = cluster.agent_at(2, "10.0.1.2:5051", "cpus:1");
            for n_terms in 1..=150_000 / term_ms + 3 {
                run_term(&mut cluster, term_ms, |agent, now_ms| {
                    let has_contact = *agent == late && now_ms == term_ms;
                    silence(has_contact.then_some(now_ms), 0, now_ms, |_| 0)
                });
                assert!(
                    n_terms * term_ms >= 75_000 || is_registered(&cluster, &dead),
                    "{term_ms}"
                );
            }
            assert!(!is_registered(&cluster, &dead), "{term_ms}");
            assert!(is_registered(&cluster, &late), "{term_ms}");
        }
    }

    #[test]
    fn the_next_leader_does_not_take_a_long_overload_for_silence() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        run_term(&mut cluster, 600_000, |_, now_ms| {
            silence(None, 0, now_ms, |_| now_ms.saturating_sub(26_000))
        });
        // Other entries have advanced cluster time.
        cluster.subscribe("eng", Capabilities::default());
        run_term(&mut cluster, 20_000, |_, now_ms| {
            silence(None, 0, now_ms, |_| 0)
        });
        assert!(is_registered(&cluster, &agent));
    }
}
