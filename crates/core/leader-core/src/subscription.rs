//! The retained task statuses that are resent to a framework when its stream opens.

use regency_state::State;
use regency_state::model::{Framework, MasterStatus};
use regency_types::{TaskId, TaskKey};

/// The statuses that the masters generated for the framework's tasks and that need no acknowledgement: refused
/// launches, and the ends of lost tasks. Skips those whose task id is live again, since they would be mistaken for that
/// task's end. A lost task is not live, even if an earlier update of it is still unacknowledged.
pub fn statuses<'a>(
    state: &'a State,
    framework: &'a Framework,
) -> impl Iterator<Item = &'a MasterStatus> {
    let is_live = |status: &MasterStatus| {
        TaskId::new(&status.task_id).is_ok_and(|task| {
            let key = TaskKey {
                framework: framework.id.clone(),
                task,
            };
            state.task(&key).is_some_and(|task| !task.is_terminal())
        })
    };
    let retained = framework
        .statuses_to_resend
        .iter()
        .map(|(_, status)| status);
    retained.filter(move |status| !is_live(status))
}
