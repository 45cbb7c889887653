//! The gRPC client for other masters: Regency's implementation of openraft's network traits.
//!
//! The kind of error controls openraft's retries: after "unreachable" it backs off, after anything else it retries
//! immediately. So "unreachable" is used for failures that an immediate retry would not fix: no connection could be
//! made, the peer rejects this master, this master has no cluster yet, or the peer has lost acknowledged entries.
//!
//! Appends have their own timeout. openraft passes its heartbeat interval as the deadline, which would otherwise cancel
//! an append whenever the follower's disk needs longer than that for one write.

#![allow(
    clippy::result_large_err,
    reason = "the error is the library's, and moved no further than its caller"
)]

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, StreamExt as _};
use futures::{FutureExt as _, Stream};
use openraft::OptionalSend;
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use regency_rpc::MESSAGE_BYTES_MAX;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_rpc::proto::regency::raft::v1::raft_client::RaftClient;
use regency_rpc::status::{CallFailure, classify_failure, describe};
use regency_types::NodeId;
use tonic::Status;
use tonic::transport::Channel;

use super::append_backoff::AppendBackoff;
use super::append_pacing::AppendPacer;
use super::gate::PeerGate;
use super::peers::{ChannelPurpose, Peers};
use crate::adaptive_timing::AdaptiveTiming;
use crate::convert;
use crate::snapshot::{OutgoingSnapshots, SnapshotFile, SnapshotTransfer};
use crate::types::{Member, MemberInfo, TypeConfig, Vote};

pub(super) type RpcError = RPCError<TypeConfig>;
pub(super) type AppendOutcome = Result<AppendResult<TypeConfig>, RpcError>;
pub(super) type Snapshot = openraft::alias::SnapshotOf<TypeConfig, SnapshotFile>;

pub(super) fn client(channel: Channel) -> RaftClient<Channel> {
    RaftClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// Makes the clients of all members.
#[derive(Clone)]
pub(crate) struct PeerNetworks {
    pub(crate) gate: Arc<PeerGate>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) timing: Arc<AdaptiveTiming>,
    pub(crate) outgoing: Arc<OutgoingSnapshots>,
    pub(crate) pacer: Arc<AppendPacer>,
}

