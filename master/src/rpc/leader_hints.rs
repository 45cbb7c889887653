//! The master's end of an agent's leader watch: hints that name the leader, paced by cluster size (docs/adr/0079).
//!
//! A *leader watch* is a stream from an agent to a master that does not lead. The master sends a *hint* with the
//! leader's address at the start, after each election, and periodically in between.

use std::time::Duration;

use regency_leader_core::pacing::PingSchedule;
use regency_raft_store::{Consensus, Leadership};
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use regency_runtime::backoff::jitter;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::pings::ms;
use crate::metrics;

/// Counts a watch until it is dropped.
struct OpenWatch;

impl OpenWatch {
    fn count() -> Self {
        ::metrics::gauge!(metrics::AGENT_WATCHES).increment(1);
        Self
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        ::metrics::gauge!(metrics::AGENT_WATCHES).decrement(1);
    }
}

/// Sends hints until the agent stops reading or this master leads: a leader needs its connections for attachments.
pub(super) async fn serve(
    consensus: &Consensus,
    messages: &mpsc::Sender<Box<wire::MasterMessage>>,
) {
    let _open = OpenWatch::count();
    let mut leadership = consensus.leadership();
    while let Some(cluster) = consensus.cluster_id() {
        // Hints take their timing from the schedule of the leader's pings, which slows down as the cluster grows. The
        // agent timeout normally caps that schedule, but not here, since a watch never makes an agent unreachable.
        let no_agent_timeout = Duration::MAX;
        let n_agents = consensus.state().get().state.n_agents();
        let schedule = PingSchedule::for_cluster(
            n_agents,
            no_agent_timeout,
            crate::processors::serving_agents(),
        );
        // A repeated hint is only a sign of life, so it is sent once per ping timeout, and not once per ping.
        let repeat_interval = schedule.timeout;
        let hint = current_hint(&leadership.borrow(), repeat_interval);
        let term = hint.term;
        let is_last = hint.repeat_ms == 0;
        // The envelope's `term` and `leader` describe the sender, whether or not it leads. A hint claims no authority,
        // so that term is 0. The term and address of the actual leader are inside the hint.
        let message = Box::new(wire::MasterMessage {
            cluster_id: cluster.to_bytes().to_vec().into(),
            term: 0,
            leader: consensus.node().0,
            message: Some(ToAgent::LeaderHint(hint)),
        });
        if messages.try_send(message).is_err() || is_last {
            return;
        }
        let next_leader = leadership.wait_for(|it| it.leader.is_some() && it.term.0 > term);
        let has_raft_stopped = matches!(timeout(repeat_interval, next_leader).await, Ok(Err(_)));
        if has_raft_stopped {
            return;
        }
        // A random delay keeps the agents from attaching to a new leader all at the same time.
        sleep(jitter(schedule.reattach_spread)).await;
    }
}

/// The hint for the current leadership. Its `term` is 0 if no leader is known. Its `repeat_ms` is 0 if this master
/// leads, which means that no further hint follows.
fn current_hint(leadership: &Leadership, repeat: Duration) -> wire::LeaderHint {
    let leader = leadership.leader.as_ref();
    wire::LeaderHint {
        term: leader.map_or(0, |_| leadership.term.0),
        leader_address: leader.map(|it| it.agent.clone()).unwrap_or_default(),
        repeat_ms: if leadership.is_leader() {
            0
        } else {
            ms(repeat)
        },
    }
}
