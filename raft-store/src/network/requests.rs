//! Small RPCs to one member: identify, read index, state hash, pre-vote, and the connection watch.

use std::time::Duration;

use openraft::network::{RPCOption, RaftNetworkV2 as _};
use openraft::raft::{VoteRequest, VoteResponse};
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_rpc::status::{CallFailure, classify_failure, describe};
use regency_types::NodeId;
use tonic::Status;
use tonic::transport::Channel;

use super::addresses::ResponderError;
use super::client::{PeerNetworks, RpcError, client};
use super::peers::{ChannelPurpose, Peers};
use crate::types::{Member, MemberInfo, TypeConfig};

/// The reason that a request to another master has no usable response.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error(transparent)]
    Address(#[from] regency_rpc::AddressError),
    #[error(transparent)]
    NotSent(#[from] RpcError),
    #[error("{}", describe(.0))]
    Status(Status),
    #[error("no answer within {0:?}")]
    Timeout(Duration),
    #[error("a digest of {0} bytes")]
    DigestLength(usize),
    #[error(transparent)]
    Responder(#[from] ResponderError),
}

/// Requests the identity of the master at `address`.
pub(crate) async fn identify(
    peers: &Peers,
    own: Member,
    address: &str,
    timeout: Duration,
) -> Result<proto::IdentifyResponse, RequestError> {
    let channel = peers.channel(address, None, ChannelPurpose::Control)?;
    identify_on(channel, identify_request(peers, own), timeout).await
}

/// As [`identify`], without waiting behind what the open connection has lost.
pub(crate) async fn identify_on_new_connection(
    peers: &Peers,
    own: Member,
    address: &str,
    timeout: Duration,
) -> Result<proto::IdentifyResponse, RequestError> {
    let channel = peers.new_channel(address, None, ChannelPurpose::Control)?;
    identify_on(channel, identify_request(peers, own), timeout).await
}

/// As [`identify`], for a master that has not read its own identity yet.
pub(crate) async fn identify_anonymously(
    peers: &Peers,
    address: &str,
    timeout: Duration,
) -> Result<proto::IdentifyResponse, RequestError> {
    let channel = peers.new_channel(address, None, ChannelPurpose::Control)?;
    identify_on(channel, proto::IdentifyRequest::default(), timeout).await
}

async fn identify_on(
    channel: Channel,
    request: proto::IdentifyRequest,
    timeout: Duration,
) -> Result<proto::IdentifyResponse, RequestError> {
    match tokio::time::timeout(timeout, client(channel).identify(request)).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(RequestError::Status(status)),
        Err(_) => Err(RequestError::Timeout(timeout)),
    }
}

/// The request in which this master introduces itself, and asks for the identity of the receiver.
fn identify_request(peers: &Peers, own: Member) -> proto::IdentifyRequest {
    let raft_address = peers.configured_raft(own.node).unwrap_or_default();
    peers
        .high_water
        .identify_request(own, raft_address.to_owned())
}

/// Opens the connections over which this master would campaign and lead, unless they are open, so that a
/// failover waits for none.
pub(crate) async fn connect_ahead(
    peers: &Peers,
    own: Member,
    node: NodeId,
    address: &str,
    timeout: Duration,
) {
    let connect = |purpose| async move {
        let Ok(channel) = peers.channel(address, Some(node), purpose) else {
            return;
        };
        let request = identify_request(peers, own);
        // The call only opens the connection. Failures are not logged, since the periodic probe of the member reports
        // them.
        match tokio::time::timeout(timeout, client(channel).identify(request)).await {
            Ok(_) => peers.note_response(address, Some(node), purpose),
            Err(_) => peers.note_timeout(address, Some(node), purpose),
        }
    };
    tokio::join!(
        connect(ChannelPurpose::Control),
        connect(ChannelPurpose::Entries)
    );
}

/// Asks the leader for the index that a read must see. `Ok(None)`: the member is not the leader.
pub(crate) async fn read_index(
    networks: &PeerNetworks,
    leader: u64,
    info: &MemberInfo,
    timeout: Duration,
) -> Result<Option<u64>, RequestError> {
    let network = networks.network(leader, info, ChannelPurpose::Control);
    let envelope = network.envelope()?;
    let mut client = network.client(ChannelPurpose::Control)?;
    let request = proto::ReadIndexRequest {
        envelope: Some(envelope),
    };
    match tokio::time::timeout(timeout, client.read_index(request)).await {
        Ok(Ok(response)) => Ok(match response.into_inner().result {
            Some(proto::read_index_response::Result::Index(index)) => Some(index),
            Some(proto::read_index_response::Result::NotLeader(_)) | None => None,
        }),
        Ok(Err(status)) => Err(RequestError::Status(status)),
        Err(_) => Err(RequestError::Timeout(timeout)),
    }
}

/// Asks a member for the schema and digest of its state after an entry. `Ok(None)`: the member does not have them, or
/// no longer does.
pub(crate) async fn state_hash(
    networks: &PeerNetworks,
    node: u64,
    info: &MemberInfo,
    index: u64,
    timeout: Duration,
) -> Result<Option<(u32, u128)>, RequestError> {
    let network = networks.network(node, info, ChannelPurpose::Control);
    let envelope = network.envelope()?;
    let mut client = network.client(ChannelPurpose::Control)?;
    let request = proto::StateHashRequest {
        envelope: Some(envelope),
        index,
    };
    let response = tokio::time::timeout(timeout, client.state_hash(request))
        .await
        .map_err(|_| RequestError::Timeout(timeout))?
        .map_err(RequestError::Status)?
        .into_inner();
    let Some(digest) = response.digest else {
        return Ok(None);
    };
    let digest: [u8; 16] = digest
        .as_ref()
        .try_into()
        .map_err(|_| RequestError::DigestLength(digest.len()))?;
    Ok(Some((response.schema, u128::from_be_bytes(digest))))
}

/// Asks a member whether it would vote for this master; `None` without a timely response.
pub(crate) async fn request_pre_vote(
    networks: &PeerNetworks,
    node: u64,
    info: &MemberInfo,
    request: VoteRequest<TypeConfig>,
    timeout: Duration,
) -> Option<VoteResponse<TypeConfig>> {
    let mut network = networks.network(node, info, ChannelPurpose::Control);
    let option = RPCOption::new(timeout);
    let response = tokio::time::timeout(timeout, network.pre_vote(request, option)).await;
    response.ok()?.ok()
}

/// The way in which a watched connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatchOutcome {
    /// No connection could be made, or it broke before the other side answered.
    Unopened,
    /// The connection was open and broke. `process` is the id that the member chose at its start, if it sent that.
    Broken { process: Option<u128> },
    /// The peer rejected the call or closed it cleanly, or this master could not build the call.
    Refused,
}

