//! Leader watches: idle streams to the other masters, on which they name a new leader (docs/adr/0079).
//!
//! A frozen or unplugged master closes no connection, so the agent would wait for a timeout. Example: the agent is
//! attached to master 1 in term 7, and watches 2 and 3. Master 1 freezes and 2 is elected. Master 3 sends the *hint*
//! "master 2 leads term 8", and the agent attaches there immediately. Its term is checked as at any attachment.
//!
//! In a large cluster, the leader sends a *reattach spread*: the period over which agents spread their reconnects, so
//! that they do not overload a master. The delays here grow with that period. In a small cluster it is zero.

use std::future::pending;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::proto::regency::agent::v1::agent_attachment_client::AgentAttachmentClient;
use regency_rpc::proto::regency::agent::v1::master_message::Message;
use regency_rpc::{AddressError, AgentChannel};
use regency_runtime::Backoff;
use regency_runtime::backoff::jitter;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::masters::Target;
use super::search;

/// The time that a master has to take a call before the others are consulted.
const SEARCH_DELAY: Duration = Duration::from_millis(200);
/// The least time between an attachment and its watches, so that their handshakes delay no failover.
const ATTACHED_DELAY: Duration = Duration::from_millis(100);
/// The first pause between two attempts at one master, in a small cluster.
const RETRY_MIN: Duration = Duration::from_millis(200);
/// The longest pause between two attempts at one master, in a small cluster.
const RETRY_MAX: Duration = Duration::from_secs(2);
/// The time for the first hint, in a small cluster.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Watches are opened this many times more slowly than agents attach again.
const SPREAD_FACTOR: u32 = 4;
/// A large cluster adds this many times the period over which watches are opened to `RETRY_MAX`.
const RETRY_SPREADS_MAX: u32 = 4;
/// The limit of open watches in a small cluster: all followers of seven masters. In a large cluster the limit is 1.
const WATCHES_MAX: usize = 6;
/// After the leader itself has answered this often at an address, the address is no longer watched: it is an alias of
/// the leader, and not a load balancer that may also reach followers.
const LEADER_ANSWERS_MAX: u32 = 4;

/// The masters to watch, and the hints that count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WatchScope {
    pub(super) cluster: Bytes,
    pub(super) term_min: u64,
    pub(super) targets: Vec<Target>,
    /// The master that has not taken the agent's call yet; `None` while the agent is attached.
    pub(super) pending_master: Option<Target>,
    /// The period over which agents spread their reconnects, as the last leader sent it; zero in a small cluster.
    pub(super) reattach_spread: Duration,
}

/// A leader that a watched master has named.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LeaderHint {
    pub(super) cluster: Bytes,
    pub(super) term: u64,
    pub(super) target: Target,
}

impl WatchScope {
    /// A term is followed only once, so that a wrong hint cannot keep the agent from a working leader.
    fn accepts(&self, hint: &LeaderHint, last_hint: Option<&LeaderHint>) -> bool {
        let address = &hint.target.address;
        let is_repeated =
            last_hint.is_some_and(|last| last.cluster == hint.cluster && last.term >= hint.term);
        let is_pending = self
            .pending_master
            .as_ref()
            .is_some_and(|it| it.is_at(address));
        !address.is_empty() && hint.term >= self.term_min && !is_repeated && !is_pending
    }

    /// The time before a watch is opened. With a spread of 1 s it is 1.2 to 2.2 s while a master has not taken the
    /// agent's call, and 2.1 to 6.3 s while the agent is attached.
    fn start_delay(&self) -> Duration {
        let spread = self.reattach_spread;
        match self.pending_master {
            Some(_) => SEARCH_DELAY + spread + jitter(spread),
            None => {
                // The other agents may still be attaching, so the watches start well after that period.
                let delay_min = ATTACHED_DELAY + spread * 2;
                let jitter_max = ATTACHED_DELAY * 2 + spread * SPREAD_FACTOR;
                delay_min + jitter(jitter_max)
            }
        }
    }
}

enum WatchEnd {
    Hint(LeaderHint),
    /// The watched master is the leader that the agent already has.
    Leader,
    /// The master belongs to another cluster, runs a release without watches, or demands a certificate.
    Refused,
}

/// Completes with the first hint that the current scope accepts. `last_hint` is the last hint that ended a stream.
pub(super) async fn next_hint(
    dial: &impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    mut scopes: watch::Receiver<Option<WatchScope>>,
    last_hint: Option<LeaderHint>,
) -> LeaderHint {
    loop {
        let scope = scopes.borrow_and_update().clone();
        let hint = async { watch_all(dial, scope.as_ref()?, last_hint.as_ref()).await };
        tokio::select! {
            biased;
            Ok(()) = scopes.changed() => {}
            Some(hint) = hint => return hint,
            // There is nothing to watch and the scope can no longer change, so no hint will ever come.
            else => pending::<()>().await,
        }
    }
}

