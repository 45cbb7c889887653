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
//!
//! The *reattach spread* is a period that the leader announces. Agents that lose the leader reconnect at random times
//! within it, so that they do not all reach its successor at once.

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
///
/// The outer loop runs rounds, with a growing pause between them. The middle loop takes each master of a round. The
/// inner loop makes one attempt in each pass, and repeats if the outcome names a master to try next:
///
/// | outcome of the attempt | next step |
/// |---|---|
/// | attached, until a hint named a new leader | try that leader immediately, and then all masters |
/// | attached, until the stream ended without a hint | pause within the reattach spread, and begin a new round |
/// | the leader is overloaded | wait, and try the same master again |
/// | a hint or a redirect names another master | try that master |
/// | any other failure | go on with the round |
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
    // The last hint that ended a stream.
    let mut last_hint: Option<LeaderHint> = None;
    // The spread that the leader of the last attachment announced.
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
                let (watch_scope_sender, watch_scope_receiver) = watch::channel(None);
                // This future owns the watches. It lives until after the random pause below, so that the agents of a
                // killed leader do not all close their watches together.
                let mut next_hint = Box::pin(leader_watch::next_hint(
                    &dial_watch,
                    watch_scope_receiver,
                    last_hint.clone(),
                ));
                let context = AttemptContext {
                    address: &address,
                    target: &target,
                    scope: &watch_scope_sender,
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
                let outcome = attempt.await;
                let reason = outcome
                    .reason
                    .unwrap_or_else(|| "the stream ended".to_owned());
                let has_hint = outcome.new_leader_hint.is_some();
                if let Some(successor) = outcome.new_leader_hint {
                    next = Some(successor.target.clone());
                    // Following this hint is the first redirect of a new series.
                    n_redirects = 1;
                    last_hint = Some(successor);
                }
                if outcome.was_attached {
                    tracing::info!(master = address, why = reason, "detached");
                    search = search.restart(Instant::now());
                    timeouts = AnswerTimeouts::after_attachment(outcome.reattach_spread);
                    masters.note_lost_leader(target);
                    reattach_spread = outcome.reattach_spread;
                    if has_hint {
                        // No pause here: the master that sent the hint has already delayed it to spread the reconnects.
                        backoff.reset();
                        round = masters.targets_for_round();
                        // `next` already holds the new leader, so it is tried before the refilled round.
                        continue;
                    }
                    tokio::time::sleep(jitter(reattach_spread)).await;
                    backoff.reset();
                    break 'round;
                }
                // The attempt ended before the agent was attached.
                let is_follower = outcome.is_follower;
                search.record_failure(
                    &address,
                    AttachFailure {
                        reason,
                        is_follower,
                    },
                );
                if let Some(delay) = outcome.retry_after {
                    // The leader is overloaded, and has asked the agent to call again later.
                    timeouts.note_deferred(&address, timeout);
                    // Failures are otherwise logged at the end of the round, which the leader may postpone for long.
                    search.log_failures(Instant::now());
                    tokio::time::sleep(delay / 2 + jitter(delay / 2)).await;
                    let is_driver_running = !events.is_closed();
                    next = is_driver_running.then_some(target);
                } else if outcome.timed_out {
                    timeouts.note_unanswered(&address, timeout);
                } else if !has_hint && n_redirects < REDIRECTS_MAX {
                    next = outcome
                        .redirect
                        .map(|redirect| Target::new(&redirect, outcome.is_own_cluster));
                    n_redirects += 1;
                }
            }
        }
        search.log_failures(Instant::now());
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
