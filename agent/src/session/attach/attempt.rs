//! One attempt to attach: a stream to one master, from the agent's first message until either side ends it.
//!
//! The attempt begins with a handshake: the agent sends its `Attach` request, and the master confirms or refuses it.
//! Each message of the master is then passed as an event to the *driver*, the agent's event loop, which may request to
//! leave the stream. The outcome of the attempt tells the caller which master to try next, and when.
//!
//! The attempt also directs the *leader watches*. These are idle streams to the other masters, on which a master sends
//! a *hint* when it knows of a new leader. A hint ends the attempt.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use bytes::Bytes;
use regency_agent_core::StreamNo;
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::proto::regency::agent::v1::agent_attachment_client::AgentAttachmentClient;
use regency_rpc::proto::regency::agent::v1::master_message::Message;
use regency_rpc::proto::regency::agent::v1::refused::Reason;
use regency_rpc::{AddressError, AgentChannel, Arrivals};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use super::leader_watch::{LeaderHint, WatchScope};
use super::masters::{MasterList, Target};
use super::outbound::OUTBOUND_MAX;
use super::search::{self, LeaderSearch};
use super::timeouts::REGISTRATION_TIMEOUT;
use super::transfer::TransferMonitor;
use super::{LeaveRequest, StreamEvent};

/// The longest wait that a master can ask for.
const DELAY_MAX: Duration = Duration::from_secs(30);

/// The outcome of one attempt to attach.
#[derive(Default)]
pub(super) struct AttemptOutcome {
    /// Whether the master confirmed the attachment.
    pub(super) was_attached: bool,
    /// Whether the master replied that it is not the leader.
    pub(super) is_follower: bool,
    /// Whether the master belongs to the same cluster as the agent.
    pub(super) is_own_cluster: bool,
    /// Whether the master failed to answer in time.
    pub(super) timed_out: bool,
    /// The retry delay that the leader requested, if any.
    pub(super) retry_after: Option<Duration>,
    /// The period over which the leader wants its agents to spread their reconnects.
    pub(super) reattach_spread: Duration,
    reason: Option<String>,
    /// The address to try next, which the called master named in its refusal.
    pub(super) redirect: Option<String>,
    /// The hint of another master that ended the attempt.
    pub(super) new_leader_hint: Option<LeaderHint>,
}

impl AttemptOutcome {
    /// Why the attempt ended, for the log.
    pub(super) fn end_reason(&self) -> &str {
        self.reason.as_deref().unwrap_or("the stream ended")
    }

    fn note_leave_request(&mut self, leave: Option<LeaveRequest>) {
        if let Some(LeaveRequest {
            why,
            hint: redirect,
            ..
        }) = leave
        {
            self.reason = Some(why);
            self.redirect = redirect;
        }
    }

    /// Records what a message of the master says about where and when to reconnect.
    fn note_message(&mut self, message: &Message) {
        let delay = |ms| Duration::from_millis(ms).min(DELAY_MAX);
        match message {
            Message::Refused(refused) => {
                self.is_follower = refused.reason() == Reason::NotLeader;
                self.reason = Some(refused.message.clone());
                // The driver's `LeaveRequest` repeats this address, but may come too late.
                self.redirect =
                    Some(refused.leader_address.clone()).filter(|address| !address.is_empty());
                self.retry_after = Some(delay(refused.retry_after_ms)).filter(|d| !d.is_zero());
            }
            Message::Attached(attached) => {
                self.reattach_spread = delay(attached.reattach_spread_ms)
            }
            Message::PingSchedule(schedule) => {
                self.reattach_spread = delay(schedule.reattach_spread_ms)
            }
            _ => {}
        }
    }
}

/// The master that one attempt calls, and the state that the attempt updates.
pub(super) struct AttemptContext<'a> {
    pub(super) address: &'a str,
    pub(super) target: &'a Target,
    /// Tells the leader watches which masters to watch during the attempt.
    pub(super) leader_watches: &'a watch::Sender<Option<WatchScope>>,
    /// The period over which agents spread their reconnects, from the last attachment.
    pub(super) reattach_spread: Duration,
    /// Learns the addresses in this master's pings.
    pub(super) known_masters: &'a mut MasterList,
    pub(super) stream: StreamNo,
    pub(super) events: &'a mpsc::Sender<StreamEvent>,
    pub(super) answer_timeout: Duration,
}

/// A call that the master has accepted and answered.
struct Handshake {
    inbound: tonic::Streaming<rpc::MasterMessage>,
    /// `None` if the master ended the stream without a message.
    first_message: Option<rpc::MasterMessage>,
    /// The id of the agent's cluster; empty if it has none yet.
    own_cluster: Bytes,
}

/// A step of the handshake has timed out.
#[derive(Debug, thiserror::Error)]
#[error("no answer within {0:?}")]
struct NoAnswer(Duration);

