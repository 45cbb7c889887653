//! The follower's side of the append stream: receives entries and heartbeats, and responds in order.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures::StreamExt as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use regency_rpc::Arrivals;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_tls::Transport;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::service::{RaftService, ResponseStream, malformed, no_room, stopped};
use crate::convert;
use crate::state::Raft;
use crate::types::TypeConfig;

/// Appends of one stream that are decoded ahead.
const APPENDS_AHEAD: usize = 16;
/// Least time between two receipts; far below the shortest timeout of an append.
const RECEIPT_INTERVAL: Duration = Duration::from_millis(100);

impl RaftService {
    /// Handles the leader's requests on one stream, and responds in the same order.
    pub(super) fn receive_appends(
        &self,
        from: Transport,
        arrivals: Arrivals,
        mut incoming: Streaming<proto::AppendRequest>,
    ) -> Result<tonic::Response<ResponseStream<proto::AppendResponse>>, Status> {
        self.raft()?;
        let service = self.clone();
        // The head of the answer must not wait for the first request, which may be large.
        let answers = async_stream(move |answers| async move {
            let Some(mut message) = incoming.message().await? else {
                return Ok(());
            };
            let service = &service;
            let raft = service.admit(&from, message.envelope.as_ref()).await?;
            let (requests, decoded) = mpsc::channel(APPENDS_AHEAD);
            let receipts = message.accepts_receipts.then_some(&answers);
            let decode = async move {
                let mut last_receipt = Instant::now();
                loop {
                    let request = service.take(raft, message)?;
                    let vote = request.vote;
                    if requests.send(request).await.is_err() {
                        return Ok(());
                    }
                    let on_progress = || {
                        service.note_bytes_from(raft, vote);
                        if let Some(answers) = receipts
                            && last_receipt.elapsed() >= RECEIPT_INTERVAL
                        {
                            last_receipt = Instant::now();
                            // If the queue is full, its responses show the progress.
                            let _ = answers.try_send(Ok(service.receipt()));
                        }
                    };
                    match arrivals.observe(incoming.message(), on_progress).await? {
                        Some(next) => message = next,
                        None => return Ok::<(), Status>(()),
                    }
                }
            };
            let answer = async {
                let mut results = pin!(raft.stream_append(ReceiverStream::new(decoded)));
                while let Some(result) = results.next().await {
                    if !service.answer(&answers, &result.map_err(stopped)?).await {
                        break;
                    }
                }
                Ok::<(), Status>(())
            };
            tokio::pin!(decode, answer);
            let mut decoding = true;
            loop {
                tokio::select! {
                    // The leader ended its side or broke off: what it sent is still answered.
                    decoded = &mut decode, if decoding => {
                        decoding = false;
                        decoded?;
                    }
                    answered = &mut answer => return answered,
                }
            }
        });
        Ok(tonic::Response::new(answers))
    }

    /// Records what a message reports, and rejects entries for which there is no disk space.
    fn take(
        &self,
        raft: &Raft,
        message: proto::AppendRequest,
    ) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
        // Heartbeats need no disk space. Entries are rejected here, before the core takes them: there they would block
        // votes.
        let full = self.space.is_full();
        if follows(raft, &message) {
            self.timing.note_leader_level(message.timing_level);
            if let Some(committed) = &message.committed {
                self.contact.committed(committed.index, self.gate.applied());
            }
            if full {
                // The answer may have to wait for what was taken before.
                self.contact.note_contact();
            }
        }
        if full && !message.entries.is_empty() {
            let entries = message.entries.iter();
            let bytes = entries.map(prost::Message::encoded_len).sum::<usize>();
            if !self.space.accepts_entries(bytes as u64) {
                return Err(no_room());
            }
        }
        convert::append_from_proto(message).map_err(|e| malformed(&e))
    }

    /// Tells the leader that a request is still arriving, so that a slow link does not time out.
    fn receipt(&self) -> proto::AppendResponse {
        proto::AppendResponse {
            timing_level: self.timing.level(),
            result: Some(proto::append_response::Result::Receipt(proto::Blank {})),
        }
    }

    /// Sends a response; returns `false` if the receiver is gone.
    async fn answer(
        &self,
        answers: &mpsc::Sender<Result<proto::AppendResponse, Status>>,
        result: &AppendResult<TypeConfig>,
    ) -> bool {
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            self.contact.note_contact();
        }
        let answer = convert::appended_to_proto(result, self.timing.level());
        answers.send(Ok(answer)).await.is_ok()
    }
}

/// Whether a message comes from the leader that this master follows.
fn follows(raft: &Raft, message: &proto::AppendRequest) -> bool {
    let server = raft.server_metrics();
    let vote = server.borrow_watched().vote;
    vote.committed && message.vote.as_ref().map(convert::vote_from_proto) == Some(vote)
}

/// A stream of what `work` sends. An error it returns is the last item. `work` runs only while the
/// stream is polled and ends when the stream is dropped.
fn async_stream<T, W, F>(work: W) -> ResponseStream<T>
where
    T: Send + 'static,
    W: FnOnce(mpsc::Sender<Result<T, Status>>) -> F,
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    let (answers, receive) = mpsc::channel(APPENDS_AHEAD);
    let work = work(answers);
    let end = async move {
        match work.await {
            Ok(()) => None,
            Err(status) => Some(Err(status)),
        }
    };
    let end = futures::stream::once(end).filter_map(std::future::ready);
    // The end comes last: its sender is dropped with it, after everything was received.
    let items = ReceiverStream::new(receive);
    Box::pin(futures::stream::select(items, end))
}
