//! The start of an admitted agent's session: compares its cursors and digest with the state, and requests a resync if
//! they differ.
//!
//! Commands to an agent and reports from it are numbered, and the highest number of each is a *cursor*. The *digest* is a
//! hash of the agent's tasks and executors, and a *resync* is their full list.
//!
//! A restore from a backup gives the cluster a new id, so agents first attach with that of the *former* cluster. They may
//! run tasks that the backup lacks, and are asked for an *inventory*: a resync that includes the launch descriptions.

use regency_state::State;
use regency_state::model::{Agent, AgentPhase};
use regency_types::AgentId;
use regency_types::digest::{Digest, DigestBuilder};

use super::message::{Adoption, OutboundMessage, Reason};
use super::{
    AttachRequest, AttachedSession, Attachment, LastDrainNotice, LeaderContext, Notice, Phase, Step,
};

/// Attaches an admitted agent, and returns the next phase of its session. Nothing is sent here: `step` collects the
/// messages and other actions, which the caller carries out.
pub(super) fn open(
    agent: AgentId,
    leader: LeaderContext,
    attach: &AttachRequest,
    state: &State,
    step: &mut Step,
) -> Phase {
    let Some(record) = state.agent(&agent) else {
        return step.end();
    };
    if matches!(record.phase, AgentPhase::Down { .. }) {
        // Its machine was taken down since it was admitted.
        return step.refuse(Reason::Retry, "the agent's machine is down for maintenance");
    }
    let former = attach.former_cluster(leader.cluster);
    let term = state.term();
    step.send(OutboundMessage::Attached {
        agent: agent.clone(),
        applied_report_seq: record.report_seq,
        // An adoption tells an agent of the former cluster that it now belongs to the restored one.
        adoption: former.map(|former| Adoption {
            former,
            command_seq: record.confirmed_seq,
        }),
        master_hostname: term.map_or_else(String::new, |term| term.master.hostname.clone()),
    });
    let decision = ResyncDecision::new(state, record, attach, former.is_some());
    if decision.digests_differ {
        step.note(Notice::DigestsDiffer);
    }
    if decision.needs_resync {
        let inventory = decision.inventory;
        step.send(OutboundMessage::ResyncRequest { inventory });
    }
    let attachment = if former.is_some() {
        Attachment::Adopted
    } else if decision.needs_resync {
        Attachment::Resynced
    } else {
        Attachment::Agreed
    };
    step.note(Notice::Attached(attachment));
    let mut attached = AttachedSession {
        agent,
        sent_command_seq: decision.sent_command_seq,
        last_drain_notice: LastDrainNotice::NotSent,
        sent_reservations: None,
        pending_entries: None,
    };
    attached.send_changes(state, step);
    Phase::Attached(attached)
}

/// The result of comparing an agent with its record: whether to request a resync, and the first command to send.
#[derive(Debug, Clone, Copy)]
struct ResyncDecision {
    /// Whether the agent must list all its tasks and executors.
    needs_resync: bool,
    /// Whether the list must include their launch descriptions.
    inventory: bool,
    /// Whether its cursors agree with the state and its tasks do not.
    digests_differ: bool,
    /// The number above which commands are sent. `None`: none is sent until the agent has reported which numbers it has
    /// used.
    sent_command_seq: Option<u64>,
}

impl ResyncDecision {
    /// Compares an agent's attach request with its record in the state.
    fn new(
        state: &State,
        record: &Agent,
        attach: &AttachRequest,
        is_from_former_cluster: bool,
    ) -> Self {
        // `awaits_inventory` covers an agent that took the new cluster id, but lost its stream before it had answered.
        let inventory = record.awaits_inventory || is_from_former_cluster;
        // The agent has executed commands that this state does not know, as when the state comes from a backup.
        let is_ahead = attach.command_seq > record.command_seq;
        // The state has applied reports with numbers that the agent no longer knows it has used.
        let has_lost_reports = attach.report_seq < record.report_seq;
        let cursors_agree =
            attach.command_seq == record.command_seq && attach.report_seq == record.report_seq;
        // While commands or reports are under way, the digests differ for that reason alone.
        let digests_differ = !inventory
            && cursors_agree
            && attach
                .digest
                .is_some_and(|theirs| theirs != digest(state, record));
        Self {
            needs_resync: inventory || is_ahead || has_lost_reports || digests_differ,
            inventory,
            digests_differ,
            sent_command_seq: (!inventory && !is_ahead).then_some(attach.command_seq),
        }
    }
}

/// Whether an attached agent must reattach: it was marked unreachable while it was silent, and is now sending again on
/// its old stream.
pub(super) fn must_attach_again(state: &State, agent: &AgentId) -> bool {
    let known = state.agent(agent);
    known.is_some_and(|agent| !agent.is_registered())
}

/// The digest over an agent's tasks and executors as the state has them.
#[must_use]
pub fn digest(state: &State, agent: &Agent) -> Digest {
    let mut digest = DigestBuilder::default();
    for key in &agent.tasks {
        if let Some(task) = state.task(key) {
            // Only the masters mark a task as unreachable.
            let state_on_agent = task.state_before_unreachable.unwrap_or(task.state);
            digest.add_task(
                key,
                task.generation,
                state_on_agent,
                task.unacked.as_ref().map(|u| u.uuid),
            );
        }
    }
    for (key, executor) in &agent.executors {
        digest.add_executor(&key.framework, &key.executor, executor.instance);
    }
    digest.finish()
}
