//! The gRPC service `Raft`: admits each request from another master and dispatches it.
//!
//! A request is *admitted* if its *envelope*, which names the cluster, the sender and the target, matches what this
//! master knows (`network::gate`). Only `identify` has no envelope: masters use it to find each other before they share
//! a cluster, and later to probe each other's status.
//!
//! The *core* is the openraft node. For a time after each contact with the leader, the *lease*, the core refuses to
//! vote for another master. The vote handlers waive the lease if this master has evidence that the leader has failed.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use futures::{Stream, StreamExt as _};
use openraft::async_runtime::watch::WatchReceiver as _;
use regency_log_engine::durable::is_full;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_rpc::proto::regency::raft::v1::raft_server::{Raft as RaftRpc, RaftServer};
use regency_rpc::{Arrivals, MESSAGE_BYTES_MAX, transport};
use regency_state::model::LeaderChangeReason;
use regency_tls::Transport;
use regency_types::NodeId;
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use crate::adaptive_timing::AdaptiveTiming;
use crate::convert::{self, ConvertError};
use crate::disk::DiskMonitor;
use crate::election::FailureEvidence;
use crate::health::Vitals;
use crate::leader::{PeerStatuses, ReadIndex, timing_to_proto};
use crate::leadership::{LeaderContact, Leadership};
use crate::network::{PeerGate, Peers, ProcessReport};
use crate::snapshot::SnapshotStore;
use crate::state::{Raft, StateAudit};
use crate::types::{Member, MemberInfo, Membership, StoredMembership, Vote};

/// Holds the Raft core once it runs. Calls before that are rejected.
pub(crate) type RaftSlot = Arc<OnceLock<Raft>>;

/// The handler of all RPCs from other masters.
#[derive(Clone)]
pub(crate) struct RaftService {
    /// Checks the envelope and the certificate of a request.
    pub(crate) gate: Arc<PeerGate>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) peer_statuses: Arc<PeerStatuses>,
    pub(crate) raft: RaftSlot,
    pub(crate) snapshots: SnapshotStore,
    /// Records when the leader was last heard from, which restarts the election timer.
    pub(crate) contact: Arc<LeaderContact>,
    /// The evidence that the leader has failed.
    pub(crate) evidence: Arc<FailureEvidence>,
    /// Holds the digests of this master's state, which the leader collects for comparison.
    pub(crate) audit: Arc<StateAudit>,
    pub(crate) disk_monitor: Arc<DiskMonitor>,
    /// The health signals that decide whether this master may serve as leader.
    pub(crate) vitals: Arc<Vitals>,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// Confirms this master's leadership with a majority, for the reads of followers.
    pub(crate) read_index: ReadIndex,
    /// The highest feature level that this master supports.
    pub(crate) feature_level_max: u32,
    /// Changes when this master stops.
    pub(crate) stopping: watch::Receiver<bool>,
    /// This master's advertised member info.
    pub(crate) own: MemberInfo,
    /// Whether it listens on the ports in `own`.
    pub(crate) listens_on_advertised_ports: bool,
    pub(crate) timing: Arc<AdaptiveTiming>,
    pub(crate) version: String,
    /// The unique id of this run of the process, by which peers recognize a restart.
    pub(crate) process: u128,
}

