//! The leader's duties for frameworks: disconnections, resubscription deadlines after a leader change, and heartbeats.

use std::sync::Arc;
use std::time::Duration;

use regency_leader_core::awaited_frameworks::AwaitedFrameworks;
use regency_state::model::FrameworkPhase;
use regency_state::{Command, ExpireFramework, FrameworkDisconnected};
use regency_types::{FrameworkId, StreamId};
use regency_wire::events::HEARTBEAT_INTERVAL_SECONDS;
use regency_wire::v1::scheduler::Event;
use tokio::sync::mpsc;

use super::Leader;

/// Notice that the response body of a subscription was dropped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StreamEnd {
    pub(crate) framework: FrameworkId,
    pub(crate) stream: StreamId,
    /// `false` if this master closed the stream, because it was temporarily not allowed to serve.
    pub(crate) closed_by_framework: bool,
}

/// Interval between checks of frameworks that have not resubscribed.
const AWAIT_PERIOD: Duration = Duration::from_secs(1);

/// Proposes the disconnection of frameworks that closed their streams. A stream that the leader has already removed
/// from `leader.streams` is ignored.
pub(crate) async fn handle_stream_ends(
    leader: Arc<Leader>,
    mut stream_ends: mpsc::UnboundedReceiver<StreamEnd>,
) {
    while let Some(stream_end) = stream_ends.recv().await {
        if leader
            .streams
            .remove(&stream_end.framework, stream_end.stream)
            .is_none()
        {
            continue;
        }
        if !stream_end.closed_by_framework {
            // As after a leader change, the framework keeps its offers while it may resubscribe.
            tracing::debug!(framework_id = %stream_end.framework, "waiting for framework to resubscribe");
            continue;
        }
        tracing::debug!(framework_id = %stream_end.framework, "framework closed its stream");
        // In a separate task, so that a proposal that waits for a quorum does not delay the others.
        let leader = Arc::clone(&leader);
        regency_runtime::spawn(async move {
            tokio::select! {
                () = leader.term_ended() => {}
                () = disconnect(&leader, &stream_end.framework, stream_end.stream) => {}
            }
        });
    }
    // The channel is closed. Wait forever instead of ending the duty.
    std::future::pending().await
}

async fn disconnect(leader: &Leader, framework: &FrameworkId, stream: StreamId) {
    let command = Command::FrameworkDisconnected(FrameworkDisconnected {
        framework: framework.clone(),
        stream,
    });
    // A lost proposal is repeated by `await_resubscriptions`.
    if let Ok(Ok(_)) = leader.propose(command).await {
        expire_if_due(leader, framework).await;
    }
}

/// Removes a disconnected framework whose failover timeout is already over, as a timeout of zero is.
async fn expire_if_due(leader: &Leader, framework: &FrameworkId) {
    let applied = leader.state();
    let is_due = applied
        .state
        .framework(framework)
        .is_some_and(|f| match f.phase {
            FrameworkPhase::Disconnected { deadline, .. } => deadline <= applied.state.now(),
            FrameworkPhase::Subscribed { .. } => false,
        });
    if is_due {
        let command = Command::ExpireFramework(ExpireFramework {
            framework: framework.clone(),
        });
        // If the command is refused or lost, the expiry duty tries again.
        let _ = leader.propose(command).await;
    }
}

/// Disconnects frameworks that do not resubscribe in time.
pub(crate) async fn await_resubscriptions(leader: Arc<Leader>) {
    let mut awaited = AwaitedFrameworks::default();
    let mut period = tokio::time::interval(AWAIT_PERIOD);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        period.tick().await;
        // After a restore, deadlines wait for the first agent: frameworks may need as long to find the cluster.
        if regency_workload::restore::awaits_first_agent(&leader.state().state) {
            continue;
        }
        let streams = leader
            .streams
            .all()
            .into_iter()
            .map(|s| s.framework.clone())
            .collect();
        let config = &leader.config;
        let commands = awaited.check_timeouts(
            &leader.state().state,
            &streams,
            leader.clock.monotonic_ms(),
            config.offer_grace,
            config.framework_grace,
        );
        for command in commands {
            // If the proposal is lost, the next check repeats it.
            let _ = leader.propose(command).await;
        }
    }
}

/// Sends HEARTBEAT events to all subscribed frameworks.
pub(crate) async fn heartbeats(leader: Arc<Leader>) {
    let mut period = tokio::time::interval(Duration::from_secs_f64(HEARTBEAT_INTERVAL_SECONDS));
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // The first tick completes immediately.
    period.tick().await;
    loop {
        period.tick().await;
        for stream in leader.streams.all() {
            stream.send(&Event::heartbeat());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_state::model::Capabilities;
    use regency_state::{RescindOffers, State};
    use std::collections::BTreeSet;

    fn look(
        awaited: &mut AwaitedFrameworks,
        state: &State,
        streams: &BTreeSet<FrameworkId>,
        seconds: u64,
    ) -> Vec<Command> {
        let offer_grace = Duration::from_secs(30);
        let framework_grace = Duration::from_secs(75);
        awaited.check_timeouts(state, streams, seconds * 1000, offer_grace, framework_grace)
    }

    fn disconnected(state: &State, framework: &FrameworkId) -> Command {
        let stream = state
            .framework(framework)
            .and_then(|f| f.stream())
            .expect("subscribed");
        Command::FrameworkDisconnected(FrameworkDisconnected {
            framework: framework.clone(),
            stream,
        })
    }

    #[test]
    fn an_awaited_framework_loses_its_offers_first_and_then_counts_as_disconnected() {
        let mut cluster = Cluster::new();
        let agent = cluster.agent(1, "cpus:1");
        let framework = cluster.subscribe("eng", Capabilities::default());
        let offer = cluster.offer(&framework, "eng", &agent, "cpus:1");
        let no_streams = BTreeSet::new();
        let mut awaited = AwaitedFrameworks::default();
        assert_eq!(look(&mut awaited, &cluster.state, &no_streams, 100), []);
        assert_eq!(look(&mut awaited, &cluster.state, &no_streams, 129), []);
        assert_eq!(
            look(&mut awaited, &cluster.state, &no_streams, 130),
            [Command::RescindOffers(RescindOffers {
                offers: vec![offer]
            })]
        );
        let expected = disconnected(&cluster.state, &framework);
        assert_eq!(
            look(&mut awaited, &cluster.state, &no_streams, 175),
            [expected]
        );
        let here = BTreeSet::from([framework]);
        assert_eq!(look(&mut awaited, &cluster.state, &here, 1000), []);
    }

    #[test]
    fn a_subscription_whose_stream_is_about_to_open_is_not_one_that_was_long_awaited() {
        let mut cluster = Cluster::new();
        let capabilities = Capabilities::default();
        let framework = cluster.subscribe("eng", capabilities);
        let no_streams = BTreeSet::new();
        let mut awaited = AwaitedFrameworks::default();
        assert_eq!(look(&mut awaited, &cluster.state, &no_streams, 0), []);
        // It subscribes again under this leader; the stream is not in the registry yet.
        cluster.subscribe_as(Some(framework.clone()), "eng", capabilities);
        assert_eq!(look(&mut awaited, &cluster.state, &no_streams, 80), []);
        let expected = disconnected(&cluster.state, &framework);
        assert_eq!(
            look(&mut awaited, &cluster.state, &no_streams, 155),
            [expected]
        );
    }
}
