//! The follower's side of the append stream: receives entries and heartbeats, and responds in order.
//!
//! Two futures serve a stream concurrently: `decode` checks each request and queues it for the Raft core, and `respond`
//! sends the core's results back. While a large request is still arriving, or is being stored in parts, the follower
//! also sends *receipts*: responses without a result, which keep the leader from timing out or giving way.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use regency_rpc::Arrivals;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_tls::Transport;
use tokio::sync::mpsc;
use tokio::time::MissedTickBehavior;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::service::{RaftService, ResponseStream, disk_full, malformed, stopped};
use crate::convert;
use crate::state::Raft;
use crate::types::TypeConfig;

/// Appends of one stream that are decoded ahead.
const APPENDS_AHEAD: usize = 16;
/// Least time between two receipts; far below the shortest timeout of an append.
const RECEIPT_INTERVAL: Duration = Duration::from_millis(100);

type ResponseSender = mpsc::Sender<Result<proto::AppendResponse, Status>>;

impl RaftService {
    /// Handles the leader's requests on one stream, and responds in the same order.
    pub(super) fn receive_appends(
        &self,
        transport: Transport,
        arrivals: Arrivals,
        incoming: Streaming<proto::AppendRequest>,
    ) -> Result<tonic::Response<ResponseStream<proto::AppendResponse>>, Status> {
        // Reject the stream if the core is not running yet.
        self.raft()?;
        let service = self.clone();
        // The response headers must not wait for the first request, which may be large.
        let responses = stream_fed_by(move |responses| async move {
            service
                .serve_appends(&transport, arrivals, incoming, &responses)
                .await
        });
        Ok(tonic::Response::new(responses))
    }

    /// Admits the sender by its first request, and serves it until responding ends or decoding fails.
    async fn serve_appends(
        &self,
        transport: &Transport,
        arrivals: Arrivals,
        mut incoming: Streaming<proto::AppendRequest>,
        responses: &ResponseSender,
    ) -> Result<(), Status> {
        let Some(message) = incoming.message().await? else {
            return Ok(());
        };
        let raft = self.admit(transport, message.envelope.as_ref()).await?;
        let (requests, queued_requests) = mpsc::channel(APPENDS_AHEAD);
        let decode = self.decode_requests(raft, message, incoming, arrivals, requests, responses);
        let respond = self.respond_in_order(raft, queued_requests, responses);
        tokio::pin!(decode, respond);
        let mut decoding = true;
        let mut disk_checks = tokio::time::interval(RECEIPT_INTERVAL);
        disk_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_mark = None;
        loop {
            tokio::select! {
                // After the leader has closed its side, the requests already received still get responses.
                outcome = &mut decode, if decoding => {
                    decoding = false;
                    outcome?;
                }
                outcome = &mut respond => return outcome,
                _ = disk_checks.tick() => {
                    let mark = self.vitals.disk_mark();
                    if last_mark.zip(mark).is_some_and(|(last, now)| last != now) {
                        self.send_receipt(responses);
                    }
                    last_mark = mark;
                }
            }
        }
    }

    /// Passes the queued requests to the Raft core, and sends its results.
    async fn respond_in_order(
        &self,
        raft: &Raft,
        queued_requests: mpsc::Receiver<AppendEntriesRequest<TypeConfig>>,
        responses: &ResponseSender,
    ) -> Result<(), Status> {
        let mut results = pin!(raft.stream_append(ReceiverStream::new(queued_requests)));
        while let Some(result) = results.next().await {
            let result = result.map_err(stopped)?;
            let is_sent = self.send_response(responses, &result).await;
            if !is_sent {
                break;
            }
        }
        Ok(())
    }

