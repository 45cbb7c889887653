//! The sending side of a resumable snapshot transfer, for a member that is too far behind for the log.
//!
//! An attempt asks the receiver how many bytes it already has, and then streams a *head*, which describes the snapshot,
//! and the rest of the file in chunks.

#![allow(
    clippy::result_large_err,
    reason = "the error is the library's, and moved no further than its caller"
)]

use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use openraft::errors::{NetworkError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCTypes;
use openraft::raft::SnapshotResponse;
use regency_rpc::proto::regency::raft::v1 as proto;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Code;

use super::client::{PeerNetwork, RpcError, Snapshot};
use super::contact_gate::GatePassage;
use super::peers::ChannelPurpose;
use crate::convert;
use crate::metrics::{self, Direction, TransferEvent};
use crate::snapshot::{ProgressThrottle, SnapshotFile, SnapshotTransfer};
use crate::types::{TypeConfig, Vote};

/// Maximum time that a snapshot transfer may make no progress, installation included.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout of the request for the offset at which to resume.
const OFFSET_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the receiver is asked for its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Size of the pieces of a snapshot, and so of the smallest progress that the receiver can report.
const CHUNK_BYTES: usize = 128 * 1024;

type SendResult = Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>>;

impl PeerNetwork {
    /// Sends a snapshot, resuming where an earlier attempt ended. openraft retries after a failure.
    pub(super) async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed>,
    ) -> SendResult {
        let transfer = self.resume_or_begin_transfer(&snapshot);
        let mut has_started = false;
        let result = tokio::select! {
            result = self.attempt(vote, &snapshot, &transfer, &mut has_started) => result,
            closed = cancel => Err(StreamingError::Closed(closed)),
        };
        match &result {
            Ok(_) => {
                let bytes = snapshot.snapshot.bytes();
                tracing::info!(peer = %self.target.node, bytes, "sent snapshot");
                metrics::snapshot_transfer(Direction::Send, TransferEvent::Finished);
            }
            Err(error) => {
                // An unreachable member is retried repeatedly; that does not count as a transfer yet.
                if has_started {
                    tracing::warn!(peer = %self.target.node, %error, "snapshot transfer interrupted");
                    metrics::snapshot_transfer(Direction::Send, TransferEvent::Failed);
                }
                transfer.mark_interrupted();
                self.transfer = Some(transfer);
            }
        }
        result
    }

    /// The interrupted transfer if it is of the same file, or else a new one. A transfer keeps its snapshot available
    /// between attempts, until it is dropped.
    fn resume_or_begin_transfer(&mut self, snapshot: &Snapshot) -> SnapshotTransfer {
        if let Some(interrupted) = self.transfer.take() {
            if interrupted.is_for_file(&snapshot.snapshot) {
                return interrupted;
            }
            tracing::warn!(
                peer = %self.target.node,
                "snapshot being sent is outdated; sending a newer one"
            );
        }
        let held = (snapshot.meta.clone(), snapshot.snapshot.clone());
        self.outgoing.begin_transfer(self.target.node, held)
    }

    /// Makes one attempt; sets `has_started` once the receiver is reachable and data is sent.
    async fn attempt(
        &self,
        vote: Vote,
        snapshot: &Snapshot,
        transfer: &SnapshotTransfer,
        has_started: &mut bool,
    ) -> SendResult {
        let file = &snapshot.snapshot;
        let digest = self.digest(file, transfer).await?;
        let digest: bytes::Bytes = digest.to_be_bytes().to_vec().into();
        let last_log_id = snapshot.meta.last_log_id.as_ref();
        let last_log_id = last_log_id.map(convert::log_id_to_proto);
        let request = proto::SnapshotOffsetRequest {
            envelope: Some(self.envelope()?),
            last_log_id,
            file_bytes: file.bytes(),
            file_digest: digest.clone(),
        };
        let offset = self
            .request_stored_offset(request.clone(), ChannelPurpose::Snapshot)
            .await?
            .min(file.bytes());
        let head = proto::SnapshotHead {
            envelope: Some(self.envelope()?),
            vote: Some(convert::vote_to_proto(&vote)),
            last_log_id,
            last_membership: Some(convert::stored_membership_to_proto(
                &snapshot.meta.last_membership,
            )),
            file_bytes: file.bytes(),
            file_digest: digest,
            offset,
        };
        tracing::info!(
            peer = %self.target.node,
            bytes = file.bytes(),
            offset,
            "{}",
            if offset == 0 { "sending snapshot" } else { "resuming snapshot transfer" }
        );
        metrics::snapshot_transfer(Direction::Send, TransferEvent::begun(offset));
        *has_started = true;
        let gate = self.peers.contact_gate.passage(vote);
        self.stream_file(head, file, transfer, request, gate).await
    }

    /// Sends `head` and the file from `head.offset` on, and waits until the receiver has installed the snapshot.
    async fn stream_file(
        &self,
        head: proto::SnapshotHead,
        file: &SnapshotFile,
        transfer: &SnapshotTransfer,
        offset_request: proto::SnapshotOffsetRequest,
        mut gate: GatePassage,
    ) -> SendResult {
        gate.wait_until_open().await;
        let mut client = self.client(ChannelPurpose::Snapshot)?;
        let (outgoing, body) = mpsc::channel(2);
        // Three futures run together: `send` queues the chunks, `call` transmits them and awaits the response, and
        // `stall` ends an attempt without progress. `queued_offset` is how far `send` has come in the file.
        let queued_offset = AtomicU64::new(head.offset);
        let stall = self.wait_for_stall(offset_request, head.offset, &queued_offset);
        let send = queue_messages(
            outgoing,
            head,
            file,
            transfer,
            self.target.node,
            &queued_offset,
            gate,
        );
        let call = client.install_snapshot(ReceiverStream::new(body));
        tokio::pin!(call, send, stall);
        let mut sending = true;
        loop {
            tokio::select! {
                result = &mut send, if sending => {
                    sending = false;
                    if let Err(error) = result {
                        return Err(StreamingError::Network(NetworkError::new(&error)));
                    }
                }
                response = &mut call => {
                    let response = response.map_err(|status| {
                        if status.code() == Code::DataLoss {
                            // The local file may be damaged, so verify it again before the next attempt.
                            file.forget_digest();
                        }
                        self.status_to_error(&status)
                    })?;
                    let response = response.into_inner();
                    let vote = response.vote.as_ref().map(convert::vote_from_proto);
                    return vote.map(SnapshotResponse::new).ok_or_else(|| {
                        StreamingError::Network(NetworkError::from_string("the answer has no vote"))
                    });
                }
                () = &mut stall => {
                    self.peers.drop_stalled_channel(&self.address, self.target.node, ChannelPurpose::Snapshot);
                    return Err(self.timeout_error(RPCTypes::InstallSnapshot, STALL_TIMEOUT).into());
                }
            }
        }
    }

    /// Returns when neither `queued_offset` nor the receiver's stored offset has advanced for [`STALL_TIMEOUT`]. Both
    /// count: a slow link may need longer than that for the megabytes buffered between them.
    async fn wait_for_stall(
        &self,
        request: proto::SnapshotOffsetRequest,
        start_offset: u64,
        queued_offset: &AtomicU64,
    ) {
        let mut stored_offset = start_offset;
        let mut last_offsets = (start_offset, stored_offset);
        let mut last_progress = Instant::now();
        while last_progress.elapsed() < STALL_TIMEOUT {
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            // The snapshot channel is busy with chunks, so this uses the control channel. A failure is no progress.
            if let Ok(offset) = self
                .request_stored_offset(request.clone(), ChannelPurpose::Control)
                .await
                && offset > stored_offset
            {
                stored_offset = offset;
                self.peers.progress.note_step(self.target.node);
            }
            let current = (queued_offset.load(Relaxed), stored_offset);
            if current != last_offsets {
                last_offsets = current;
                last_progress = Instant::now();
            }
        }
    }

    /// Returns the file's digest. A damaged file is not sent: the receiver would only reject it repeatedly.
    async fn digest(
        &self,
        file: &SnapshotFile,
        transfer: &SnapshotTransfer,
    ) -> Result<u128, RpcError> {
        let read = {
            let file = file.clone();
            regency_runtime::spawn_blocking(move || file.digest()).await
        };
        match read {
            Ok(Ok(digest)) => Ok(digest),
            Ok(Err(error)) => {
                if transfer.is_first_error() {
                    tracing::error!(
                        peer = %self.target.node,
                        %error,
                        "cannot send snapshot; retrying with the next one"
                    );
                }
                Err(Unreachable::from_string(error.to_string()).into())
            }
            Err(error) => Err(Unreachable::new(&error).into()),
        }
    }

    /// Asks the receiver for the offset at which to resume.
    async fn request_stored_offset(
        &self,
        request: proto::SnapshotOffsetRequest,
        purpose: ChannelPurpose,
    ) -> Result<u64, RpcError> {
        let mut client = self.client(purpose)?;
        match tokio::time::timeout(OFFSET_TIMEOUT, client.snapshot_offset(request)).await {
            Ok(Ok(response)) => {
                self.note_response(purpose);
                Ok(response.into_inner().offset)
            }
            Ok(Err(status)) => Err(self.status_to_error(&status)),
            Err(_) => {
                self.note_timeout(purpose);
                Err(self.timeout_error(RPCTypes::InstallSnapshot, OFFSET_TIMEOUT))
            }
        }
    }
}

