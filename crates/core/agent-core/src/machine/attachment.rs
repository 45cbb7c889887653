//! The agent's attachment to the leading master: handshake, fencing by cluster and term, refusals, pings.
//!
//! Every message of a master has a *fence*: its cluster and Raft term. The agent checkpoints the highest term that it
//! has attached in. Example: after attaching in term 8, it disconnects from a deposed leader of term 7.
//!
//! The agent numbers its reports on tasks (`report_seq`), and the masters number their commands (`command_seq`). The
//! handshake exchanges these numbers, so that each side resends what the other lacks.

use regency_types::{AgentId, DurationMs};

use super::connection::{Attachment, Connection, ReportsInFlight};
use super::state::Core;
use super::{commands, executors, removal, reports, subscriptions};
use crate::durable::Record;
use crate::launch::LaunchId;
use crate::message::{Adoption, AgentMessage, Fence, MasterMessage, Refusal};
use crate::step::{Action, Cx, StopReason, StreamNo};

pub(super) fn on_stream_opened(core: &mut Core, stream: StreamNo, cx: &mut Cx<'_>) {
    core.connection = Connection::Attaching(stream);
    let durable = &core.durable;
    let attach = AgentMessage::Attach {
        cluster: durable.cluster,
        agent_id: durable.agent_id.clone(),
        highest_term: durable.highest_term,
        report_seq: durable.report_seq,
        command_seq: durable.command_seq,
        digest: durable.digest(),
    };
    cx.act(Action::Send(stream, attach));
}

pub(super) fn on_stream_closed(core: &mut Core, stream: StreamNo) {
    if core.connection.stream() == Some(stream) {
        core.connection = Connection::Closed;
    }
}

/// Handles the arrival of part of a large message, behind which the master's ping is stuck. The bytes count as that
/// ping and get its pong, so that neither side times out on a slow link.
pub(super) fn on_receiving(core: &mut Core, stream: StreamNo, cx: &mut Cx<'_>) {
    let command_seq = core.durable.command_seq;
    if let Some(attachment) = core.connection.attached_mut()
        && attachment.stream == stream
    {
        attachment.last_contact_ms = cx.now_ms;
        cx.act(Action::Send(stream, AgentMessage::Pong { command_seq }));
    }
}

pub(super) fn on_master_message(
    core: &mut Core,
    stream: StreamNo,
    fence: Fence,
    message: MasterMessage,
    cx: &mut Cx<'_>,
) {
    if core.connection.stream() != Some(stream) {
        return;
    }
    if let MasterMessage::Refused {
        refusal,
        message,
        leader_address,
    } = message
    {
        return on_refused(core, fence, refusal, message, leader_address, cx);
    }
    if let MasterMessage::Attached {
        agent_id,
        applied_report_seq,
        ping_interval,
        ping_timeout,
        adoption,
    } = message
    {
        let attachment = Attachment {
            stream,
            fence,
            ping_interval,
            ping_timeout,
            last_contact_ms: cx.now_ms,
            sent_report_seq: applied_report_seq,
            reports_held_until_ms: None,
            in_flight: ReportsInFlight::default(),
        };
        return complete_handshake(core, attachment, agent_id, adoption, cx);
    }
    on_message_after_handshake(core, stream, fence, message, cx);
}

fn on_message_after_handshake(
    core: &mut Core,
    stream: StreamNo,
    fence: Fence,
    message: MasterMessage,
    cx: &mut Cx<'_>,
) {
    let Some(attachment) = core.connection.attached_mut() else {
        return core.disconnect("the master spoke before it answered the attachment", cx);
    };
    if attachment.fence != fence {
        let reason = format!(
            "attached to {:?}, but the stream speaks for {fence:?}",
            attachment.fence
        );
        return core.disconnect(reason, cx);
    }
    attachment.last_contact_ms = cx.now_ms;
    match message {
        MasterMessage::Commands(batch) => commands::execute_batch(core, batch, cx),
        // `seq` needs no checkpoint: after a restart, the handshake brings it again as `applied_report_seq`.
        MasterMessage::ReportsCommitted(seq) => {
            if seq >= attachment.in_flight.last_report_seq {
                attachment.in_flight = ReportsInFlight::default();
            }
            executors::forget_committed_exits(core, seq, cx);
        }
        MasterMessage::Ping { quorum_ack_age } => on_ping(core, quorum_ack_age, cx),
        MasterMessage::PingSchedule { interval, timeout } => {
            attachment.ping_interval = interval;
            attachment.ping_timeout = timeout;
        }
        MasterMessage::ResyncRequest { inventory } => {
            reports::send_resync(core, stream, inventory, cx)
        }
        MasterMessage::Reservations(encoded) => cx.step.store_reservations(encoded),
        MasterMessage::Shutdown(reason) => removal::on_removed(core, reason, cx),
        MasterMessage::DrainNotice(drain) => {
            // Each attachment begins with a drain notice, which usually changes nothing.
            if drain != core.durable.drain {
                core.record(Record::DrainNoted(drain), cx);
            }
        }
        MasterMessage::ExecutorMessage {
            framework,
            executor,
            data,
        } => subscriptions::forward_to_executor(core, &framework, &executor, data, cx),
        // These belong to the handshake, which `on_master_message` handles.
        MasterMessage::Attached { .. } | MasterMessage::Refused { .. } => {}
    }
}