/// Runs one stream to its end, or until `next_hint` names another leader. Reports its opening and closing as events.
pub(super) async fn run_attempt(
    context: AttemptContext<'_>,
    channel: Result<AgentChannel, AddressError>,
    leave_requests: &mut mpsc::Receiver<LeaveRequest>,
    search: &mut LeaderSearch,
    next_hint: impl Future<Output = LeaderHint>,
) -> AttemptOutcome {
    let stream = context.stream;
    let events = context.events;
    let mut outcome = AttemptOutcome::default();
    let (outbound_sender, outbound) = mpsc::channel(OUTBOUND_MAX);
    // On this event the driver queues the agent's first message, before which a master answers nothing.
    if events
        .send(StreamEvent::Opened(stream, outbound_sender))
        .await
        .is_err()
    {
        return outcome;
    }
    let exchange = exchange_messages(
        context,
        channel,
        outbound,
        leave_requests,
        &mut outcome,
        search,
    );
    let result = tokio::select! {
        biased;
        result = exchange => result.map(|()| None),
        hint = next_hint => Ok(Some(hint)),
    };
    match result {
        Ok(None) => {}
        Ok(Some(hint)) => {
            outcome.reason = Some(format!(
                "another master names {} as the leader of term {}",
                hint.target, hint.term
            ));
            outcome.new_leader_hint = Some(hint);
        }
        Err(error) => outcome.reason = Some(error.to_string()),
    }
    // The driver is gone when this fails.
    let _ = events.send(StreamEvent::Closed(stream)).await;
    outcome
}

