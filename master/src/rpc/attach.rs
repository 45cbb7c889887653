//! Where agents attach: what comes before a leader has a session with one.

use std::pin::Pin;

use futures::Stream;
use regency_leader_core::session::message::{Reason, Refused};
use regency_raft_store::{Consensus, ServingGate};
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::agent_attachment_server::AgentAttachment;
use regency_rpc::proto::regency::agent::v1::agent_message::Message as FromAgent;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use regency_tls::Identity;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::authorize::AgentAccess;
use super::session::Driver;
use super::{convert, outgoing};
use crate::leader::{LeaderWatch, PING_TIMEOUT};
use crate::metrics;

/// Messages to an agent that may wait for it to read.
const OUTGOING_MAX: usize = 64;

/// Serves attachments while this master leads; others are told who does.
#[derive(Debug, Clone)]
pub(crate) struct AttachService {
    pub(crate) leader: LeaderWatch,
    pub(crate) consensus: Consensus,
    pub(crate) access: AgentAccess,
}

type Outgoing = Pin<Box<dyn Stream<Item = Result<wire::MasterMessage, Status>> + Send>>;

#[tonic::async_trait]
impl AgentAttachment for AttachService {
    type AttachStream = Outgoing;

    async fn attach(
        &self,
        request: Request<Streaming<wire::AgentMessage>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        let (outgoing, receiver) = mpsc::channel(OUTGOING_MAX);
        let name = match regency_rpc::transport(&request).identity() {
            Some(Identity::Agent(name)) => Some(name.clone()),
            _ => None,
        };
        let service = self.clone();
        tokio::spawn(async move {
            service
                .serve(name.as_deref(), request.into_inner(), outgoing)
                .await
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}

/// The sender side of one attachment's stream.
pub(super) struct Outbox {
    header: wire::MasterMessage,
    messages: mpsc::Sender<Result<wire::MasterMessage, Status>>,
    gate: ServingGate,
}

/// The session is over: the agent is gone, does not read or was refused, or this master must not lead.
#[derive(Debug)]
pub(super) struct Over;

impl Outbox {
    pub(super) async fn send(&self, message: ToAgent) -> Result<(), Over> {
        // In the leader's name only what a leader may say.
        if self.header.term > 0 && !self.gate.is_open() {
            return Err(Over);
        }
        let message = wire::MasterMessage {
            message: Some(message),
            ..self.header.clone()
        };
        // An agent that does not read for as long as it would be patient itself is stuck.
        match tokio::time::timeout(PING_TIMEOUT, self.messages.send(Ok(message))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) | Err(_) => Err(Over),
        }
    }

    pub(super) async fn refuse(&self, refused: Refused) {
        ::metrics::counter!(metrics::ATTACHMENTS, metrics::RESULT => "refused").increment(1);
        // Whether it still hears this or not, the attachment is over.
        let refused = ToAgent::Refused(outgoing::refused(refused));
        let _ = self.send(refused).await;
    }
}

impl AttachService {
    async fn serve(
        self,
        name: Option<&str>,
        mut incoming: Streaming<wire::AgentMessage>,
        messages: mpsc::Sender<Result<wire::MasterMessage, Status>>,
    ) {
        let leader = self.leader.borrow().clone();
        let leader = leader.filter(|_| self.consensus.gate().is_open());
        let header = wire::MasterMessage {
            cluster_id: leader
                .as_ref()
                .map(|l| l.cluster)
                .or_else(|| self.consensus.cluster_id())
                .map(|c| c.to_bytes().to_vec())
                .unwrap_or_default()
                .into(),
            term: leader.as_ref().map_or(0, |l| l.term.0),
            leader: self.consensus.node().0,
            message: None,
        };
        let outbox = Outbox {
            header,
            messages,
            gate: self.consensus.gate(),
        };
        let Ok(Some(wire::AgentMessage {
            message: Some(FromAgent::Attach(attach)),
        })) = incoming.message().await
        else {
            let refused = Refused::new(Reason::BadInfo, "the first message must be Attach");
            return outbox.refuse(refused).await;
        };
        let Some(leader) = leader else {
            let known = self
                .consensus
                .leadership()
                .borrow()
                .leader
                .as_ref()
                .map(|l| l.agent.clone());
            let refused = Refused {
                leader: known,
                ..Refused::new(Reason::NotLeader, "this master does not lead")
            };
            return outbox.refuse(refused).await;
        };
        let attach = match convert::attach(attach) {
            Ok(attach) => attach,
            Err(error) => {
                let refused = Refused::new(Reason::BadInfo, error);
                return outbox.refuse(refused).await;
            }
        };
        let allowed = self.access.check(&leader.state().state, name, &attach);
        if let Err(why) = allowed {
            // It keeps its tasks, and gets in once certificate or ACLs are corrected.
            return outbox.refuse(Refused::new(Reason::Retry, why)).await;
        }
        tokio::select! {
            // Dropping the stream is all an agent needs to be told: another master leads or will.
            () = leader.over() => {}
            _ = Driver::run(&leader, &outbox, name, attach, incoming) => {}
        }
    }
}
