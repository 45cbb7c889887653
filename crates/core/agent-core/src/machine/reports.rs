//! Reports to the master about tasks and executors: batching, flow control, and full resyncs.
//!
//! A *report* has a task's newest state and its oldest status update that the framework has not acknowledged.
//! Reports and the exits of executors are numbered by `report_seq`. They are *in flight* from being sent until the
//! masters have committed them. A task or executor whose framework is gone is not reported.
//!
//! A report that would only repeat the oldest update, with a newer state of a living task, is *held back* briefly. The
//! acknowledgement mostly comes first, and one report then has both that state and the next update.

use bytes::Bytes;
use regency_types::BATCH_BYTES_MAX;

use super::connection::ReportsInFlight;
use super::state::Core;
use crate::executor::ExecutorPhase;
use crate::launch::LaunchId;
use crate::message::{AgentMessage, Report};
use crate::step::{Action, Cx, StreamNo};

/// Most reports in one message; the rest goes into the next one.
pub(super) const REPORTS_PER_MESSAGE_MAX: usize = 256;

/// The `report_seq` of each report in a resync, which has one number as a whole.
pub(super) const UNNUMBERED: u64 = 0;

/// Sends the master a full list of the agent's tasks and executors. With `inventory`, which masters request after a
/// restore, each report also has its task's `TaskInfo`.
pub(super) fn send_resync(core: &mut Core, stream: StreamNo, inventory: bool, cx: &mut Cx<'_>) {
    let durable = &core.durable;
    let tasks = durable
        .tasks
        .iter()
        .filter(|(_, task)| !task.is_framework_gone)
        .filter_map(|(id, task)| {
            let mut report = task_report(core, id, UNNUMBERED)?;
            if inventory {
                report.task_info = task.launch.task_info.clone();
            }
            Some(report)
        })
        .collect();
    let executors = durable
        .executors
        .iter()
        .filter(|(_, executor)| !executor.is_framework_gone && !executor.is_ended())
        .map(|(id, executor)| (id.clone(), executor.info.clone()))
        .collect();
    let resync = AgentMessage::Resync {
        executors,
        report_seq: durable.report_seq,
        command_seq: durable.command_seq,
        tasks,
        inventory,
    };
    let report_seq = durable.report_seq;
    if let Some(attached) = core.connection.attached_mut() {
        // The resync covers all reports so far, so they need not be sent.
        attached.sent_report_seq = report_seq;
    }
    cx.act(Action::Send(stream, resync));
}

pub(super) fn task_report(core: &Core, id: &LaunchId, report_seq: u64) -> Option<Report> {
    let task = core.durable.tasks.get(id)?;
    Some(Report {
        report_seq,
        id: id.clone(),
        container: task.launch.container,
        parent: task.launch.parent,
        executor_pid: task.executor_pid,
        executor: task.launch.executor.clone(),
        description: task.description.clone(),
        oldest_unacknowledged_update: task.updates.front().cloned(),
        latest_state: task.reported_state(),
        task_info: Bytes::new(),
    })
}

/// Sends the reports that were not sent yet, as far as flow control allows.
pub(super) fn flush(core: &mut Core, cx: &mut Cx<'_>) {
    if let Some(attached) = core.connection.attached_mut() {
        let held_until_ms = &mut attached.reports_held_until_ms;
        held_until_ms.take_if(|until_ms| *until_ms <= cx.now_ms);
    }
    let attached = core.connection.attached();
    let Some(attached) = attached.filter(|it| it.reports_held_until_ms.is_none()) else {
        return;
    };
    let stream = attached.stream;
    let mut batcher = ReportBatcher {
        command_seq: core.durable.command_seq,
        in_flight: attached.in_flight,
        ..ReportBatcher::default()
    };
    let sent_up_to_seq = batcher.push_all_after(core, attached.sent_report_seq);
    batcher.close_batch();
    if let Some(attached) = core.connection.attached_mut() {
        attached.sent_report_seq = attached.sent_report_seq.max(sent_up_to_seq);
        attached.in_flight = batcher.in_flight;
    }
    for message in batcher.messages {
        cx.act(Action::Send(stream, message));
    }
}

/// Packs consecutive reports into messages of limited size, and counts them as in flight.
#[derive(Default)]
struct ReportBatcher {
    /// The number of the last command that the agent has checkpointed, which each message confirms.
    command_seq: u64,
    in_flight: ReportsInFlight,
    messages: Vec<AgentMessage>,
    /// The reports for the next message.
    batch: Vec<Report>,
    batch_bytes: usize,
}

impl ReportBatcher {
    /// Adds the reports and exits after `sent_seq`, until too much is in flight. Returns the number up to which
    /// nothing is left to send.
    fn push_all_after(&mut self, core: &Core, sent_seq: u64) -> u64 {
        for (&report_seq, id) in core.reports.range(sent_seq.saturating_add(1)..) {
            if self.in_flight.is_full() {
                return self.in_flight.last_report_seq;
            }
            if let Some(exit) = executor_exit(core, id, report_seq) {
                self.push_exit(exit, report_seq);
            } else if let Some(report) = task_report(core, id, report_seq)
                && report.oldest_unacknowledged_update.is_some()
            {
                self.push_report(report);
            }
        }
        core.durable.report_seq
    }

    fn push_report(&mut self, report: Report) {
        let bytes = report.bytes();
        if self.batch.len() == REPORTS_PER_MESSAGE_MAX || self.batch_bytes + bytes > BATCH_BYTES_MAX
        {
            self.close_batch();
        }
        if self.batch.is_empty() {
            self.in_flight.messages += 1;
        }
        self.in_flight.bytes += bytes;
        self.in_flight.last_report_seq = report.report_seq;
        self.batch_bytes += bytes;
        self.batch.push(report);
    }

    /// The reports before an exit are sent first: the masters skip a lower number after a higher one.
    fn push_exit(&mut self, exit: AgentMessage, report_seq: u64) {
        self.close_batch();
        self.in_flight.messages += 1;
        self.in_flight.last_report_seq = report_seq;
        self.messages.push(exit);
    }

    fn close_batch(&mut self) {
        if self.batch.is_empty() {
            return;
        }
        self.messages.push(AgentMessage::Reports {
            reports: std::mem::take(&mut self.batch),
            command_seq: self.command_seq,
        });
        self.batch_bytes = 0;
    }
}

fn executor_exit(core: &Core, id: &LaunchId, report_seq: u64) -> Option<AgentMessage> {
    match core.durable.executors.get(id)?.phase {
        ExecutorPhase::Ended(exit) => Some(AgentMessage::ExecutorExit {
            report_seq,
            executor: id.clone(),
            exit,
            command_seq: core.durable.command_seq,
        }),
        ExecutorPhase::Intended | ExecutorPhase::Ready | ExecutorPhase::Started(_) => None,
    }
}
