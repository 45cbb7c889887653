//! The leader's duty that sends inverse offers and begins evacuations for scheduled maintenance, and marks empty
//! draining agents as drained.
//!
//! An *inverse offer* asks a framework to release an agent before its maintenance window. An *evacuation* moves apps
//! and jobs off such an agent.

use std::sync::Arc;
use std::time::{Duration, Instant};

use regency_leader_core::maintenance::{
    drained_commands, evacuation_commands, inverse_offer_commands,
};
use regency_state::{Command, State};
use regency_types::{ClusterTime, DurationMs};

use super::Leader;

/// Interval between checks of draining agents. Inverse offers are made once per allocation interval.
const PERIOD: Duration = Duration::from_millis(250);
/// A check reads all agents, so in a large cluster the interval grows by this much per agent.
const PERIOD_PER_AGENT: Duration = Duration::from_micros(50);

/// Runs until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let mut period = tokio::time::interval(PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let config = &leader.config;
    let mut last_schedule_check: Option<Instant> = None;
    loop {
        period.tick().await;
        let Some(now) = leader.consensus.cluster_time() else {
            continue;
        };
        let applied = leader.state();
        let scaled_period = PERIOD_PER_AGENT.mul_f64(applied.state.n_agents() as f64);
        period.reset_after(PERIOD.max(scaled_period));
        let mut commands = drained_commands(&applied.state, now);
        let is_schedule_check_due =
            last_schedule_check.is_none_or(|at| at.elapsed() >= config.allocation_interval);
        if is_schedule_check_due {
            last_schedule_check = Some(Instant::now());
            commands.extend(schedule_commands(&leader, &applied.state, now));
        }
        for command in commands {
            // After a refusal or failure, the next period tries again.
            let _ = leader.propose(command).await;
        }
    }
}

/// The evacuations and inverse offers that the maintenance schedule calls for.
fn schedule_commands(leader: &Leader, state: &State, now: ClusterTime) -> Vec<Command> {
    let to_ms =
        |duration: Duration| DurationMs(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
    let lead_time = leader.config.maintenance_lead.map(to_ms);
    // Needed without a schedule too: it ends the evacuations whose window was cancelled.
    let mut commands = evacuation_commands(state, leader.clock.wall(), lead_time);
    let has_schedule = state.machines().next().is_some();
    if has_schedule {
        let streams = leader.streams.all().into_iter();
        let connected_frameworks = streams.map(|stream| stream.framework.clone()).collect();
        let attached_agents = leader.attachments.attached();
        commands.extend(inverse_offer_commands(
            state,
            now,
            &attached_agents,
            &connected_frameworks,
            leader.config.offer_timeout.map(to_ms),
        ));
    }
    commands
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::query::fixture::Cluster;
    use regency_state::model::{Capabilities, MachineId, MaintenanceWindow, Unavailability};
    use regency_state::{
        AgentDrained, AnswerInverseOffers, Command, DrainAgent, IssueInverseOffers, RescindOffers,
        UpdateMaintenance,
    };
    use regency_types::TaskState;

    fn all(cluster: &Cluster) -> Vec<Command> {
        let state = &cluster.state;
        let attached = state.agents().map(|a| a.id.clone()).collect();
        let connected = state.frameworks().map(|f| f.id.clone()).collect();
        let mut commands = drained_commands(state, state.now());
        commands.extend(inverse_offer_commands(
            state,
            state.now(),
            &attached,
            &connected,
            None,
        ));
        commands
    }

    #[test]
    fn inverse_offers_are_made_once_and_again_when_frameworks_want() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:2");
        let framework = cluster.subscribe("eng", Capabilities::default());
        let offer = cluster.offer(&framework, "eng", &agent, "cpus:1");
        assert_eq!(all(&cluster), [], "nothing is planned");
        cluster.ok(Command::UpdateMaintenance(UpdateMaintenance {
            windows: vec![MaintenanceWindow {
                machines: vec![MachineId {
                    hostname: Some("agent1.example".into()),
                    ip: None,
                }],
                unavailability: Unavailability {
                    start_ns: 5,
                    duration_ns: None,
                },
            }],
        }));
        assert!(cluster.state.offer(offer).is_none(), "taken back");
        assert_eq!(all(&cluster), [], "it has nothing there");
        cluster.offer(&framework, "eng", &agent, "cpus:1");
        let proposals = all(&cluster);
        let issue = Command::IssueInverseOffers(IssueInverseOffers {
            plans: vec![(framework.clone(), agent.clone())],
            timeout: None,
        });
        assert_eq!(proposals, std::slice::from_ref(&issue));
        let no_frameworks = BTreeSet::new();
        let now = cluster.state.now();
        let none =
            inverse_offer_commands(&cluster.state, now, &BTreeSet::new(), &no_frameworks, None);
        assert_eq!(none, []);
        cluster.ok(issue.clone());
        assert_eq!(all(&cluster), [], "it was asked");
        let id = cluster.state.inverse_offers().next().expect("one").id;
        cluster.ok(Command::AnswerInverseOffers(AnswerInverseOffers {
            framework: framework.clone(),
            offers: vec![id],
            accepted: true,
            refuse_for: DurationMs(10),
        }));
        assert_eq!(all(&cluster), [], "it answered");
        for _ in 0..2 {
            cluster.ok(Command::RescindOffers(RescindOffers { offers: vec![] }));
        }
        assert_eq!(all(&cluster), [issue], "a while ago");
    }

    #[test]
    fn a_draining_agent_is_empty_when_all_ends_are_acknowledged() {
        let (mut cluster, key) = Cluster::with_task();
        let agent = cluster.state.task(&key).expect("launched").agent.clone();
        cluster.ok(Command::DrainAgent(DrainAgent {
            agent: agent.clone(),
            max_grace: None,
            mark_gone: false,
        }));
        assert_eq!(all(&cluster), [], "the task runs");
        cluster.report(&key, 1, TaskState::Killed);
        assert_eq!(all(&cluster), [], "its end is not acknowledged");
        cluster.acknowledge(&key, 1);
        let drained = Command::AgentDrained(AgentDrained { agent });
        assert_eq!(all(&cluster), std::slice::from_ref(&drained));
        cluster.ok(drained);
        assert_eq!(all(&cluster), [], "once");
    }
}
