//! The sending side of the append stream to one follower: pipelined entries and heartbeats.
//!
//! The timeout counts silence, not whole messages: while a large request arrives, the follower sends receipts.
//!
//! Besides the contact gate, two things delay a request. One without entries is *held* briefly, because a following request makes it unnecessary.
//! A follower that is not needed for the majority is *paced*: a pause follows each request with few entries.

#![allow(
    clippy::result_large_err,
    reason = "the error is the library's, and moved no further than its caller"
)]

use std::time::{Duration, Instant};

use futures::Stream;
use futures::stream::StreamExt as _;
use openraft::errors::{NetworkError, RPCError};
use openraft::network::RPCTypes;
use openraft::raft::AppendEntriesRequest;
use prost::Message as _;
use regency_rpc::OPENING_BYTES_MAX;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_rpc::proto::regency::raft::v1::append_response::Result as ResponseKind;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::append_pacing::RoundTrip;
use super::client::{AppendOutcome, PeerNetwork, RpcError, rolled_back_error};
use super::contact_gate::GatePassage;
use super::peers::ChannelPurpose;
use crate::convert;
use crate::types::{TypeConfig, Vote};

/// Maximum number of unacknowledged appends to one follower.
const APPENDS_IN_FLIGHT_MAX: usize = 64;

impl PeerNetwork {
    /// Opens the append stream; `None` if there is nothing to send.
    pub(super) async fn open_appends<S>(
        &self,
        mut input: S,
    ) -> Result<Option<AppendPipeline<'_, S>>, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        let Some(first) = input.next().await else {
            return Ok(None);
        };
        let vote = first.vote;
        let mut gate = self.peers.contact_gate.passage(vote);
        gate.wait_until_open().await;
        let envelope = Some(self.envelope()?);
        let first = convert::append_to_proto(
            &first,
            envelope,
            self.timing.level(),
            gate.has_stepped_down(),
        );
        let mut client = self.client(self.purpose)?;
        // Two requests may exceed the in-flight limit: the empty one from `opener`, and a held one.
        let (outgoing, body) = mpsc::channel(APPENDS_IN_FLIGHT_MAX + 2);
        let opener = opener(&first);
        let awaits_opener_response = opener.is_some();
        // The new channel has capacity for both.
        if let Some(opener) = opener {
            let _ = outgoing.try_send(opener);
        }
        let _ = outgoing.try_send(first);
        // For a heartbeat, `input` has only one request. Dropping the sender now ends the stream together with that
        // request. openraft waits for the end of the responses, so ending it later would cost a second round trip.
        let (_, remaining_max) = input.size_hint();
        let has_more = remaining_max != Some(0);
        let outgoing = has_more.then_some(outgoing);
        // Once the pipeline is dropped, the requests that are still queued are not sent.
        let (in_use, abandoned) = oneshot::channel::<()>();
        let body = ReceiverStream::new(body).take_until(abandoned);
        let timeout = self.append_timeout();
        let call = tokio::time::timeout(timeout, client.append(body));
        let responses = match call.await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return Err(self.status_to_error(&status)),
            Err(_) => {
                self.note_timeout(self.purpose);
                return Err(self.timeout_error(RPCTypes::AppendEntries, timeout));
            }
        };
        Ok(Some(AppendPipeline {
            network: self,
            vote,
            gate,
            input: has_more.then_some(input),
            outgoing,
            responses,
            held_request: None,
            paced_until: None,
            round_trip: RoundTrip::default(),
            round_trip_started_at: None,
            in_flight: 1,
            awaits_opener_response,
            _in_use: in_use,
            last_progress: Instant::now(),
        }))
    }
}

/// Returns a request without entries to send ahead of a large first one. A follower sends receipts, and counts bytes as
/// contact, only once a complete message has named the sender.
fn opener(first: &proto::AppendRequest) -> Option<proto::AppendRequest> {
    (first.encoded_len() > OPENING_BYTES_MAX).then(|| proto::AppendRequest {
        entries: Vec::new(),
        committed: None,
        ..first.clone()
    })
}

struct HeldRequest {
    request: AppendEntriesRequest<TypeConfig>,
    until: tokio::time::Instant,
}

