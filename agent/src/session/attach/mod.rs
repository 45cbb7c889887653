//! The gRPC stream to the leading master: finding the leader, and reconnecting.
//!
//! It tries the masters in turn until one keeps the stream, and starts over when the stream ends. A master that does
//! not lead names the leader, which is tried next. An overloaded leader gets more time, and is retried after the delay
//! that it requests. `masters` has the addresses, and `search` logs what keeps the agent from attaching.
//! `leader_watch` ends the wait for a master that is silent while another one leads.
//!
//! This module knows only addresses, delays and bytes. The state machine that receives each [`StreamEvent`] decides
//! whether a stream is valid.
//!
//! An *attempt* is one stream to one master, and a *round* is one pass over all masters. The agent is *attached* once
//! the leader has accepted its stream. The *driver* is the task that runs the state machine.
//!
//! A *leader watch* is an idle stream to another master, on which that master names a new leader in a *hint*.

mod attempt;
mod leader_watch;
mod masters;
mod outbound;
mod search;
mod timeouts;
mod transfer;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use regency_agent_core::StreamNo;
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::{AddressError, AgentChannel, ChannelSettings};
use regency_runtime::Backoff;
use regency_runtime::backoff::jitter;
use regency_tls::Connector;
use tokio::sync::{mpsc, watch};

use attempt::{AttemptContext, run_attempt};
use leader_watch::LeaderHint;
pub use masters::MasterList;
use masters::Target;
pub(crate) use outbound::must_drop_to_keep_reserve;
use search::{AttachFailure, LeaderSearch};
use timeouts::AnswerTimeouts;

/// Shortest wait between two rounds over the masters.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// Redirects followed before waiting: right after an election masters may name each other in a circle.
const REDIRECTS_MAX: usize = 3;

/// An event of a stream.
#[derive(Debug)]
pub enum StreamEvent {
    /// A stream is about to be opened. The sender takes the agent's messages for it.
    Opened(StreamNo, mpsc::Sender<rpc::AgentMessage>),
    /// A message from the master.
    Received(StreamNo, rpc::MasterMessage),
    /// Bytes arrive, and a ping is overdue because it waits behind them.
    Receiving(StreamNo),
    /// The stream ended.
    Closed(StreamNo),
}

/// A request of the driver to close a stream.
#[derive(Debug)]
pub struct LeaveRequest {
    /// The stream to close.
    pub stream: StreamNo,
    /// For the log.
    pub why: String,
    /// "host:port" to try first.
    pub hint: Option<String>,
}

/// Returns a function that creates channels to masters. They have no HTTP/2 pings: the leader's own pings show that it
/// is alive.
pub fn dial(
    connector: Connector,
) -> impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError> + Clone {
    move |address, socket| {
        let settings = ChannelSettings {
            connector: connector.clone(),
            socket,
            keepalive_interval: None,
            ..ChannelSettings::default()
        };
        regency_rpc::agent_channel(address, &settings)
    }
}