/// Holds a silent stream to a member and returns when it ends. `on_open` is called once the member
/// answered.
pub(crate) async fn watch_connection(
    networks: &PeerNetworks,
    node: NodeId,
    info: &MemberInfo,
    on_open: impl FnOnce(),
) -> WatchOutcome {
    let network = networks.network(node.0, info, ChannelPurpose::Control);
    let (Ok(envelope), Ok(mut client)) =
        (network.envelope(), network.client(ChannelPurpose::Control))
    else {
        return WatchOutcome::Refused;
    };
    let request = proto::AttendRequest {
        envelope: Some(envelope),
    };
    let mut stream = match client.attend(request).await {
        Ok(response) => response.into_inner(),
        Err(status) if is_connection_failure(&status) => return WatchOutcome::Unopened,
        Err(_) => return WatchOutcome::Refused,
    };
    on_open();
    let mut process = None;
    loop {
        match stream.message().await {
            Ok(Some(presence)) => {
                let id = <[u8; 16]>::try_from(presence.process.as_ref());
                process = id.ok().map(u128::from_be_bytes);
            }
            Ok(None) => return WatchOutcome::Refused,
            Err(status) if is_connection_failure(&status) => {
                return WatchOutcome::Broken { process };
            }
            Err(_) => return WatchOutcome::Refused,
        }
    }
}

fn is_connection_failure(status: &Status) -> bool {
    match classify_failure(status) {
        CallFailure::NotConnected | CallFailure::Broken | CallFailure::Timeout => true,
        CallFailure::Refused => false,
    }
}