/// Streams the head and the file's chunks, as fast as the receiver accepts them.
async fn queue_messages(
    outgoing: mpsc::Sender<proto::SnapshotMessage>,
    head: proto::SnapshotHead,
    file: &SnapshotFile,
    transfer: &SnapshotTransfer,
    peer: regency_types::NodeId,
    queued_offset: &AtomicU64,
    mut gate: GatePassage,
) -> std::io::Result<()> {
    use proto::snapshot_message::Message;
    let try_queue = |message: Message| {
        let message = proto::SnapshotMessage {
            message: Some(message),
        };
        // If the receiver ended the call, its response has the reason.
        outgoing.send(message).map(|result| result.is_ok())
    };
    let mut offset = head.offset;
    let mut throttle = ProgressThrottle::starting_at(transfer.advance_to(offset));
    if !try_queue(Message::Head(head)).await {
        return Ok(());
    }
    while offset < file.bytes() {
        let data = {
            let file = file.clone();
            regency_runtime::spawn_blocking(move || file.read_at(offset, CHUNK_BYTES)).await??
        };
        let bytes = data.len() as u64;
        let chunk = proto::SnapshotChunk {
            crc32: crc32fast::hash(&data),
            data,
        };
        gate.wait_until_open().await;
        if !try_queue(Message::Chunk(chunk)).await {
            return Ok(());
        }
        offset += bytes;
        queued_offset.store(offset, Relaxed);
        metrics::snapshot_sent(bytes);
        if let Some(percent) = throttle.percent_to_log(transfer.advance_to(offset)) {
            tracing::info!(%peer, percent, "sending snapshot");
        }
    }
    Ok(())
}
