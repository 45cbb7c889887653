//! Log lines and metrics for events in the sessions of agents.

use regency_leader_core::agent_conflict::Claim;
use regency_leader_core::session::message::InboundMessage;
use regency_leader_core::session::{Attachment, Notice, Session};
use regency_state::{State, TaskReport};

use crate::metrics;
use crate::metrics::mesos::{self, Count, count_either};

pub(super) fn log_and_count(session: &Session, notice: Notice) {
    match notice {
        Notice::Attached(attachment) => {
            let result = match attachment {
                Attachment::Adopted => "adopted",
                Attachment::Resynced => "resynced",
                Attachment::Agreed => "attached",
            };
            ::metrics::counter!(metrics::ATTACHMENTS, metrics::RESULT => result).increment(1);
            let has_id_already = session.attach().agent.is_some();
            count_either(
                has_id_already,
                Count::MessagesReregisterAgent,
                Count::MessagesRegisterAgent,
            );
        }
        Notice::DigestsDiffer => {
            ::metrics::counter!(metrics::DIGEST_MISMATCHES).increment(1);
            tracing::warn!(
                agent_id = session.agent().map(tracing::field::display),
                "agent tasks differ from replicated state; resyncing"
            );
        }
        Notice::PlaceTaken(incumbent) if incumbent.claim == Claim::Address => tracing::warn!(
            agent_id = %incumbent.agent,
            address = %incumbent.address,
            "refused another agent with the same address"
        ),
        Notice::PlaceTaken(incumbent) => tracing::warn!(
            agent_id = %incumbent.agent,
            address = %incumbent.address,
            newcomer = session.attach().spec.address,
            boot = %session.attach().boot,
            "refused a copy of an agent"
        ),
        Notice::UnexpectedOutcome(other) => {
            tracing::error!(?other, "agent registration failed: unexpected outcome");
        }
        Notice::TooLarge { command, message } => {
            tracing::error!(command, error = %message, "cannot commit agent report");
        }
        Notice::CommandUnknown { command_seq } => tracing::error!(
            agent_id = session.agent().map(tracing::field::display),
            command_seq,
            "agent command refers to an unknown task"
        ),
    }
}

/// Counts an agent's status updates and executor exits under Mesos' metric keys.
pub(super) fn count_message(message: &InboundMessage, state: &State) {
    match message {
        InboundMessage::Reports { reports, .. } => {
            mesos::count_n(Count::MessagesStatusUpdate, reports.len() as u64);
            for TaskReport { task, .. } in reports {
                let is_known = state.task(task).is_some();
                count_either(is_known, Count::ValidUpdates, Count::InvalidUpdates);
            }
        }
        InboundMessage::ExecutorExits { exits, .. } => {
            mesos::count_n(Count::MessagesExitedExecutor, exits.len() as u64);
        }
        InboundMessage::Pong { .. } | InboundMessage::Resync { .. } => {}
    }
}