/// A stream of appends in progress.
pub(super) struct AppendPipeline<'s, S> {
    network: &'s PeerNetwork,
    /// The vote of the leader that sends the requests.
    vote: Vote,
    gate: GatePassage,
    /// The requests from openraft; `None` after the last one.
    input: Option<S>,
    /// `None` once everything was sent.
    outgoing: Option<mpsc::Sender<proto::AppendRequest>>,
    responses: Streaming<proto::AppendResponse>,
    /// The newest request without entries, held for [`RoundTrip::commit_linger`] unless another request supersedes it.
    /// openraft does not need a response to each request: a later response covers all earlier ones.
    held_request: Option<HeldRequest>,
    /// Earliest time for the next request, if the follower is paced (`append_pacing.rs`).
    paced_until: Option<tokio::time::Instant>,
    round_trip: RoundTrip,
    /// Send time of the request whose round trip is being measured. Only a request sent into an empty pipeline is
    /// measured.
    round_trip_started_at: Option<tokio::time::Instant>,
    /// The number of requests that were sent and have no response yet.
    in_flight: usize,
    /// Whether the response to an [`opener`] is still to come.
    awaits_opener_response: bool,
    /// Dropping it discards the queued requests, which would compete with their own retry.
    _in_use: oneshot::Sender<()>,
    /// Time of the last response, or of the last request sent into an empty pipeline.
    last_progress: Instant,
}

