//! The gRPC service to which agents attach: leader check, admission and authorization before a session begins.
//!
//! An agent *attaches* by opening a stream and sending an `Attach` request. The leader admits a limited number of
//! agents at a time, each with a *permit*, and *defers* those that wait too long. An admitted agent is served by a
//! *session*. An agent may instead send `WatchLeader`, to receive the address of the leader after each election.
//!
//! A cluster that is restored from a backup gets a new id. An agent of the original cluster may join it, but only at an
//! address from the agent's `--master` flag. When the agent calls an address that it learned from its cluster instead,
//! it sets `own_cluster_only` in its request.
//!
//! Every master, even a follower, also counts the requests that reach it. A leader that no agent reaches uses this
//! *reachability* to transfer leadership to a master that agents do reach.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use regency_leader_core::session::AttachRequest;
use regency_leader_core::session::message::{AttachRefusal, Reason};
use regency_raft_store::{Consensus, Role};
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::agent_message::Message as FromAgent;
use regency_rpc::{AgentMessages, MasterMessages};
use regency_tls::{Identity, Transport};
use regency_types::ClusterId;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use super::agent_sender::AgentSender;
use super::authorize::AgentAuthorizer;
use super::pings::Pinger;
use super::session::{AdmittedAgent, SessionDriver};
use super::{convert, leader_hints};
use crate::leader::{AgentReachability, Leader, LeaderWatch};

/// Maximum number of unread messages queued for an agent.
const OUTGOING_MAX: usize = 64;
/// The longest waits for an election to end, and then for an admission permit. Waiting is cheaper than a new
/// connection; the sum is below the agents' timeout of 2 s.
const LEADER_WAIT: Duration = Duration::from_millis(500);
const PERMIT_WAIT: Duration = Duration::from_secs(1);
/// A new agent that names its timeout waits for half of that, and at most this long.
const REGISTRATION_WAIT_MAX: Duration = Duration::from_secs(15);

/// Serves attachments while this master leads; otherwise refers agents to the leader.
#[derive(Debug, Clone)]
pub(crate) struct AttachService {
    pub(crate) leader: LeaderWatch,
    pub(crate) consensus: Consensus,
    pub(crate) access: AgentAuthorizer,
    pub(crate) reachability: Arc<AgentReachability>,
    pub(crate) handshake_timeout: Duration,
}

impl AttachService {
    /// Begins to serve an agent's call.
    pub(super) fn attach(
        self: Arc<Self>,
        transport: &Transport,
        mut incoming: AgentMessages,
    ) -> MasterMessages {
        let (outgoing, receiver) = mpsc::channel(OUTGOING_MAX);
        let certificate_name = match transport.identity() {
            Some(Identity::Agent(certificate_name)) => Some(certificate_name.clone()),
            _ => None,
        };
        // The stream comes with a handle for starting the async task that reads it.
        incoming.take_task().start(async move {
            let channel_to_agent = outgoing.clone();
            tokio::select! {
                biased;
                // Nothing more is done for an agent that has gone.
                () = channel_to_agent.closed() => {}
                () = self.serve(certificate_name.as_deref(), incoming, outgoing) => {}
            }
        });
        receiver
    }

    /// The `Leader` that runs in this master, waiting briefly during an election; `None` at a follower or after the timeout.
    async fn wait_for_local_leader(&self) -> Option<Arc<Leader>> {
        let mut local_leader = self.leader.clone();
        let mut leadership = self.consensus.leadership();
        let election = async {
            loop {
                let leader = local_leader.borrow_and_update().clone();
                // A leader that is unfit to serve holds back its responses. The wait returns whether it serves again.
                if leader.is_some() && self.consensus.gate().wait_while_in_doubt().await {
                    return leader;
                }
                if leadership.borrow_and_update().role == Role::Follower {
                    return None;
                }
                tokio::select! {
                    changed = local_leader.changed() => changed.ok()?,
                    changed = leadership.changed() => changed.ok()?,
                }
            }
        };
        tokio::time::timeout(LEADER_WAIT, election).await.ok()?
    }

