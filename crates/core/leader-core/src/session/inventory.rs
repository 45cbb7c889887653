//! The first log entries for an agent's inventory: the list of all that it runs, which it sends to a cluster that was
//! restored from a backup.
//!
//! These entries free what has ended on the agent since the backup, and record its frameworks, reservations and
//! volumes. Later entries can then add its running executors and tasks.

use regency_state::model::Agent;
use regency_state::{Command, PrepareInventory, RecoveredFramework, ReportedExecutor, TaskReport};
use regency_types::{BatchLimit, split_into_batches};

use super::message::Inventory;

/// One entry, or several if the descriptions of the frameworks take more than `bytes_max`. Several entries differ only
/// in their frameworks.
pub(super) fn prepare_inventory_entries(
    agent: &Agent,
    command_seq: u64,
    inventory: &Inventory,
    executors: &[ReportedExecutor],
    bytes_max: usize,
) -> Vec<Command> {
    // A task's pending update (`head`, numbered `task_seq`) and an executor's `spec` are left for the later entries.
    let tasks = inventory.tasks.iter().map(|task| TaskReport {
        task_seq: 0,
        head: None,
        ..task.report.clone()
    });
    let executors = executors.iter().map(|executor| ReportedExecutor {
        spec: None,
        ..executor.clone()
    });
    // Reservations and volumes are called checkpointed resources, as in Mesos. If the agent has no record of them,
    // its ended tasks show which ones it had.
    let reserved_by_ended_tasks = inventory
        .tasks
        .iter()
        .filter(|task| inventory.checkpointed.is_none() && task.report.latest_state.is_terminal())
        .filter_map(|task| task.spec.as_ref())
        .map(|spec| spec.resources.checkpointed())
        .filter(|resources| !resources.is_empty());
    let entry = PrepareInventory {
        agent: agent.id.clone(),
        epoch: agent.epoch,
        command_seq,
        tasks: tasks.collect(),
        executors: executors.collect(),
        unknown_frameworks: Vec::new(),
        checkpointed: inventory.checkpointed.clone(),
        reservations_of_ended_tasks: reserved_by_ended_tasks.collect(),
    };
    if inventory.frameworks.is_empty() {
        return vec![Command::PrepareInventory(entry)];
    }
    let limit = BatchLimit {
        items: usize::MAX,
        bytes: bytes_max,
    };
    let size = |framework: &RecoveredFramework| framework.spec.info.len();
    split_into_batches(inventory.frameworks.clone(), limit, size)
        .into_iter()
        .map(|unknown_frameworks| {
            Command::PrepareInventory(PrepareInventory {
                unknown_frameworks,
                ..entry.clone()
            })
        })
        .collect()
}