impl PeerNetworks {
    pub(super) fn network(
        &self,
        target: u64,
        info: &MemberInfo,
        purpose: ChannelPurpose,
    ) -> PeerNetwork {
        let target = Member {
            node: NodeId(target),
            incarnation: info.incarnation,
        };
        PeerNetwork {
            gate: Arc::clone(&self.gate),
            address: self.peers.raft_address(target.node, info),
            info: info.clone(),
            peers: Arc::clone(&self.peers),
            target,
            purpose,
            timing: Arc::clone(&self.timing),
            outgoing: Arc::clone(&self.outgoing),
            pacer: Arc::clone(&self.pacer),
            transfer: None,
            timeouts: AtomicU32::new(0),
            append_backoff: AppendBackoff::default(),
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetworks {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &MemberInfo) -> PeerNetwork {
        self.network(target, node, ChannelPurpose::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &MemberInfo) -> PeerNetwork {
        self.network(target, node, ChannelPurpose::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &MemberInfo) -> PeerNetwork {
        self.network(target, node, ChannelPurpose::Snapshot)
    }
}

/// The client of one member, for one purpose.
pub(crate) struct PeerNetwork {
    /// Knows the identity of this master, and makes the headers of its requests.
    gate: Arc<PeerGate>,
    pub(super) peers: Arc<Peers>,
    pub(super) target: Member,
    /// The target's membership record when this client was created.
    info: MemberInfo,
    pub(super) address: String,
    /// Selects the connection and the timeout for appends, which include heartbeats. Other calls choose their own
    /// connection (votes always use `Control`), which is why some methods take a `purpose` as a parameter.
    pub(super) purpose: ChannelPurpose,
    pub(super) timing: Arc<AdaptiveTiming>,
    pub(super) outgoing: Arc<OutgoingSnapshots>,
    pub(super) pacer: Arc<AppendPacer>,
    /// The unfinished snapshot transfer, kept so that it can resume.
    pub(super) transfer: Option<SnapshotTransfer>,
    /// Calls in a row that were not answered in time.
    timeouts: AtomicU32,
    /// Extends the result of `append_timeout` for an open stream of appends, by doubling it for each recent stall.
    pub(super) append_backoff: AppendBackoff,
}

impl PeerNetwork {
    /// Returns how long an append may stay unanswered while no other response arrives either. This is the basic
    /// timeout, before `append_backoff` extends it.
    pub(super) fn append_timeout(&self) -> Duration {
        // A follower syncs entries to its disk before it responds, so use the timeouts that allow for that sync.
        let timing = self.timing.for_log_syncs();
        match self.purpose {
            // openraft never cancels a heartbeat, and sends the next one only after it (`HeartbeatSend::send` in its
            // `src/core/heartbeat/heartbeat_send.rs`). So a lost heartbeat holds up all others until it times out.
            ChannelPurpose::Control => {
                timing.heartbeat_timeout(self.timeouts.load(Ordering::Relaxed))
            }
            ChannelPurpose::Entries | ChannelPurpose::Snapshot => timing.append_timeout(),
        }
    }

    /// Looks up the member's current address: openraft keeps one client for a whole term.
    pub(super) fn refresh_address(&mut self) {
        self.address = self.peers.raft_address(self.target.node, &self.info);
    }

    /// Rejects the vote of a member whose log lacks entries that it acknowledged, as when its data directory was
    /// replaced by an older copy. Its vote could elect a leader that lacks committed entries.
    fn check_not_rolled_back(&self, response: &proto::VoteResponse) -> Result<(), RpcError> {
        // The high-water marks record how far each member has acknowledged the log.
        let marks = &self.peers.high_water;
        if response.granted
            && marks.lacks_acknowledged_entries(self.target, response.last_log_id.as_ref())
        {
            return Err(rolled_back_error());
        }
        Ok(())
    }

    pub(super) fn client(&self, purpose: ChannelPurpose) -> Result<RaftClient<Channel>, RpcError> {
        self.peers
            .channel(&self.address, Some(self.target.node), purpose)
            .map(client)
            .map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    pub(super) fn note_response(&self, purpose: ChannelPurpose) {
        self.timeouts.store(0, Ordering::Relaxed);
        self.peers
            .note_response(&self.address, Some(self.target.node), purpose);
    }

    pub(super) fn note_timeout(&self, purpose: ChannelPurpose) {
        self.timeouts.fetch_add(1, Ordering::Relaxed);
        self.peers
            .note_timeout(&self.address, Some(self.target.node), purpose);
    }

    /// The header of a request, which names the cluster, the sender and the target.
    pub(super) fn envelope(&self) -> Result<proto::Envelope, RpcError> {
        self.gate.envelope(self.target).ok_or_else(|| {
            RPCError::Unreachable(Unreachable::from_string("this master has no cluster yet"))
        })
    }

    pub(super) fn timeout_error(&self, action: RPCTypes, timeout: Duration) -> RpcError {
        RPCError::Timeout(Timeout {
            action,
            id: self.gate.identity().member().node.0,
            target: self.target.node.0,
            timeout,
        })
    }

    pub(super) fn status_to_error(&self, status: &Status) -> RpcError {
        match classify_failure(status) {
            CallFailure::NotConnected => {
                RPCError::Unreachable(Unreachable::from_string(describe(status)))
            }
            CallFailure::Refused => {
                self.gate
                    .log_rejection_by(self.target.node, status.message());
                RPCError::Unreachable(Unreachable::from_string(describe(status)))
            }
            CallFailure::Timeout | CallFailure::Broken => {
                RPCError::Network(NetworkError::from_string(describe(status)))
            }
        }
    }

    /// Makes a unary call with openraft's deadline.
    async fn call_with_deadline<T>(
        &self,
        action: RPCTypes,
        option: &RPCOption,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T, RpcError> {
        match tokio::time::timeout(option.soft_ttl(), call).await {
            Ok(Ok(response)) => {
                self.note_response(ChannelPurpose::Control);
                Ok(response.into_inner())
            }
            Ok(Err(status)) => Err(self.status_to_error(&status)),
            Err(_) => {
                self.note_timeout(ChannelPurpose::Control);
                Err(self.timeout_error(action, option.soft_ttl()))
            }
        }
    }
}

pub(super) fn rolled_back_error() -> RpcError {
    let reason =
        "the data directory of the member was rolled back: it lacks entries that it confirmed";
    RPCError::Unreachable(Unreachable::from_string(reason))
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> AppendOutcome {
        let input = futures::stream::once(std::future::ready(request));
        let mut responses = self.stream_append(Box::pin(input), option).await?;
        match responses.next().await {
            Some(response) => response,
            None => Err(RPCError::Network(NetworkError::from_string(
                "the peer gave no answer",
            ))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendOutcome>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        async move {
            self.refresh_address();
            // `None` ends the responses: there is nothing to send, or an append did not succeed.
            let appends = self.open_appends(input).await?;
            let responses = futures::stream::unfold(appends, |appends| async move {
                let mut appends = appends?;
                let response = appends.next().await?;
                // The outer result is that of the RPC. The inner one is an error if the follower has rejected the
                // append because of a conflicting entry or a higher vote.
                let is_accepted = matches!(response, Ok(Ok(_)));
                let rest = is_accepted.then_some(appends);
                Some((response, rest))
            });
            Ok(responses.boxed())
        }
        .boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.refresh_address();
        let message = convert::vote_request_to_proto(&request, self.envelope()?);
        let mut client = self.client(ChannelPurpose::Control)?;
        let response = self
            .call_with_deadline(RPCTypes::Vote, &option, client.vote(message))
            .await?;
        self.check_not_rolled_back(&response)?;
        convert::vote_response_from_proto(&response)
            .map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.refresh_address();
        let message = convert::vote_request_to_proto(&request, self.envelope()?);
        let mut client = self.client(ChannelPurpose::Control)?;
        let response = self
            .call_with_deadline(RPCTypes::Vote, &option, client.pre_vote(message))
            .await?;
        self.check_not_rolled_back(&response)?;
        convert::vote_response_from_proto(&response)
            .map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        self.refresh_address();
        // openraft's request has no reason, so the code that started the transfer has left it in `peers`.
        let because_of_disk = self.peers.leaves_because_of_disk();
        let message = convert::transfer_to_proto(&request, self.envelope()?, because_of_disk);
        let mut client = self.client(ChannelPurpose::Control)?;
        let response = self
            .call_with_deadline(
                RPCTypes::TransferLeader,
                &option,
                client.transfer_leader(message),
            )
            .await?;
        convert::transfer_response_from_proto(&response)
            .map_err(|error| RPCError::Network(NetworkError::new(&error)))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        self.refresh_address();
        self.send_snapshot(vote, snapshot, cancel).await
    }
}