    /// Serves one stream. This future exists for every connected agent, so short-lived steps are boxed to keep it
    /// small.
    async fn serve(
        &self,
        certificate_name: Option<&str>,
        mut incoming: AgentMessages,
        messages: mpsc::Sender<Box<wire::MasterMessage>>,
    ) {
        let attach = match Box::pin(first_message(&mut incoming, self.handshake_timeout)).await {
            FirstMessage::Attach(attach) => Some(attach),
            FirstMessage::WatchLeader if self.meets_certificate_requirement(certificate_name) => {
                return leader_hints::serve(&self.consensus, &messages).await;
            }
            // `admit` refuses a stream without an `Attach`.
            FirstMessage::WatchLeader | FirstMessage::Invalid => None,
            FirstMessage::TimedOut => {
                return Box::pin(self.refuse_after_handshake_timeout(messages)).await;
            }
        };
        let leader = Box::pin(self.wait_for_local_leader()).await;
        let sender = AgentSender::new(&self.consensus, leader.as_deref(), messages);
        let admitted =
            Box::pin(self.admit(leader.as_ref(), certificate_name, attach, &sender)).await;
        let (Some(leader), Some((admission, revocation))) = (&leader, admitted) else {
            return;
        };
        let interruption = async {
            tokio::select! {
                // Dropping the stream is enough notice for the agent: another master is or will be the leader.
                () = leader.term_ended() => {}
                () = revocation => {}
            }
        };
        // Each poll of it takes locks that all sessions share. The set polls it only when it has asked for that.
        let mut interruption = FuturesUnordered::from_iter([interruption]);
        tokio::select! {
            _ = interruption.next() => {}
            _ = SessionDriver::run(leader, &sender, certificate_name, admission, &mut incoming) => {}
        }
    }

    async fn refuse_after_handshake_timeout(
        &self,
        messages: mpsc::Sender<Box<wire::MasterMessage>>,
    ) {
        let reason = format!(
            "no request within {:?} (--agent-handshake-timeout)",
            self.handshake_timeout
        );
        let sender = AgentSender::new(&self.consensus, None, messages);
        // Not `BadInfo`, which would stop an agent that is only slow.
        sender
            .refuse(AttachRefusal::new(Reason::Retry, reason))
            .await;
    }

    fn meets_certificate_requirement(&self, certificate_name: Option<&str>) -> bool {
        certificate_name.is_some() || !self.access.needs_certificate
    }

    /// Whether the request shows that this cluster's agents can reach this master, judging by its certificate and
    /// cluster id. This does not decide whether the agent is admitted.
    fn counts_for_reachability(
        &self,
        certificate_name: Option<&str>,
        attach: &wire::Attach,
    ) -> bool {
        let applied = self.consensus.state().get();
        let is_restored_from =
            |cluster: ClusterId| applied.state.ancestors().any(|it| it.cluster == cluster);
        let belongs_to_cluster = match ClusterId::from_bytes(&attach.cluster_id) {
            // A new agent names no cluster.
            None => true,
            Some(cluster) if applied.state.cluster() == Some(cluster) => true,
            // An agent of another cluster counts if it is willing to join this one, which is a restored copy of its
            // own.
            Some(cluster) => !attach.own_cluster_only && is_restored_from(cluster),
        };
        belongs_to_cluster && self.meets_certificate_requirement(certificate_name)
    }

    /// The address at which agents reach the leader, if another master is known to lead.
    fn other_leader_address(&self) -> Option<String> {
        self.consensus
            .leadership()
            .borrow()
            .leader
            .as_ref()
            .filter(|leader| leader.node != self.consensus.node())
            .map(|leader| leader.agent.clone())
    }