/// Completes the handshake, unless the master has the wrong cluster, term or agent id.
///
/// A cluster that was restored from a backup has a new id. The agent accepts that id only if the master's `adoption`
/// names the agent's own cluster as the former one.
fn complete_handshake(
    core: &mut Core,
    attachment: Attachment,
    agent_id: AgentId,
    adoption: Option<Adoption>,
    cx: &mut Cx<'_>,
) {
    let fence = attachment.fence;
    let cluster = fence.cluster;
    if let Some(former_cluster) = core.durable.cluster.filter(|own_id| *own_id != cluster) {
        let Some(adoption) = adoption.filter(|adoption| adoption.former == former_cluster) else {
            let reason =
                format!("the master belongs to cluster {cluster}, this agent to another one");
            return core.disconnect(reason, cx);
        };
        join_adopting_cluster(core, fence, agent_id.clone(), adoption.command_seq, cx);
    }
    if let Err(reason) = check_term_and_agent_id(core, fence, &agent_id) {
        return core.disconnect(reason, cx);
    }
    checkpoint_term(core, fence, agent_id, cx);
    // In a new attachment, this is the last report that the masters have applied.
    let applied_seq = attachment.sent_report_seq;
    core.connection = Connection::Attached(attachment);
    if applied_seq > core.durable.report_seq {
        renumber_reports_above(core, applied_seq, cx);
    } else {
        executors::forget_committed_exits(core, applied_seq, cx);
    }
}

/// The error is the reason to disconnect.
fn check_term_and_agent_id(core: &Core, fence: Fence, agent_id: &AgentId) -> Result<(), String> {
    let term = fence.term;
    let durable = &core.durable;
    if term < durable.highest_term {
        return Err(format!(
            "the master leads term {term}, lower than {}",
            durable.highest_term
        ));
    }
    if durable
        .agent_id
        .as_ref()
        .is_some_and(|own_id| own_id != agent_id)
    {
        return Err(format!("the master takes this agent for {agent_id}"));
    }
    Ok(())
}

/// Checkpoints the move to the cluster that continues the agent's own, before the agent acts for that cluster.
fn join_adopting_cluster(
    core: &mut Core,
    fence: Fence,
    agent_id: AgentId,
    command_seq: u64,
    cx: &mut Cx<'_>,
) {
    core.record(
        Record::Adopted {
            cluster: fence.cluster,
            agent_id,
            term: fence.term,
            command_seq,
        },
        cx,
    );
}

/// Gives all reports new numbers above `applied_seq`, so that they are sent again. The masters applied that number
/// although this agent never assigned it, so they would skip reports up to it as duplicates.
fn renumber_reports_above(core: &mut Core, applied_seq: u64, cx: &mut Cx<'_>) {
    core.record(Record::ReportSeq(applied_seq), cx);
    let ids: Vec<LaunchId> = core.reports.values().cloned().collect();
    for id in ids {
        let report_seq = core.assign_report_seq(&id);
        core.record(Record::Renumbered(id, report_seq), cx);
    }
}

fn on_refused(
    core: &mut Core,
    fence: Fence,
    refusal: Refusal,
    message: String,
    leader: Option<String>,
    cx: &mut Cx<'_>,
) {
    match refusal {
        Refusal::NotLeader => {
            core.disconnect_with_leader_hint("the master does not lead", leader, cx)
        }
        Refusal::WrongCluster => {
            let reason = format!("the master belongs to another cluster: {message}");
            core.disconnect(reason, cx);
        }
        Refusal::Superseded => core.disconnect("a newer attachment took over", cx),
        Refusal::Retry => {
            let reason = format!("the master asks to retry: {message}");
            core.disconnect(reason, cx);
        }
        // The remaining refusals stop the agent, so they count only from a master that passes the fence.
        _ if !passes_fence(core, fence) => {
            core.disconnect(format!("a strange or stale master refuses: {message}"), cx);
        }
        Refusal::WrongEpoch => core.stop_agent(StopReason::WrongEpoch(message), cx),
        Refusal::BadInfo => core.stop_agent(StopReason::BadInfo(message), cx),
        Refusal::Gone => {
            if let Some(agent_id) = core.durable.agent_id.clone() {
                checkpoint_term(core, fence, agent_id, cx);
            }
            core.disconnect("this agent was removed", cx);
            removal::on_removed(core, message, cx);
        }
    }
}

/// Whether the master belongs to this agent's cluster and is not behind a term it attached under.
fn passes_fence(core: &Core, fence: Fence) -> bool {
    let durable = &core.durable;
    durable.cluster.is_none_or(|own_id| own_id == fence.cluster)
        && fence.term >= durable.highest_term
}

/// Checkpoints the cluster, the term and the agent id, if they are new.
fn checkpoint_term(core: &mut Core, fence: Fence, agent_id: AgentId, cx: &mut Cx<'_>) {
    let Fence { cluster, term, .. } = fence;
    let durable = &core.durable;
    let is_known = durable.cluster.is_some() && durable.agent_id.is_some();
    if !is_known || term > durable.highest_term {
        core.record(
            Record::Attached {
                cluster,
                agent_id,
                term,
            },
            cx,
        );
    }
}

/// Answers a ping, or leaves a leader that no majority of the masters has acknowledged for too long.
fn on_ping(core: &mut Core, quorum_ack_age: DurationMs, cx: &mut Cx<'_>) {
    let command_seq = core.durable.command_seq;
    let Some(attachment) = core.connection.attached() else {
        return;
    };
    if quorum_ack_age > attachment.quorum_ack_age_max() {
        let reason = format!("the leader showed no proof of a majority for {quorum_ack_age}");
        return core.disconnect(reason, cx);
    }
    let stream = attachment.stream;
    cx.act(Action::Send(stream, AgentMessage::Pong { command_seq }));
}

pub(super) fn disconnect_if_leader_is_silent(core: &mut Core, cx: &mut Cx<'_>) {
    let Some(attachment) = core.connection.attached() else {
        return;
    };
    if cx.now_ms >= attachment.silence_deadline_ms() {
        let reason = format!("the leader was silent for {}", attachment.ping_timeout);
        core.disconnect(reason, cx);
    }
}
