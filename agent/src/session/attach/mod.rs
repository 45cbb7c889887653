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

use attempt::{AttemptContext, AttemptOutcome, run_attempt};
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
    masters: MasterList,
    dial: impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    dial_watch: impl Fn(&str, Option<SocketAddr>) -> Result<AgentChannel, AddressError>,
    backoff_max: Duration,
    is_new_agent: bool,
    events: mpsc::Sender<StreamEvent>,
    mut leave_requests: mpsc::Receiver<LeaveRequest>,
) {
    let mut rounds = Rounds::new(masters, backoff_max, is_new_agent);
    let mut stream = StreamNo(0);
    while !events.is_closed() {
        rounds.begin_round();
        if rounds.rest_of_round.is_empty() {
            return;
        }
        while let Some(target) = rounds.next_target().await {
            let address = target.to_string();
            stream = StreamNo(stream.0 + 1);
            let answer_timeout = rounds.timeouts.take_for_attempt(&address);
            let (leader_watches, watch_scopes) = watch::channel(None);
            // This future owns the watches. It outlives the random pause in `after_detachment`, so that the agents of a
            // killed leader do not all close their watches together.
            let mut next_hint = Box::pin(leader_watch::next_hint(
                &dial_watch,
                watch_scopes,
                rounds.last_hint.clone(),
            ));
            let context = AttemptContext {
                address: &address,
                target: &target,
                leader_watches: &leader_watches,
                reattach_spread: rounds.reattach_spread,
                known_masters: &mut rounds.masters,
                stream,
                events: &events,
                answer_timeout,
            };
            let channel = dial(&target.address, target.socket);
            let attempt = run_attempt(
                context,
                channel,
                &mut leave_requests,
                &mut rounds.search,
                &mut next_hint,
            );
            let outcome = attempt.await;
            if let Some(hint) = &outcome.new_leader_hint {
                rounds.follow_hint(hint);
            }
            if outcome.was_attached {
                rounds.after_detachment(target, outcome).await;
            } else {
                rounds
                    .after_failure(target, outcome, answer_timeout, &events)
                    .await;
            }
        }
        rounds.search.log_failures(Instant::now());
        rounds.backoff.wait().await;
    }
}

/// The choice of the master to try next, and of the pause before it.
struct Rounds {
    masters: MasterList,
    rest_of_round: VecDeque<Target>,
    /// The master to try before the round goes on.
    priority_target: Option<Target>,
    /// The length of the current series of redirects.
    n_redirects: usize,
    /// The pause between two rounds.
    backoff: Backoff,
    search: LeaderSearch,
    timeouts: AnswerTimeouts,
    /// The last hint that ended a stream.
    last_hint: Option<LeaderHint>,
    /// The spread that the leader of the last attachment announced.
    reattach_spread: Duration,
}

impl Rounds {
    fn new(masters: MasterList, backoff_max: Duration, is_new_agent: bool) -> Self {
        Self {
            masters,
            rest_of_round: VecDeque::new(),
            priority_target: None,
            n_redirects: 0,
            backoff: Backoff::new(BACKOFF_FIRST, backoff_max),
            search: LeaderSearch::begin(Instant::now()),
            timeouts: AnswerTimeouts::at_start(is_new_agent),
            last_hint: None,
            reattach_spread: Duration::ZERO,
        }
    }

    fn begin_round(&mut self) {
        self.rest_of_round = self.masters.targets_for_round();
    }

    /// Returns `None` at the end of the round.
    async fn next_target(&mut self) -> Option<Target> {
        if let Some(target) = self.priority_target.take() {
            return Some(target);
        }
        self.n_redirects = 0;
        loop {
            let target = self.rest_of_round.pop_front()?;
            if !target.needs_lookup() {
                return Some(target);
            }
            self.resolve_host_name(&target).await;
        }
    }

    /// Puts the addresses of a host name at the front of the round, or records why the lookup failed.
    async fn resolve_host_name(&mut self, target: &Target) {
        match target.lookup().await {
            Ok(sockets) => self
                .masters
                .expand_host_name(target, &sockets, &mut self.rest_of_round),
            Err(error) => {
                let failure = AttachFailure {
                    reason: format!("cannot resolve the name: {error}"),
                    is_follower: false,
                };
                self.search.record_failure(&target.address, failure);
            }
        }
    }

    /// Makes the hinted leader the next target, as the first redirect of a new series.
    fn follow_hint(&mut self, hint: &LeaderHint) {
        self.priority_target = Some(hint.target.clone());
        self.n_redirects = 1;
        self.last_hint = Some(hint.clone());
    }

    /// Starts over after the stream to `leader` has ended.
    async fn after_detachment(&mut self, leader: Target, outcome: AttemptOutcome) {
        let address = leader.to_string();
        tracing::info!(master = address, why = outcome.end_reason(), "detached");
        let now = Instant::now();
        let ended_search = std::mem::replace(&mut self.search, LeaderSearch::begin(now));
        self.search = ended_search.restart(now);
        self.timeouts = AnswerTimeouts::after_attachment(outcome.reattach_spread);
        self.masters.note_lost_leader(leader);
        self.reattach_spread = outcome.reattach_spread;
        if outcome.new_leader_hint.is_some() {
            // No pause here: the master that sent the hint has already delayed it to spread the reconnects.
            self.backoff.reset();
            self.begin_round();
        } else {
            tokio::time::sleep(jitter(self.reattach_spread)).await;
            self.backoff.reset();
            self.rest_of_round.clear();
        }
    }

    /// Handles an attempt that ended before the agent was attached.
    async fn after_failure(
        &mut self,
        target: Target,
        outcome: AttemptOutcome,
        answer_timeout: Duration,
        events: &mpsc::Sender<StreamEvent>,
    ) {
        let address = target.to_string();
        let failure = AttachFailure {
            reason: outcome.end_reason().to_owned(),
            is_follower: outcome.is_follower,
        };
        self.search.record_failure(&address, failure);
        if let Some(delay) = outcome.retry_after {
            // The leader is overloaded, and has asked the agent to call again later.
            self.timeouts.note_deferred(&address, answer_timeout);
            // Failures are otherwise logged at the end of the round, which the leader may postpone for long.
            self.search.log_failures(Instant::now());
            tokio::time::sleep(delay / 2 + jitter(delay / 2)).await;
            let is_driver_running = !events.is_closed();
            self.priority_target = is_driver_running.then_some(target);
        } else if outcome.timed_out {
            self.timeouts.note_unanswered(&address, answer_timeout);
        } else if outcome.new_leader_hint.is_none() && self.n_redirects < REDIRECTS_MAX {
            self.priority_target = outcome
                .redirect
                .map(|redirect| Target::new(&redirect, outcome.is_own_cluster));
            self.n_redirects += 1;
        }
    }
}
