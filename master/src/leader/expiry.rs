//! The leader's duty that proposes expiries when their deadlines pass in cluster time. The state checks each deadline
//! again.

use std::sync::Arc;
use std::time::Duration;

use regency_leader_core::expiry::{due, filters_due};
use regency_state::{Command, ExpireFilters};

use super::Leader;

/// Interval between checks of deadlines.
const PERIOD: Duration = Duration::from_millis(250);
/// Periods between checks of filters. The allocator ignores expired filters; this only frees their memory.
const FILTER_PERIODS: u32 = 20;

/// Runs until the term ends.
pub(crate) async fn run(leader: Arc<Leader>) {
    let mut period = tokio::time::interval(PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut ticks = 0_u32;
    loop {
        period.tick().await;
        ticks = ticks.wrapping_add(1);
        let Some(now) = leader.consensus.cluster_time() else {
            continue;
        };
        let applied = leader.state();
        // Nothing expires in a restored cluster that no agent has found yet.
        if regency_workload::restore::awaits_first_agent(&applied.state) {
            continue;
        }
        let planner = leader.planner_report();
        let overdue_offers =
            leader
                .held_offers()
                .overdue(&applied.state, now, &planner.awaited_agents);
        let mut commands = due(&applied.state, &overdue_offers, now);
        if ticks.is_multiple_of(FILTER_PERIODS) && filters_due(&applied.state, now) {
            commands.push(Command::ExpireFilters(ExpireFilters));
        }
        for command in commands {
            // If the command is refused because it is too early, or its outcome is unknown, the next period tries
            // again.
            let _ = leader.propose(command).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_leader_core::held_offers::HeldOffers;
    use regency_state::State;
    use regency_state::model::{Capabilities, FrameworkPhase};
    use regency_state::{
        ExpireFramework, ExpireOffers, FrameworkDisconnected, IssueOffers, OfferPlan,
    };
    use regency_types::ClusterTime;

    fn due(state: &State, now: ClusterTime) -> Vec<Command> {
        super::due(
            state,
            &HeldOffers::default().overdue(state, now, &Default::default()),
            now,
        )
    }

    #[test]
    fn only_what_is_due_is_proposed() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:2");
        let framework = cluster.subscribe("eng", Capabilities::default());
        cluster.offer(&framework, "eng", &agent, "cpus:1");
        assert_eq!(
            due(&cluster.state, ClusterTime(u64::MAX)),
            [],
            "no deadline, no expiry"
        );

        cluster.ok(Command::IssueOffers(IssueOffers {
            plans: vec![OfferPlan {
                framework: framework.clone(),
                role: "eng".into(),
                agent,
                resources: crate::query::fixture::resources("cpus:1"),
                description_version: 0,
            }],
            timeout: Some(regency_types::DurationMs(1000)),
        }));
        let limited = cluster
            .state
            .offers()
            .last()
            .expect("an offer was made")
            .clone();
        let deadline = limited.deadline.expect("it has a deadline");
        assert_eq!(due(&cluster.state, deadline), [], "nobody else waits");
        cluster.subscribe("ops", Capabilities::default());
        assert_eq!(due(&cluster.state, ClusterTime(deadline.0 - 1)), []);
        assert_eq!(
            due(&cluster.state, deadline),
            [Command::ExpireOffers(ExpireOffers {
                offers: vec![limited.id]
            })]
        );

        let stream = cluster
            .state
            .framework(&framework)
            .and_then(|f| f.stream())
            .expect("subscribed");
        cluster.ok(Command::FrameworkDisconnected(FrameworkDisconnected {
            framework: framework.clone(),
            stream,
        }));
        let framework = cluster.state.framework(&framework).expect("it is awaited");
        let FrameworkPhase::Disconnected { deadline, .. } = framework.phase else {
            panic!("{:?}", framework.phase)
        };
        assert_eq!(
            due(&cluster.state, deadline),
            [Command::ExpireFramework(ExpireFramework {
                framework: framework.id.clone()
            })]
        );
    }
}