impl<S> AppendPipeline<'_, S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    /// Returns the next response, sending pending requests while it waits.
    pub(super) async fn next(&mut self) -> Option<AppendOutcome> {
        loop {
            let paced_until = self.paced_until;
            let is_gate_open = self.gate.is_open();
            let may_send = is_gate_open
                && self.input.is_some()
                && self.in_flight < APPENDS_IN_FLIGHT_MAX
                && paced_until.is_none();
            let held_until = self.held_request.as_ref().map(|held| held.until);
            // The end of the stream is awaited like a response.
            let is_waiting = self.in_flight > 0 || self.outgoing.is_none();
            tokio::select! {
                request = next_request(&mut self.input), if may_send => self.handle_request(request),
                response = self.responses.message() => match response {
                    Ok(Some(response)) if self.is_interim(&response) => self.note_interim(&response),
                    response => return self.handle_response(response),
                },
                () = sleep_until(held_until), if is_gate_open && held_until.is_some() => self.send_held(),
                () = self.gate.changed() => {}
                () = sleep_until(paced_until), if paced_until.is_some() => self.paced_until = None,
                // Checks for a stall several times per timeout.
                () = tokio::time::sleep(self.network.append_timeout() / 6), if is_waiting => {
                    // The backoff doubles the basic timeout for each recent stall, up to a limit.
                    let timeout = self.network.append_backoff.timeout(self.network.append_timeout());
                    if self.last_progress.elapsed() > timeout {
                        return Some(Err(self.handle_stall(timeout)));
                    }
                }
            }
        }
    }

    /// Sends or holds openraft's next request, or ends the stream if there is none.
    fn handle_request(&mut self, request: Option<AppendEntriesRequest<TypeConfig>>) {
        match request {
            Some(request) if request.entries.is_empty() => {
                // Such a request only carries the commit index, which the next request with entries carries too.
                let until = match &self.held_request {
                    // The deadline stays, or a series of empty requests would never be sent.
                    Some(superseded) => superseded.until,
                    None => tokio::time::Instant::now() + self.round_trip.commit_linger(),
                };
                self.held_request = Some(HeldRequest { request, until });
            }
            Some(request) => {
                self.held_request = None;
                let follower = self.network.target.node.0;
                let wait = self
                    .network
                    .pacer
                    .delay_after(&request, follower, self.round_trip);
                self.paced_until = wait.map(|wait| tokio::time::Instant::now() + wait);
                self.send(&request);
            }
            None => {
                self.input = None;
                self.send_held();
                self.outgoing = None;
                if self.in_flight == 0 {
                    self.last_progress = Instant::now();
                }
            }
        }
    }

    /// Whether a response shows progress, but answers no request of openraft.
    fn is_interim(&self, response: &proto::AppendResponse) -> bool {
        match response.result {
            Some(ResponseKind::Receipt(_)) => true,
            Some(ResponseKind::Matched(_)) => self.awaits_opener_response,
            Some(ResponseKind::Conflict(_) | ResponseKind::HigherVote(_)) | None => false,
        }
    }

    fn note_interim(&mut self, response: &proto::AppendResponse) {
        self.last_progress = Instant::now();
        if matches!(response.result, Some(ResponseKind::Matched(_))) {
            self.awaits_opener_response = false;
        } else {
            self.note_step();
        }
    }

    fn note_step(&self) {
        let network = self.network;
        if network.purpose == ChannelPurpose::Entries {
            network.peers.progress.note_step(network.target.node);
        }
    }

    /// Records that the stream made no progress for `timeout`, and returns the error for openraft.
    fn handle_stall(&self, timeout: Duration) -> RpcError {
        let network = self.network;
        if network.purpose == ChannelPurpose::Entries {
            // The retry gets a longer timeout, and a new connection, so as not to wait behind the stalled bytes.
            network.append_backoff.note_stall();
            network.peers.drop_stalled_channel(
                &network.address,
                network.target.node,
                network.purpose,
            );
        } else {
            // The connection for heartbeats is replaced only after several timeouts in a row.
            network.note_timeout(network.purpose);
        }
        network.timeout_error(RPCTypes::AppendEntries, timeout)
    }

    fn send_held(&mut self) {
        if let Some(HeldRequest { request, .. }) = self.held_request.take() {
            self.send(&request);
        }
    }

    fn send(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        if self.in_flight == 0 {
            self.last_progress = Instant::now();
            self.round_trip_started_at =
                (!request.entries.is_empty()).then(tokio::time::Instant::now);
        }
        self.in_flight += 1;
        // Only the start of the stream has the envelope, which names sender, receiver and cluster.
        let level = self.network.timing.level();
        let message = convert::append_to_proto(request, None, level, self.gate.has_stepped_down());
        let sent = match &self.outgoing {
            Some(outgoing) => outgoing.try_send(message).is_ok(),
            None => false,
        };
        if !sent {
            // The transport closed the stream; the response stream has the error.
            self.input = None;
        }
    }

    /// Records what the member acknowledges. Fails if the member lacks entries that it acknowledged before. openraft
    /// assumes that to be impossible, and must not see such a response.
    fn check_acknowledged_index(&self, response: &proto::AppendResponse) -> Result<(), RpcError> {
        // A high-water mark is the highest log position that a member has acknowledged.
        let high_water_marks = &self.network.peers.high_water;
        let member = self.network.target;
        match &response.result {
            Some(ResponseKind::Matched(matched)) => {
                if let Some(at) = &matched.log_id {
                    high_water_marks.note_acknowledged(member, &self.vote, at.index);
                }
            }
            Some(ResponseKind::Conflict(at)) => {
                let is_rolled_back = high_water_marks.note_conflict(member, &self.vote, at.index);
                if is_rolled_back {
                    return Err(rolled_back_error());
                }
                self.note_step();
            }
            Some(ResponseKind::HigherVote(_) | ResponseKind::Receipt(_)) | None => {}
        }
        Ok(())
    }

    /// Accounts for a response and converts it for openraft. Returns `None` at the regular end of the stream.
    fn handle_response(
        &mut self,
        response: Result<Option<proto::AppendResponse>, Status>,
    ) -> Option<AppendOutcome> {
        let network = self.network;
        match response {
            Ok(Some(response)) => {
                if let Some(sent) = self.round_trip_started_at.take() {
                    self.round_trip.record(sent.elapsed());
                }
                self.in_flight = self.in_flight.saturating_sub(1);
                if self.in_flight == 0 {
                    network
                        .append_backoff
                        .note_caught_up(self.last_progress.elapsed(), network.append_timeout());
                }
                self.last_progress = Instant::now();
                network.note_response(network.purpose);
                // The level says how often the follower has doubled its timeouts after delays.
                network
                    .timing
                    .note_follower_level(network.target.node, response.timing_level);
                if let Err(error) = self.check_acknowledged_index(&response) {
                    return Some(Err(error));
                }
                Some(
                    convert::append_response_from_proto(&response)
                        .map_err(|error| RPCError::Network(NetworkError::new(&error))),
                )
            }
            Ok(None) if self.in_flight == 0 => None,
            Ok(None) => Some(Err(RPCError::Network(NetworkError::from_string(
                "the peer ended the stream before it answered everything",
            )))),
            Err(status) => Some(Err(network.status_to_error(&status))),
        }
    }
}

async fn sleep_until(deadline: Option<tokio::time::Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

async fn next_request<S: Stream + Unpin>(input: &mut Option<S>) -> Option<S::Item> {
    match input {
        Some(input) => input.next().await,
        None => None,
    }
}
