//! Splitting of agents' reports on tasks and executors into log entries of bounded size.
//!
//! Incremental reports are simply divided. A resync cannot be, since an item that it omits counts as gone. If it is too
//! large, each entry lists all items but carries the large fields of only some.
//!
//! A *resync* is the list of all tasks or executors of an agent. An *inventory* is one that also describes their
//! launches, which a cluster needs after a restore. The *head* of a report is the task's oldest unacknowledged
//! update.

use std::collections::BTreeSet;

use regency_state::{
    ApplyReports, InventoryTask, ReportedExecutor, ResyncAgent, ResyncExecutors, TakeInventory,
    TaskReport,
};
use regency_types::{BATCH_BYTES_MAX, BatchLimit, split_into_batches};

/// Most reports of one agent in one log entry.
const REPORTS_MAX: usize = 512;
/// Upper estimate of the bytes for ids and numbers of a report, or of the entry itself.
const OVERHEAD_BYTES: usize = 1024;

/// Returns the maximum bytes of reports per entry, for a log that accepts `proposal_bytes_max`.
#[must_use]
pub fn entry_bytes_max(proposal_bytes_max: usize) -> usize {
    // A quarter is left for what the size estimates omit.
    BATCH_BYTES_MAX.min(proposal_bytes_max / 4 * 3)
}

/// Returns the maximum size of one update's status, for a log that accepts `proposal_bytes_max`.
#[must_use]
pub fn status_bytes_max(proposal_bytes_max: usize) -> usize {
    proposal_bytes_max.saturating_sub(2 * OVERHEAD_BYTES)
}

/// Splits incremental reports on tasks.
#[must_use]
pub fn split_reports(command: ApplyReports, bytes_max: usize) -> Vec<ApplyReports> {
    let max = BatchLimit {
        items: REPORTS_MAX,
        bytes: bytes_max,
    };
    let reports = split_into_batches(command.reports, max, size);
    let reports = reports.into_iter();
    reports
        .map(|reports| ApplyReports {
            agent: command.agent.clone(),
            reports,
            ..command
        })
        .collect()
}

/// Splits a resync of all tasks of an agent. Every entry lists every task, so that each can be applied alone; a status
/// that one entry omits is carried by another.
#[must_use]
pub fn split_resync(command: ResyncAgent, bytes_max: usize) -> Vec<ResyncAgent> {
    let parts = distribute_payloads(&command.tasks, bytes_max, status_bytes, strip_update);
    let last = parts.len() - 1;
    let parts = parts.into_iter().enumerate();
    parts
        .map(|(nth, tasks)| ResyncAgent {
            agent: command.agent.clone(),
            // Only the last entry raises the number of the agent's last applied report; 0 leaves it unchanged. So a
            // leader that takes over partway requests the resync again.
            report_seq: if nth == last { command.report_seq } else { 0 },
            tasks,
            ..command
        })
        .collect()
}

/// Splits the inventory of an agent after a restore.
#[must_use]
pub fn split_inventory(command: TakeInventory, bytes_max: usize) -> Vec<TakeInventory> {
    let bytes = |task: &InventoryTask| {
        status_bytes(&task.report)
            + task
                .last_status
                .as_ref()
                .map_or(0, |last| last.status.len())
            + task.spec.as_ref().map_or(0, |spec| spec.info.len())
    };
    let parts = distribute_payloads(&command.tasks, bytes_max, bytes, |task| {
        task.spec = None;
        task.last_status = None;
        strip_update(&mut task.report);
    });
    let last = parts.len() - 1;
    let parts = parts.into_iter().enumerate();
    parts
        .map(|(nth, tasks)| TakeInventory {
            agent: command.agent.clone(),
            continues_in_next_entry: nth < last,
            tasks,
            ..command
        })
        .collect()
}

/// Splits a resync of all executors of an agent.
#[must_use]
pub fn split_executors(command: ResyncExecutors, bytes_max: usize) -> Vec<ResyncExecutors> {
    let bytes =
        |executor: &ReportedExecutor| executor.spec.as_ref().map_or(0, |spec| spec.info.len());
    let parts = distribute_payloads(&command.executors, bytes_max, bytes, |executor| {
        executor.spec = None;
    });
    let last = parts.len() - 1;
    let parts = parts.into_iter().enumerate();
    parts
        .map(|(nth, executors)| ResyncExecutors {
            agent: command.agent.clone(),
            continues_in_next_entry: nth < last,
            executors,
            ..command
        })
        .collect()
}

/// Upper estimate of the bytes that a report takes in an entry.
pub(crate) fn size(report: &TaskReport) -> usize {
    OVERHEAD_BYTES + status_bytes(report)
}

/// Removes a report's update along with the update's number, for which 0 means none.
fn strip_update(report: &mut TaskReport) {
    report.head = None;
    report.task_seq = 0;
}

fn status_bytes(report: &TaskReport) -> usize {
    report.head.as_ref().map_or(0, |head| head.status.len())
}

/// Returns one or more copies of `items`. Each keeps the payloads of one batch of items, and has
/// the others stripped. With capitals for items that have their payload, `[A, B, C]` may become
/// `[A, B, c]` and `[a, b, C]`.
fn distribute_payloads<T: Clone>(
    items: &[T],
    bytes_max: usize,
    bytes: impl Fn(&T) -> usize,
    strip_payload: impl Fn(&mut T),
) -> Vec<Vec<T>> {
    let max = BatchLimit {
        items: usize::MAX,
        bytes: bytes_max,
    };
    let with_payload = (0..items.len()).filter(|index| bytes(&items[*index]) > 0);
    let batches = split_into_batches(with_payload, max, |index| bytes(&items[*index]));
    if batches.len() <= 1 {
        return vec![items.to_vec()];
    }
    let batches = batches.into_iter().map(BTreeSet::from_iter);
    batches
        .map(|batch: BTreeSet<usize>| {
            let mut part = items.to_vec();
            let entries = part.iter_mut().enumerate();
            for (_, item) in entries.filter(|(index, _)| !batch.contains(index)) {
                strip_payload(item);
            }
            part
        })
        .collect()
}