impl RaftService {
    pub(crate) fn into_server(self) -> RaftServer<Self> {
        RaftServer::new(self)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(super) fn raft(&self) -> Result<&Raft, Status> {
        self.raft
            .get()
            .ok_or_else(|| Status::unavailable("this master is starting"))
    }

    /// Checks the caller and the envelope against the current membership. Returns the core if the request is admitted.
    pub(super) async fn admit(
        &self,
        caller: &Transport,
        envelope: Option<&proto::Envelope>,
    ) -> Result<&Raft, Status> {
        let raft = self.raft()?;
        let membership: Arc<StoredMembership> = raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let membership: &Membership = membership.membership();
        self.gate.admit(caller, envelope, membership).await?;
        Ok(raft)
    }

    /// Records that part of a message has arrived from the leader of `vote`. If this master follows that leader, this
    /// counts as contact, so that a large message on a slow link does not cause an election.
    pub(super) fn note_bytes_from(&self, raft: &Raft, vote: Vote) {
        if vote.committed && raft.server_metrics().borrow_watched().vote == vote {
            self.contact.note_contact();
        }
    }

    /// Admits a vote request, unless the candidate's log lacks entries that it once acknowledged to a leader.
    async fn admit_candidate(
        &self,
        caller: &Transport,
        message: &proto::VoteRequest,
    ) -> Result<&Raft, Status> {
        let envelope = message.envelope.as_ref();
        let raft = self.admit(caller, envelope).await?;
        let sender = envelope.and_then(|envelope| envelope.sender.as_ref());
        let sender = sender.and_then(|sender| convert::member_from_proto(sender).ok());
        let Some(sender) = sender else {
            return Ok(raft);
        };
        let last_log_id = message.last_log_id.as_ref();
        if self
            .peers
            .high_water
            .lacks_acknowledged_entries(sender, last_log_id)
        {
            // Either the candidate's disk was rolled back to an older copy, or the request was delayed while its log
            // grew. So only this request is refused. The candidate detects a real rollback itself.
            return Err(Status::aborted(
                "the log of this candidate ends before entries that it confirmed",
            ));
        }
        Ok(raft)
    }

    /// Records what an `identify` request reveals about its sender: whether its disk was rolled back, that it
    /// reaches this master, its data directory, and the address that it advertises.
    fn record_caller(&self, request: &proto::IdentifyRequest) {
        self.peers.high_water.note_request(request);
        let sender = request.sender.as_ref().map(convert::member_from_proto);
        if let Some(Ok(sender)) = sender {
            self.peers.reports.note_call(sender.node);
            self.peers.directories.note_call(sender);
            self.peers
                .addresses
                .note_claim(sender, &request.raft_address);
        }
    }

    /// Describes this master: its identity, addresses, settings and status, and what it knows about the others.
    fn identify_response(&self) -> proto::IdentifyResponse {
        let identity = self.gate.identity();
        let (last_log_index, committed_membership) = match self.raft.get() {
            Some(raft) => {
                let metrics = raft.metrics();
                let metrics = metrics.borrow_watched();
                let committed = Arc::clone(&metrics.committed_membership_config);
                (metrics.last_log_index, committed)
            }
            None => (None, Arc::default()),
        };
        let membership_log_id = committed_membership.log_id().as_ref();
        let members = committed_membership
            .membership()
            .nodes()
            .map(|(node, info)| Member {
                node: NodeId(*node),
                incarnation: info.incarnation,
            });
        proto::IdentifyResponse {
            member: Some(convert::member_to_proto(identity.member())),
            cluster_id: identity
                .cluster()
                .map(convert::cluster_to_proto)
                .unwrap_or_default(),
            raft_address: self.own.raft.clone(),
            http_address: self.own.http.clone(),
            agent_address: self.own.agent.clone(),
            hostname: self.own.hostname.clone(),
            last_log_index: last_log_index.unwrap_or(0),
            version: self.version.clone(),
            members: members.map(convert::member_to_proto).collect(),
            former_members: self.gate.removed_members().to_proto(),
            process: self.process.to_be_bytes().to_vec().into(),
            timing: Some(timing_to_proto(&self.timing.configured())),
            membership_index: membership_log_id.map_or(0, |log_id| log_id.index),
            feature_level_max: self.feature_level_max,
            disk_room: Some(convert::disk_space_to_proto(
                &self.disk_monitor.disk_space(),
            )),
            serves: Some(self.leadership.borrow().is_leader() && self.vitals.may_serve()),
            state_hash_every_entries: Some(self.audit.every_entries()),
            high_water: self.peers.high_water.to_proto(),
            listens_there: self.listens_on_advertised_ports,
            wrong_peers: self
                .peers
                .misconfigured()
                .map(|wrong| wrong.to_proto())
                .collect(),
            // This tells peers that, as leader, this master commits an entry periodically even while it is idle.
            probes_commits: true,
            process_report: self.peers.reports.own().map(ProcessReport::into_proto),
            addresses: self.peers.addresses.to_proto(),
            member_report: Some(
                self.peer_statuses
                    .own_member_report(&self.vitals)
                    .to_proto(),
            ),
            is_silent: self.peers.contact_gate.is_silent(),
        }
    }
}

pub(super) fn malformed(error: &ConvertError) -> Status {
    Status::invalid_argument(error.to_string())
}

pub(super) fn stopped(error: impl std::fmt::Display) -> Status {
    Status::aborted(format!("this master stopped: {error}"))
}

pub(super) fn disk_full() -> Status {
    Status::resource_exhausted("the disk of this master is full; it takes no entries for now")
}

/// Converts the error of a failed disk write to the status for the sender.
pub(super) fn not_stored(error: std::io::Error) -> Status {
    if is_full(&error) {
        disk_full()
    } else {
        Status::internal(error.to_string())
    }
}

pub(super) type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl RaftRpc for RaftService {
    async fn identify(
        &self,
        request: Request<proto::IdentifyRequest>,
    ) -> Result<Response<proto::IdentifyResponse>, Status> {
        let caller = transport(&request);
        let request = request.get_ref();
        self.gate.authenticate(&caller, request.sender.as_ref())?;
        self.record_caller(request);
        Ok(Response::new(self.identify_response()))
    }

    type AppendStream = ResponseStream<proto::AppendResponse>;

    async fn append(
        &self,
        request: Request<Streaming<proto::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        self.receive_appends(
            transport(&request),
            Arrivals::from_request(&request),
            request.into_inner(),
        )
    }

    async fn vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteResponse>, Status> {
        let caller = transport(&request);
        let message = request.into_inner();
        let raft = self.admit_candidate(&caller, &message).await?;
        let vote_request = convert::vote_request_from_proto(&message).map_err(|e| malformed(&e))?;
        let vote_request = self.evidence.waive_lease(raft, vote_request);
        let requested_vote = vote_request.vote;
        let response = raft.vote(vote_request).await.map_err(stopped)?;
        crate::simulation::note_vote_request(raft, &requested_vote, response.vote_granted);
        Ok(Response::new(convert::vote_response_to_proto(&response)))
    }

    /// Reports whether this master would vote for the candidate, without changing its vote.
    async fn pre_vote(
        &self,
        request: Request<proto::VoteRequest>,
    ) -> Result<Response<proto::VoteResponse>, Status> {
        let caller = transport(&request);
        let message = request.into_inner();
        let raft = self.admit_candidate(&caller, &message).await?;
        let vote_request = convert::vote_request_from_proto(&message).map_err(|e| malformed(&e))?;
        let response = match self.evidence.pre_vote(raft, &vote_request).await {
            Some(response) => response,
            // There is no evidence against the leader, so the core responds and honours the lease.
            None => raft.pre_vote(vote_request).await.map_err(stopped)?,
        };
        Ok(Response::new(convert::vote_response_to_proto(&response)))
    }

    async fn transfer_leader(
        &self,
        request: Request<proto::TransferLeaderRequest>,
    ) -> Result<Response<proto::TransferLeaderResponse>, Status> {
        let caller = transport(&request);
        let message = request.into_inner();
        let raft = self.admit(&caller, message.envelope.as_ref()).await?;
        let transfer = convert::transfer_from_proto(&message).map_err(|e| malformed(&e))?;
        let reason = if message.because_of_disk {
            LeaderChangeReason::Disk
        } else {
            LeaderChangeReason::HandedOver
        };
        // Record the reason first: the transfer may start an election immediately.
        let term = transfer.from_leader().leader_id.term;
        self.contact.note_leader_loss(term, reason);
        let response = raft
            .handle_transfer_leader(transfer)
            .await
            .map_err(stopped)?;
        Ok(Response::new(convert::transfer_response_to_proto(
            &response,
        )))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<proto::SnapshotMessage>>,
    ) -> Result<Response<proto::SnapshotResponse>, Status> {
        self.receive_snapshot(
            &transport(&request),
            Arrivals::from_request(&request),
            request.into_inner(),
        )
        .await
    }

    async fn snapshot_offset(
        &self,
        request: Request<proto::SnapshotOffsetRequest>,
    ) -> Result<Response<proto::SnapshotOffsetResponse>, Status> {
        self.resume_offset(&transport(&request), request.into_inner())
            .await
    }

    /// Returns the log index that a follower must apply before it serves a linearizable read.
    async fn read_index(
        &self,
        request: Request<proto::ReadIndexRequest>,
    ) -> Result<Response<proto::ReadIndexResponse>, Status> {
        use proto::read_index_response::Result as ReadIndexResult;
        let caller = transport(&request);
        let message = request.into_inner();
        let raft = self.admit(&caller, message.envelope.as_ref()).await?;
        let response = match self.read_index.confirm_with_quorum().await {
            Some(index) => ReadIndexResult::Index(index),
            None => {
                let leader: Option<u64> = raft.current_leader().await;
                // Node ids start at 1, so 0 means that the leader is unknown.
                ReadIndexResult::NotLeader(leader.unwrap_or(0))
            }
        };
        Ok(Response::new(proto::ReadIndexResponse {
            result: Some(response),
        }))
    }

    async fn state_hash(
        &self,
        request: Request<proto::StateHashRequest>,
    ) -> Result<Response<proto::StateHashResponse>, Status> {
        let caller = transport(&request);
        let message = request.into_inner();
        self.admit(&caller, message.envelope.as_ref()).await?;
        let digest = self.audit.digest(message.index);
        Ok(Response::new(proto::StateHashResponse {
            schema: regency_stored::DIGEST_VERSION,
            digest: digest.map(|digest| digest.to_be_bytes().to_vec().into()),
        }))
    }

    type AttendStream = ResponseStream<proto::Presence>;

    /// Serves a follower's watch connection: sends the process id, then nothing until this master stops.
    /// The follower detects the death of its leader when this stream breaks.
    async fn attend(
        &self,
        request: Request<proto::AttendRequest>,
    ) -> Result<Response<Self::AttendStream>, Status> {
        self.admit(&transport(&request), request.get_ref().envelope.as_ref())
            .await?;
        let mut stopping = self.stopping.clone();
        let wait_for_stop = async move {
            // An error means that the sender was dropped, which also ends the stream.
            let _ = stopping.wait_for(|stopping| *stopping).await;
        };
        let silence_until_stop = futures::stream::pending().take_until(wait_for_stop);
        let presence = proto::Presence {
            process: self.process.to_be_bytes().to_vec().into(),
        };
        let first = futures::stream::once(std::future::ready(Ok(presence)));
        Ok(Response::new(Box::pin(first.chain(silence_until_stop))))
    }
}