/// Sends the agent's first message and waits for the answer. Then passes the master's messages to the driver, until
/// either side ends the stream. Records what happened in `outcome`.
async fn exchange_messages(
    context: AttemptContext<'_>,
    channel: Result<AgentChannel, AddressError>,
    outbound: mpsc::Receiver<rpc::AgentMessage>,
    leave_requests: &mut mpsc::Receiver<LeaveRequest>,
    outcome: &mut AttemptOutcome,
    search: &mut LeaderSearch,
) -> anyhow::Result<()> {
    let channel = channel?;
    // Counts the data that arrives, so that progress is visible before a large message is complete.
    let arrivals = Arrivals::default();
    let mut client = AgentAttachmentClient::new(arrivals.count_responses(channel))
        .max_decoding_message_size(regency_rpc::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(regency_rpc::MESSAGE_BYTES_MAX);
    let handshake = tokio::select! {
        result = shake_hands(&context, &mut client, outbound) => {
            outcome.timed_out = result.as_ref().is_err_and(|error| error.is::<NoAnswer>());
            result?
        }
        leave = wait_for_leave(context.stream, leave_requests) => {
            outcome.note_leave_request(leave);
            return Ok(());
        }
    };
    if let Some(first) = &handshake.first_message {
        outcome.is_own_cluster =
            !handshake.own_cluster.is_empty() && first.cluster_id == handshake.own_cluster;
        // Only a leader checks `own_cluster_only`, and the follower of another cluster would name its own leader.
        if context.target.is_learnt && !outcome.is_own_cluster {
            bail!(
                "this master is not of the agent's cluster; to join its cluster, name it in --master"
            );
        }
    }
    forward_messages(
        context,
        handshake,
        &arrivals,
        leave_requests,
        outcome,
        search,
    )
    .await
}

/// Sends the `Attach` request that the driver queues. The master answers twice: it accepts the gRPC call, and then
/// confirms or refuses the attachment in its first message.
async fn shake_hands(
    context: &AttemptContext<'_>,
    client: &mut AgentAttachmentClient<AgentChannel>,
    mut outbound: mpsc::Receiver<rpc::AgentMessage>,
) -> anyhow::Result<Handshake> {
    let started_at = Instant::now();
    let call_deadline = started_at + context.answer_timeout;
    let mut request = timeout_at(call_deadline, outbound.recv())
        .await
        .map_err(|_| NoAnswer(context.answer_timeout))?
        .context("the agent left the stream")?;
    let mut own_cluster = Bytes::new();
    let mut decision_timeout = context.answer_timeout;
    if let Some(rpc::agent_message::Message::Attach(attach)) = &mut request.message {
        // An address that the agent learnt from masters may belong to another cluster by now.
        attach.own_cluster_only = context.target.is_learnt;
        own_cluster = attach.cluster_id.clone();
        let is_new_agent = attach.agent_id.is_empty();
        if is_new_agent {
            decision_timeout = REGISTRATION_TIMEOUT;
            attach.registration_timeout_ms = REGISTRATION_TIMEOUT.as_millis() as u64;
        } else {
            // New agents open no watches, since thousands of them would open three streams each.
            watch_for_current_leader(context, attach);
        }
    }

    let call = client.attach(tokio_stream::once(request).chain(ReceiverStream::new(outbound)));
    let answer = timeout_at(call_deadline, call)
        .await
        .map_err(|_| NoAnswer(context.answer_timeout))?
        .map_err(|status| anyhow!(search::describe_error(&status)))?;
    // This master is alive, so the watches stop. If it is slow to decide, it is a busy leader.
    context.leader_watches.send_replace(None);
    search::check_grpc(&answer)?;

    let mut inbound = answer.into_inner();
    let first_message = timeout_at(started_at + decision_timeout, inbound.message())
        .await
        .map_err(|_| NoAnswer(decision_timeout))?
        .map_err(|status| anyhow!(search::describe_error(&status)))?;
    Ok(Handshake {
        inbound,
        first_message,
        own_cluster,
    })
}

/// Passes each message to the driver, beginning with the master's decision, until either side ends the stream.
async fn forward_messages(
    context: AttemptContext<'_>,
    handshake: Handshake,
    arrivals: &Arrivals,
    leave_requests: &mut mpsc::Receiver<LeaveRequest>,
    outcome: &mut AttemptOutcome,
    search: &mut LeaderSearch,
) -> anyhow::Result<()> {
    let stream = context.stream;
    let events = context.events;
    let mut inbound = handshake.inbound;
    let mut transfer = TransferMonitor::default();
    let mut next_message = handshake.first_message;
    while let Some(envelope) = next_message {
        if let Some(Message::Ping(ping)) = &envelope.message {
            context.known_masters.learn_members(&ping.member_addresses);
        }
        let is_attached = matches!(envelope.message, Some(Message::Attached(_)));
        if let Some(message) = &envelope.message {
            outcome.note_message(message);
            transfer.note_message(message, Instant::now());
        }
        if changes_watches(&envelope) {
            watch_for_next_leader(&context, &envelope, outcome.reattach_spread);
        }
        if events
            .send(StreamEvent::Received(stream, envelope))
            .await
            .is_err()
        {
            return Ok(());
        }
        if is_attached && !outcome.was_attached {
            outcome.was_attached = true;
            search.log_attached(context.address);
        }
        // While a large message arrives, the driver must know that the master is not silent.
        let mut report_progress = || {
            if transfer.take_due_report(Instant::now()) {
                // If the queue is full, the event is not needed: the queued messages show that the master is alive.
                let _ = events.try_send(StreamEvent::Receiving(stream));
            }
        };
        report_progress();
        tokio::select! {
            // Once the agent leaves the stream, the master's pending messages no longer matter.
            biased;
            leave = wait_for_leave(stream, leave_requests) => {
                outcome.note_leave_request(leave);
                return Ok(());
            }
            next = arrivals.read_with_progress(inbound.message(), report_progress) => {
                next_message = next.map_err(|status| anyhow!(search::describe_error(&status)))?;
            }
        }
    }
    // A refusal ends the stream; the driver's answer to it replaces the refusal's reason and redirect.
    outcome.note_leave_request(wait_for_late_leave(stream, leave_requests).await);
    Ok(())
}

/// Lets the other masters name the leader, in case the called one stays silent.
fn watch_for_current_leader(context: &AttemptContext<'_>, attach: &rpc::Attach) {
    context.leader_watches.send_replace(Some(WatchScope {
        cluster: attach.cluster_id.clone(),
        term_min: attach.highest_term,
        targets: context.known_masters.other_masters(context.target),
        pending_master: Some(context.target.clone()),
        reattach_spread: context.reattach_spread,
    }));
}

/// Makes the leader watches wait for a leader of a later term than that of `leader_message`.
fn watch_for_next_leader(
    context: &AttemptContext<'_>,
    leader_message: &rpc::MasterMessage,
    reattach_spread: Duration,
) {
    let scope = Some(WatchScope {
        // A copy, which does not keep the buffer of the stream.
        cluster: Bytes::copy_from_slice(&leader_message.cluster_id),
        term_min: leader_message.term.saturating_add(1),
        targets: context.known_masters.other_masters(context.target),
        pending_master: None,
        reattach_spread,
    });
    if *context.leader_watches.borrow() != scope {
        context.leader_watches.send_replace(scope);
    }
}

/// Whether a message may change what the leader watches depend on: the term, the masters, or `reattach_spread`.
fn changes_watches(message: &rpc::MasterMessage) -> bool {
    match &message.message {
        Some(Message::Attached(_) | Message::PingSchedule(_)) => true,
        Some(Message::Ping(ping)) => !ping.member_addresses.is_empty(),
        _ => false,
    }
}

/// Waits until the driver requests to close `stream`.
async fn wait_for_leave(
    stream: StreamNo,
    leave_requests: &mut mpsc::Receiver<LeaveRequest>,
) -> Option<LeaveRequest> {
    loop {
        match leave_requests.recv().await {
            Some(leave) if leave.stream == stream => return Some(leave),
            // A request for a stream that has already ended.
            Some(_) => {}
            None => return None,
        }
    }
}

/// The driver answers a refusal with a [`LeaveRequest`]; it may still be under way when the stream ends.
async fn wait_for_late_leave(
    stream: StreamNo,
    leave_requests: &mut mpsc::Receiver<LeaveRequest>,
) -> Option<LeaveRequest> {
    const LATE_LEAVE_TIMEOUT: Duration = Duration::from_millis(100);
    tokio::time::timeout(LATE_LEAVE_TIMEOUT, wait_for_leave(stream, leave_requests))
        .await
        .ok()
        .flatten()
}
