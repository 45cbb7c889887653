//! RPC handlers that receive a snapshot from the leader and install it.
//!
//! The leader first asks for the offset at which to resume. It then streams a *head*, which describes the snapshot, and
//! the file in *chunks* from that offset on.

use openraft::async_runtime::watch::WatchReceiver as _;
use regency_rpc::Arrivals;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_rpc::proto::regency::raft::v1::snapshot_message::Message;
use regency_tls::Transport;
use tonic::{Response, Status, Streaming};

use super::service::{RaftService, disk_full, malformed, not_stored, stopped};
use crate::convert::{self, ConvertError};
use crate::snapshot::{ProgressThrottle, ReceiveError, SnapshotAnnouncement, SnapshotFile};
use crate::state::Raft;
use crate::types::{SnapshotMeta, Vote};

impl RaftService {
    /// The number of bytes of a snapshot that were already received.
    pub(super) async fn resume_offset(
        &self,
        transport: &Transport,
        request: proto::SnapshotOffsetRequest,
    ) -> Result<Response<proto::SnapshotOffsetResponse>, Status> {
        self.admit(transport, request.envelope.as_ref()).await?;
        let announcement = SnapshotAnnouncement {
            last: request.last_log_id.as_ref().map(convert::log_id_from_proto),
            bytes: request.file_bytes,
            digest: parse_digest(&request.file_digest)?,
        };
        let snapshots = self.snapshots.clone();
        let read_offset = move || Ok(snapshots.received_bytes(&announcement)?);
        let offset = run_blocking(read_offset).await?;
        Ok(Response::new(proto::SnapshotOffsetResponse { offset }))
    }

    /// Receives a snapshot and installs it. `arrivals` counts the bytes of the request as they are read.
    pub(super) async fn receive_snapshot(
        &self,
        transport: &Transport,
        arrivals: Arrivals,
        mut incoming: Streaming<proto::SnapshotMessage>,
    ) -> Result<Response<proto::SnapshotResponse>, Status> {
        let head = match incoming.message().await?.and_then(|first| first.message) {
            Some(Message::Head(head)) => head,
            Some(Message::Chunk(_)) | None => {
                return Err(malformed(&ConvertError::Missing("head")));
            }
        };
        let raft = self.admit(transport, head.envelope.as_ref()).await?;
        let vote = head
            .vote
            .as_ref()
            .map(convert::vote_from_proto)
            .ok_or_else(|| malformed(&ConvertError::Missing("vote")))?;
        let own_vote = raft.server_metrics().borrow_watched().vote;
        if own_vote > vote {
            // The sender is a deposed leader, and must not supersede the current leader's transfer.
            return Ok(response_with_vote(&own_vote));
        }
        let meta = parse_meta(&head)?;
        let announcement = SnapshotAnnouncement {
            last: meta.last_log_id,
            bytes: head.file_bytes,
            digest: parse_digest(&head.file_digest)?,
        };
        if self.disk_monitor.is_full() {
            return Err(disk_full());
        }

        // Even a part of a chunk counts as contact with the leader, so that a slow link causes no election.
        let on_progress = || self.note_bytes_from(raft, vote);
        let snapshot = self
            .store_chunks(
                announcement,
                head.offset,
                &arrivals,
                &mut incoming,
                on_progress,
            )
            .await?;
        tracing::info!(bytes = snapshot.bytes(), "received snapshot");
        self.install_received(raft, vote, meta, snapshot).await
    }

