//! The inventory of an agent, for tests of restores.

use regency_state::model::Task;
use regency_state::{InventoryTask, LastStatus, TaskReport, TaskSpec};

/// A task of a lost state as its agent reports it, with all updates acknowledged.
#[must_use]
pub fn inventory_task(task: &Task) -> InventoryTask {
    InventoryTask {
        report: TaskReport {
            report_seq: 0,
            task: task.key.clone(),
            generation: task.generation,
            task_seq: task.task_seq,
            head: None,
            latest_state: task.state_before_unreachable.unwrap_or(task.state),
        },
        spec: Some(TaskSpec {
            task: task.key.task.clone(),
            agent: task.agent.clone(),
            name: task.name.clone(),
            resources: task.resources.clone(),
            executor: None,
            info: task.info.to_bytes(),
        }),
        role: Some(task.role.clone()),
        last_status: Some(LastStatus {
            task_seq: task.task_seq,
            status: task.status.clone(),
        }),
    }
}