/// Returns `None` if no master can be watched.
async fn watch_all(
    dial: &impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    scope: &WatchScope,
    last_hint: Option<&LeaderHint>,
) -> Option<LeaderHint> {
    let is_small_cluster = scope.reattach_spread.is_zero();
    let slots = Semaphore::new(if is_small_cluster { WATCHES_MAX } else { 1 });
    let mut watches = FuturesUnordered::new();
    for target in &scope.targets {
        watches.push(watch_master(dial, target, &slots, scope, last_hint));
    }
    while let Some(hint) = watches.next().await {
        if hint.is_some() {
            return hint;
        }
    }
    None
}

/// Watches one master whenever a slot is free. The random start spreads the agents over the masters.
async fn watch_master(
    dial: &impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    target: &Target,
    slots: &Semaphore,
    scope: &WatchScope,
    last_hint: Option<&LeaderHint>,
) -> Option<LeaderHint> {
    let watch_spread = scope.reattach_spread * SPREAD_FACTOR;
    // The pause between attempts grows from 0.2 to 2 s in a small cluster, and from 4.2 to 18 s with a reattach spread
    // of 1 s.
    let pause_min = RETRY_MIN + watch_spread;
    let pause_max = RETRY_MAX + watch_spread * RETRY_SPREADS_MAX;
    let mut backoff = Backoff::new(pause_min, pause_max);
    let mut n_leader_answers = 0;
    sleep(scope.start_delay()).await;
    while n_leader_answers < LEADER_ANSWERS_MAX {
        let slot = slots.acquire().await.expect("it is never closed");
        // All agents that watched one master lose it together, so they spread their next calls.
        sleep(jitter(scope.reattach_spread)).await;
        let channel = dial(&target.address, target.socket);
        match Box::pin(read_hints(channel, scope, last_hint)).await {
            Ok(WatchEnd::Hint(hint)) => return Some(hint),
            Ok(WatchEnd::Leader) => n_leader_answers += 1,
            Ok(WatchEnd::Refused) => break,
            Err(error) => {
                tracing::debug!(master = %target, why = error.to_string(), "leader watch ended")
            }
        }
        drop(slot);
        backoff.wait().await;
    }
    tracing::debug!(master = %target, "master takes no leader watch");
    None
}

async fn read_hints(
    channel: Result<AgentChannel, AddressError>,
    scope: &WatchScope,
    last_hint: Option<&LeaderHint>,
) -> anyhow::Result<WatchEnd> {
    let mut client = AgentAttachmentClient::new(channel?);
    let request = rpc::AgentMessage {
        message: Some(rpc::agent_message::Message::WatchLeader(
            rpc::WatchLeader {},
        )),
    };
    // The request stream stays open, because the direct transport ends a call when that stream ends.
    let requests = stream::iter([request]).chain(stream::pending());
    let answer_timeout = ANSWER_TIMEOUT + scope.reattach_spread;
    let mut inbound = with_timeout(answer_timeout, client.attach(requests))
        .await?
        .into_inner();
    let mut silence_max = answer_timeout;

    while let Some(message) = with_timeout(silence_max, inbound.message()).await? {
        let Some(Message::LeaderHint(wire_hint)) = message.message else {
            return Ok(WatchEnd::Refused);
        };
        if message.cluster_id != scope.cluster {
            return Ok(WatchEnd::Refused);
        }
        let hint = LeaderHint {
            cluster: Bytes::copy_from_slice(&message.cluster_id),
            term: wire_hint.term,
            target: Target::learnt(&wire_hint.leader_address),
        };
        if scope.accepts(&hint, last_hint) {
            return Ok(WatchEnd::Hint(hint));
        }
        // A follower says when its next hint is due. The leader sends 0, and ends the stream.
        if wire_hint.repeat_ms == 0 {
            return Ok(WatchEnd::Leader);
        }
        silence_max = answer_timeout + Duration::from_millis(wire_hint.repeat_ms);
    }
    bail!("the stream ended")
}

async fn with_timeout<T>(
    limit: Duration,
    step: impl Future<Output = Result<T, tonic::Status>>,
) -> anyhow::Result<T> {
    match timeout(limit, step).await {
        Ok(result) => result.map_err(|status| anyhow!(search::describe_error(&status))),
        Err(_) => bail!("no answer within {limit:?}"),
    }
}

#[cfg(test)]
mod tests;