    /// Queues `message` and all that follow it on `incoming` in `requests`, until the leader or the Raft core ends the
    /// stream. Only receipts are sent to `responses`.
    async fn decode_requests(
        &self,
        raft: &Raft,
        mut message: proto::AppendRequest,
        mut incoming: Streaming<proto::AppendRequest>,
        arrivals: Arrivals,
        requests: mpsc::Sender<AppendEntriesRequest<TypeConfig>>,
        responses: &ResponseSender,
    ) -> Result<(), Status> {
        let mut last_receipt = Instant::now();
        loop {
            let request = self.accept_request(raft, message)?;
            let vote = request.vote;
            if requests.send(request).await.is_err() {
                return Ok(());
            }
            let on_bytes_arrived = || {
                self.note_bytes_from(raft, vote);
                // The leader takes a receipt for progress, which bytes that queue behind a stalled disk are not.
                let is_storing = self.vitals.disk_stall() <= self.timing.disk_stall_max();
                if is_storing && last_receipt.elapsed() >= RECEIPT_INTERVAL {
                    last_receipt = Instant::now();
                    self.send_receipt(responses);
                }
            };
            match arrivals
                .read_with_progress(incoming.message(), on_bytes_arrived)
                .await?
            {
                Some(next) => message = next,
                None => return Ok(()),
            }
        }
    }

    /// Decodes a request, and notes the leader's commit index and its timing level (how far its timeouts are
    /// stretched). Rejects entries for which there is no disk space.
    fn accept_request(
        &self,
        raft: &Raft,
        message: proto::AppendRequest,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
        let is_disk_full = self.disk_monitor.is_full();
        if let Some(term) = followed_term(raft, &message) {
            self.timing.note_leader_level(message.timing_level);
            self.contact
                .note_leader_phase(term, message.has_stepped_down);
            // A leader that has stepped down may have a successor that committed more.
            if let Some(committed) = &message.committed
                && !message.has_stepped_down
            {
                self.contact
                    .note_leader_commit(committed.index, self.gate.applied_index());
            }
            if is_disk_full {
                // Contact with the leader is normally noted with the response, which may now be stuck behind earlier
                // writes.
                self.contact.note_contact();
            }
        }
        // Heartbeats need no disk space. Entries are rejected before the Raft core takes them, because votes would wait
        // there behind their stalled write.
        if is_disk_full && !message.entries.is_empty() {
            let entries = message.entries.iter();
            let bytes = entries.map(prost::Message::encoded_len).sum::<usize>();
            if !self.disk_monitor.try_reserve_for_entries(bytes as u64) {
                return Err(disk_full());
            }
        }
        convert::append_from_proto(message).map_err(|e| malformed(&e))
    }

    /// Tells the leader that a request makes progress, on a slow link or a slow disk.
    fn send_receipt(&self, responses: &ResponseSender) {
        // A full queue needs no receipt: the queued responses reach the leader instead.
        let _ = responses.try_send(Ok(proto::AppendResponse {
            timing_level: self.timing.level(),
            result: Some(proto::append_response::Result::Receipt(proto::Blank {})),
        }));
    }

    /// Sends a response; returns `false` if the receiver is gone.
    async fn send_response(
        &self,
        responses: &ResponseSender,
        result: &AppendResult<TypeConfig>,
    ) -> bool {
        // A request that is rejected with a higher vote came from a deposed leader, and does not count as contact.
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            self.contact.note_contact();
        }
        let response = convert::append_response_to_proto(result, self.timing.level());
        responses.send(Ok(response)).await.is_ok()
    }
}

/// The term of a message, if it comes from the leader that this master follows.
fn followed_term(raft: &Raft, message: &proto::AppendRequest) -> Option<u64> {
    let server = raft.server_metrics();
    let vote = server.borrow_watched().vote;
    let follows =
        vote.committed && message.vote.as_ref().map(convert::vote_from_proto) == Some(vote);
    follows.then_some(vote.leader_id.term)
}

/// A stream of what `work` sends. An error that it returns becomes an item too, and may overtake queued ones. `work`
/// runs only while the stream is polled, and ends when the stream is dropped.
fn stream_fed_by<T, W, F>(work: W) -> ResponseStream<T>
where
    T: Send + 'static,
    W: FnOnce(mpsc::Sender<Result<T, Status>>) -> F,
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    let (responses, receive) = mpsc::channel(APPENDS_AHEAD);
    let work = work(responses);
    let end = async move {
        match work.await {
            Ok(()) => None,
            Err(status) => Some(Err(status)),
        }
    };
    let end = futures::stream::once(end).filter_map(std::future::ready);
    // Polling `end` drives `work`. When that returns, its sender is dropped, which ends `items` once it is drained.
    let items = ReceiverStream::new(receive);
    Box::pin(futures::stream::select(items, end))
}
