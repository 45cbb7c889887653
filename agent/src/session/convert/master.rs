//! Decoding of messages from the master.
//!
//! Each message comes with a *fence*: the cluster, Raft term and node of its sender, by which the state machine
//! recognizes a former leader or another cluster. An *adoption* moves the agent into a cluster that was restored from
//! the state of its former one.

use prost::Message as _;
use regency_agent_core::{Adoption, Drain, Fence, MasterMessage, Refusal};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::{
    AgentId, ClusterId, DurationMs, ExecutorId, FrameworkId, NodeId, Term, WallTime,
};

use super::command::decode_command;
use super::ids::{MessageError, with_field_name};
use crate::state::constants::ContainerSupport;

/// Decodes a message for an agent that can run the containers that `support` describes.
///
/// # Errors
/// When it is invalid.
pub(crate) fn from_master(
    message: rpc::MasterMessage,
    support: &ContainerSupport,
) -> Result<(Fence, MasterMessage), MessageError> {
    use rpc::master_message::Message as Wire;
    let payload = message.message.ok_or(MessageError::Missing("message"))?;
    let cluster = match (ClusterId::from_bytes(&message.cluster_id), &payload) {
        (Some(cluster), _) => cluster,
        // A master that was never part of a cluster has no cluster id. Nothing is acted on in
        // its name: it can only refuse the agent.
        (None, Wire::Refused(_)) if message.cluster_id.is_empty() => ClusterId(0),
        (None, _) => return Err(MessageError::Uuid("cluster_id")),
    };
    let fence = Fence {
        cluster,
        term: Term(message.term),
        leader: NodeId(message.leader),
    };
    let message = match payload {
        Wire::Attached(attached) => MasterMessage::Attached {
            agent_id: with_field_name("agent_id", AgentId::new(&attached.agent_id))?,
            applied_report_seq: attached.applied_report_seq,
            ping_interval: DurationMs(attached.ping_interval_ms),
            ping_timeout: DurationMs(attached.ping_timeout_ms),
            adoption: attached.adoption.map(decode_adoption).transpose()?,
        },
        Wire::Refused(refused) => MasterMessage::Refused {
            refusal: decode_refusal(refused.reason()),
            message: refused.message,
            leader_address: Some(refused.leader_address).filter(|address| !address.is_empty()),
        },
        Wire::Commands(commands) => {
            let commands = commands.commands.into_iter();
            let commands = commands.map(|command| decode_command(command, support));
            MasterMessage::Commands(commands.collect::<Result<_, _>>()?)
        }
        // Hints are sent only on the separate stream that watches for a new leader, never on this one.
        Wire::LeaderHint(_) => return Err(MessageError::Missing("message of an attachment")),
        Wire::ReportsCommitted(committed) => MasterMessage::ReportsCommitted(committed.report_seq),
        Wire::Ping(ping) => MasterMessage::Ping {
            quorum_ack_age: DurationMs(ping.quorum_ack_age_ms),
        },
        Wire::PingSchedule(schedule) => MasterMessage::PingSchedule {
            interval: DurationMs(schedule.interval_ms),
            timeout: DurationMs(schedule.timeout_ms),
        },
        Wire::ResyncRequest(request) => MasterMessage::ResyncRequest {
            inventory: request.inventory,
        },
        Wire::Reservations(all) => MasterMessage::Reservations(all.encode_to_vec().into()),
        Wire::Shutdown(shutdown) => MasterMessage::Shutdown(shutdown.reason),
        Wire::DrainNotice(notice) => MasterMessage::DrainNotice(notice.drain.map(|drain| Drain {
            max_grace: drain.max_grace_ms.map(DurationMs),
            mark_gone: drain.mark_gone,
            since: WallTime(drain.since_wall_ms),
        })),
        Wire::ExecutorMessage(message) => MasterMessage::ExecutorMessage {
            framework: with_field_name("framework_id", FrameworkId::new(&message.framework_id))?,
            executor: with_field_name("executor_id", ExecutorId::new(&message.executor_id))?,
            data: message.data,
        },
    };
    Ok((fence, message))
}

fn decode_adoption(adoption: rpc::Adoption) -> Result<Adoption, MessageError> {
    let former = ClusterId::from_bytes(&adoption.former_cluster_id);
    Ok(Adoption {
        former: former.ok_or(MessageError::Uuid("former_cluster_id"))?,
        command_seq: adoption.command_seq,
    })
}

fn decode_refusal(reason: rpc::refused::Reason) -> Refusal {
    use rpc::refused::Reason as Wire;
    match reason {
        Wire::NotLeader => Refusal::NotLeader,
        Wire::WrongCluster => Refusal::WrongCluster,
        Wire::WrongEpoch => Refusal::WrongEpoch,
        Wire::Superseded => Refusal::Superseded,
        Wire::BadInfo => Refusal::BadInfo,
        Wire::Gone => Refusal::Gone,
        // An unknown reason, from a later version, is treated as a request to try again.
        Wire::Unspecified | Wire::Retry => Refusal::Retry,
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn a_message_without_sense_is_an_error() {
        let read = |message| from_master(message, &ContainerSupport::default());
        let message = |cluster: &[u8], message| rpc::MasterMessage {
            cluster_id: Bytes::copy_from_slice(cluster),
            term: 1,
            leader: 1,
            message,
        };
        let ping = rpc::master_message::Message::Ping(rpc::Ping::default());
        assert!(read(message(&[0; 16], Some(ping.clone()))).is_ok());
        assert!(read(message(&[0; 15], Some(ping))).is_err());
        assert!(read(message(&[0; 16], None)).is_err());
        // A master without a cluster may still say that it does not lead.
        let refused = rpc::master_message::Message::Refused(rpc::Refused::default());
        assert!(read(message(&[], Some(refused.clone()))).is_ok());
        assert!(read(message(&[1], Some(refused))).is_err());
        let nameless = rpc::master_message::Message::Attached(rpc::Attached::default());
        assert!(read(message(&[0; 16], Some(nameless))).is_err());
    }
}
