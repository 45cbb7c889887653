//! Filtering of frameworks, executors and tasks by the caller's view ACLs, as in Mesos (slave/http.cpp).

use std::collections::BTreeMap;

use regency_auth::{Action, Caller};
use regency_types::FrameworkId;

use crate::state::model::{Framework, user_or_default};

/// Removes what the caller may not view. Hiding a framework or an executor also hides everything in it.
pub(super) fn frameworks(
    mut frameworks: BTreeMap<FrameworkId, Framework>,
    caller: &Caller,
) -> BTreeMap<FrameworkId, Framework> {
    frameworks.retain(|_, framework| {
        let Framework {
            info,
            executors,
            completed,
            ..
        } = framework;
        // The ACLs decide by the user that a thing runs as, which defaults to that of its framework.
        let may = |action, user: Option<&str>| {
            caller.is_allowed_for_all_objects(action)
                || caller.may(action, Some(&user_or_default(user, info)))
        };
        if !may(Action::ViewFrameworks, None) {
            return false;
        }
        for list in [executors, completed] {
            list.retain(|executor| may(Action::ViewExecutors, executor.user()));
            for executor in list {
                for tasks in [
                    &mut executor.queued,
                    &mut executor.launched,
                    &mut executor.terminated,
                    &mut executor.completed,
                ] {
                    tasks.retain(|task| may(Action::ViewTasks, task.user.as_deref()));
                }
            }
        }
        true
    });
    frameworks
}