    /// Admits an agent, or sends it a refusal and returns `None`. The returned future completes when the agent's
    /// permission is revoked.
    async fn admit<'a>(
        &'a self,
        leader: Option<&'a Arc<Leader>>,
        certificate_name: Option<&'a str>,
        attach: Option<Box<wire::Attach>>,
        sender: &AgentSender,
    ) -> Option<(Box<AdmittedAgent>, BoxFuture<'a, ()>)> {
        let Some(attach) = attach else {
            let refusal = AttachRefusal::new(Reason::BadInfo, "the first message must be Attach");
            sender.refuse(refusal).await;
            return None;
        };
        // The request is counted before the check for leadership, because followers must count it too.
        if self.counts_for_reachability(certificate_name, &attach) {
            self.reachability.count_request();
        }
        let Some(leader) = leader else {
            let refusal = AttachRefusal {
                leader: self.other_leader_address(),
                ..AttachRefusal::new(Reason::NotLeader, "this master does not lead")
            };
            sender.refuse(refusal).await;
            return None;
        };
        let Some(permit) = wait_for_permit(leader, &attach).await else {
            let is_new_agent = attach.agent_id.is_empty();
            sender.defer(leader, is_new_agent).await;
            return None;
        };
        let pings = Pinger::new(leader);
        let attach = match decode_and_check_cluster(leader, *attach, sender) {
            Ok(attach) => attach,
            Err(refusal) => {
                sender.refuse(refusal).await;
                return None;
            }
        };
        // The watch for a revocation reacts only to later changes of the ACLs, so it is created before the check.
        // Otherwise a change between the two would be missed.
        let revocation = self.access.permission_revoked(certificate_name, &attach);
        let authorization = self
            .access
            .check(&leader.state().state, certificate_name, &attach);
        if let Err(reason) = authorization {
            // With `Retry` the agent keeps its tasks, and attaches once certificate or ACLs are corrected.
            sender
                .refuse(AttachRefusal::new(Reason::Retry, reason))
                .await;
            return None;
        }
        let admission = Box::new(AdmittedAgent {
            attach,
            pings,
            permit,
        });
        Some((admission, Box::pin(revocation)))
    }
}

/// The request with which an agent opens a stream.
enum FirstMessage {
    Attach(Box<wire::Attach>),
    WatchLeader,
    Invalid,
    TimedOut,
}

async fn first_message(incoming: &mut AgentMessages, timeout: Duration) -> FirstMessage {
    let first = match incoming.first_message(timeout).await {
        Ok(Some(first)) => first,
        Err(status) if status.code() == tonic::Code::DeadlineExceeded => {
            return FirstMessage::TimedOut;
        }
        Ok(None) | Err(_) => return FirstMessage::Invalid,
    };
    match first.message {
        Some(FromAgent::Attach(attach)) => FirstMessage::Attach(Box::new(attach)),
        Some(FromAgent::WatchLeader(_)) => FirstMessage::WatchLeader,
        _ => FirstMessage::Invalid,
    }
}

/// Waits for an admission permit; `None` if the agent would time out first. Agents that may have tasks go before new
/// ones.
async fn wait_for_permit(leader: &Leader, attach: &wire::Attach) -> Option<OwnedSemaphorePermit> {
    let queue = &leader.load.attaching;
    // Only new agents, which have no id yet, name a timeout.
    if attach.registration_timeout_ms == 0 {
        return tokio::time::timeout(PERMIT_WAIT, queue.acquire())
            .await
            .ok();
    }
    let wait = Duration::from_millis(attach.registration_timeout_ms / 2).min(REGISTRATION_WAIT_MAX);
    tokio::time::timeout(wait, queue.acquire_with_low_priority())
        .await
        .ok()
}

/// Fails if the request is invalid, or the agent is not willing to join the leader's cluster.
fn decode_and_check_cluster(
    leader: &Arc<Leader>,
    attach: wire::Attach,
    sender: &AgentSender,
) -> Result<AttachRequest, AttachRefusal> {
    let own_cluster_only = attach.own_cluster_only;
    // Refusals are recorded with the address and name of the agent. The address stands in for the name until the
    // request is decoded.
    let pending = &sender.pending;
    pending.set_requester(leader, &attach.address, &attach.address);
    let attach =
        convert::attach(attach).map_err(|error| AttachRefusal::new(Reason::BadInfo, error))?;
    pending.set_requester(leader, &attach.spec.address, &attach.spec.hostname);
    // `former_cluster` returns the agent's cluster only if that differs from the leader's.
    if own_cluster_only && let Some(cluster) = attach.former_cluster(leader.cluster) {
        let message = format!(
            "the agent belongs to cluster {cluster}, which had a master at this address; it joins another \
             cluster only through a master in its --master"
        );
        return Err(AttachRefusal::new(Reason::WrongCluster, message));
    }
    Ok(attach)
}
