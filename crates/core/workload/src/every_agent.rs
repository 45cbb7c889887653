//! The recognition of instances of apps with `everyAgent`. They do not keep an agent from counting
//! as empty or idle.
//!
//! Such an app, a log shipper for example, runs one task on each agent. Its tasks are recognized by their ids alone.

use regency_state::model::Agent;
use regency_types::TaskKey;

use crate::framework::SERVICES;

/// The end of the task ids of `everyAgent` apps. Other apps number their launches from 1, so their ids never end
/// like this. Running tasks keep their ids, so the suffix is a stored format.
pub const TASK_ID_SUFFIX: &str = "._app.0";

/// Whether a task belongs to an `everyAgent` app.
#[must_use]
pub fn is_instance(task: &TaskKey) -> bool {
    task.task.as_str().ends_with(TASK_ID_SUFFIX) && SERVICES.has_id(task.framework.as_str())
}

/// Whether an agent has a task that belongs to no `everyAgent` app.
#[must_use]
pub fn has_ordinary_tasks(agent: &Agent) -> bool {
    !agent.tasks.iter().all(is_instance)
}