    /// Writes the file from `offset` on, until the stream ends.
    async fn store_chunks(
        &self,
        announcement: SnapshotAnnouncement,
        offset: u64,
        arrivals: &Arrivals,
        incoming: &mut Streaming<proto::SnapshotMessage>,
        on_progress: impl Fn() + Copy,
    ) -> Result<SnapshotFile, Status> {
        if regency_runtime::simulated() {
            crate::simulation::wait_for_disk(self.disk_monitor.dir()).await;
        }
        let bytes = announcement.bytes;
        let snapshots = self.snapshots.clone();
        let mut transfer = run_blocking(move || snapshots.receive(announcement, offset)).await?;
        let mut throttle = ProgressThrottle::starting_at(transfer.progress());
        tracing::info!(bytes, offset, "receiving snapshot");
        while let Some(message) = arrivals
            .read_with_progress(incoming.message(), on_progress)
            .await?
        {
            let Some(Message::Chunk(chunk)) = message.message else {
                return Err(malformed(&ConvertError::Missing("chunk")));
            };
            if crc32fast::hash(&chunk.data) != chunk.crc32 {
                return Err(Status::data_loss("a piece of the snapshot is damaged"));
            }
            transfer = run_blocking(move || {
                transfer.write(&chunk.data)?;
                Ok(transfer)
            })
            .await?;
            self.contact.note_contact();
            if let Some(percent) = throttle.percent_to_log(transfer.progress()) {
                tracing::info!(percent, "receiving snapshot");
            }
        }
        run_blocking(move || transfer.finish()).await
    }

    async fn install_received(
        &self,
        raft: &Raft,
        vote: Vote,
        meta: SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> Result<Response<proto::SnapshotResponse>, Status> {
        let response = raft
            .install_full_snapshot(
                vote,
                openraft::Snapshot {
                    meta,
                    snapshot: snapshot.clone(),
                },
            )
            .await
            .map_err(stopped)?;
        // An installed snapshot was renamed; this removes one that openraft ignored as outdated.
        let snapshots = self.snapshots.clone();
        let discard = move || {
            snapshots.discard(&snapshot);
            Ok(())
        };
        run_blocking(discard).await?;
        Ok(response_with_vote(&response.vote))
    }
}

fn response_with_vote(vote: &Vote) -> Response<proto::SnapshotResponse> {
    Response::new(proto::SnapshotResponse {
        vote: Some(convert::vote_to_proto(vote)),
    })
}

fn parse_meta(head: &proto::SnapshotHead) -> Result<SnapshotMeta, Status> {
    let membership = head
        .last_membership
        .as_ref()
        .ok_or(ConvertError::Missing("last_membership"))
        .and_then(convert::stored_membership_from_proto)
        .map_err(|e| malformed(&e))?;
    Ok(SnapshotMeta {
        last_log_id: head.last_log_id.as_ref().map(convert::log_id_from_proto),
        last_membership: membership,
    })
}

/// Decodes the digest; `None` from versions that send none.
fn parse_digest(bytes: &[u8]) -> Result<Option<u128>, Status> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let bytes: [u8; 16] = bytes.try_into().map_err(|_| {
        Status::invalid_argument(format!("'file_digest' has {} bytes, not 16", bytes.len()))
    })?;
    Ok(Some(u128::from_be_bytes(bytes)))
}

/// Runs disk work on a blocking thread, and converts its error to the status for the sender.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ReceiveError> + Send + 'static,
) -> Result<T, Status> {
    let result = regency_runtime::spawn_blocking(work).await;
    result
        .map_err(|error| Status::internal(error.to_string()))?
        .map_err(error_to_status)
}

/// Converts an error to the status for the sender. After invalid data or a full disk the sender must back off; after
/// other errors it may resume immediately.
fn error_to_status(error: ReceiveError) -> Status {
    let message = error.to_string();
    match error {
        ReceiveError::File(error) => not_stored(error.into()),
        ReceiveError::NoRoom { .. } => Status::resource_exhausted(message),
        ReceiveError::TooLong { .. } | ReceiveError::Damaged(_) => {
            tracing::warn!("{message}");
            Status::data_loss(message)
        }
        ReceiveError::Gap { .. } | ReceiveError::TakenOver | ReceiveError::TooShort { .. } => {
            Status::aborted(message)
        }
    }
}