/// Maintains a stream to the leader until the receiver of `events` is dropped. A new agent is one without an id.
/// `dial` makes the channels of attachments, and `dial_watch` those of leader watches.
pub async fn keep_attached(
    mut masters: MasterList,
    dial: impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    dial_watch: impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    backoff_max: Duration,
    is_new_agent: bool,
    events: mpsc::Sender<StreamEvent>,
    mut leave_requests: mpsc::Receiver<LeaveRequest>,
) {
    let mut backoff = Backoff::new(BACKOFF_FIRST, backoff_max);
    let mut last_stream = StreamNo(0);
    let mut search = LeaderSearch::begin(Instant::now());
    let mut timeouts = AnswerTimeouts::at_start(is_new_agent);
    let mut last_hint: Option<LeaderHint> = None;
    let mut reattach_spread = Duration::ZERO;
    while !events.is_closed() {
        let mut round = masters.targets_for_round();
        if round.is_empty() {
            return;
        }
        'round: while let Some(target) = round.pop_front() {
            if target.needs_lookup() {
                resolve_host_name(&target, &mut masters, &mut round, &mut search).await;
                continue;
            }
            // Try this master, and then each one that a redirect or a hint names, before the round goes on.
            let mut next = Some(target);
            let mut n_redirects = 0;
            while let Some(target) = next.take() {
                let address = target.to_string();
                last_stream = StreamNo(last_stream.0 + 1);
                let timeout = timeouts.take_for_attempt(&address);
                // On this channel the attempt tells the leader watches which masters to watch.
                let (scope, scopes) = watch::channel(None);
                // This future owns the watches. It lives until after the random pause below, so that the agents of a
                // killed leader do not all close their watches together.
                let mut next_hint = Box::pin(leader_watch::next_hint(
                    &dial_watch,
                    scopes,
                    last_hint.clone(),
                ));
                let context = AttemptContext {
                    address: &address,
                    target: &target,
                    scope: &scope,
                    reattach_spread,
                    known_masters: &mut masters,
                    channel: dial(&target.address, target.socket),
                    answer_timeout: timeout,
                };
                let attempt = run_attempt(
                    context,
                    last_stream,
                    &events,
                    &mut leave_requests,
                    &mut search,
                    &mut next_hint,
                );
                let attempt = attempt.await;
                let reason = attempt
                    .reason
                    .unwrap_or_else(|| "the stream ended".to_owned());
                let has_hint = attempt.new_leader_hint.is_some();
                if let Some(successor) = attempt.new_leader_hint {
                    next = Some(successor.target.clone());
                    // Following this hint is the first redirect of a new series.
                    n_redirects = 1;
                    last_hint = Some(successor);
                }
                if attempt.was_attached {
                    tracing::info!(master = address, why = reason, "detached");
                    search = search.restart(Instant::now());
                    timeouts = AnswerTimeouts::after_attachment(attempt.reattach_spread);
                    masters.note_lost_leader(target);
                    reattach_spread = attempt.reattach_spread;
                    if has_hint {
                        // No pause here: the master that sent the hint has already delayed it to spread the reconnects.
                        backoff.reset();
                        round = masters.targets_for_round();
                        continue;
                    }
                    tokio::time::sleep(jitter(reattach_spread)).await;
                    backoff.reset();
                    break 'round;
                }
                let is_follower = attempt.is_follower;
                search.record_failure(
                    &address,
                    AttachFailure {
                        reason,
                        is_follower,
                    },
                );
                if let Some(delay) = attempt.retry_after {
                    // The leader is overloaded, and has asked the agent to call again later.
                    timeouts.note_deferred(&address, timeout);
                    search.end_round(Instant::now());
                    tokio::time::sleep(delay / 2 + jitter(delay / 2)).await;
                    next = Some(target).filter(|_| !events.is_closed());
                } else if attempt.timed_out {
                    timeouts.note_unanswered(&address, timeout);
                } else if !has_hint && n_redirects < REDIRECTS_MAX {
                    next = attempt
                        .redirect
                        .map(|redirect| Target::new(&redirect, attempt.is_own_cluster));
                    n_redirects += 1;
                }
            }
        }
        search.end_round(Instant::now());
        backoff.wait().await;
    }
}

/// Puts the addresses of a host name at the front of `round`, or records why the lookup failed.
async fn resolve_host_name(
    target: &Target,
    masters: &mut MasterList,
    round: &mut VecDeque<Target>,
    search: &mut LeaderSearch,
) {
    match target.lookup().await {
        Ok(sockets) => masters.expand_host_name(target, &sockets, round),
        Err(error) => {
            let reason = format!("cannot resolve the name: {error}");
            search.record_failure(
                &target.address,
                AttachFailure {
                    reason,
                    is_follower: false,
                },
            );
        }
    }
}
