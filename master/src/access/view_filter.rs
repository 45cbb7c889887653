//! The filter of state and events by a caller's view ACLs (Mesos: `ObjectApprovers`).
//!
//! The state is filtered before any view reads it, so that no view can omit the check.

use std::sync::Arc;

use regency_auth::{AccessDenied, Action, Caller};
use regency_state::model::{Executor, Framework, OwnedId, Task};
use regency_state::{State, Visibility};
use regency_types::FrameworkId;
use regency_wire::v1::Resource;
use regency_wire::v1::master::Event;

use super::permissions::{executor_user, framework_user, task_user};
use crate::query::explain::ExplainInput;
use crate::query::v1::events::{EventOwner, OperatorEvent};
use crate::query::{self, LocalState, MasterIdentity, View};

/// The ACL actions that hide frameworks, tasks and executors.
const WORKLOAD_ACTIONS: [Action; 3] = [
    Action::ViewFrameworks,
    Action::ViewTasks,
    Action::ViewExecutors,
];

/// The view permissions of one caller. The default hides nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct ViewFilter {
    caller: Caller,
    /// Whether the ACL `get_quotas` decides which roles are visible, instead of `view_roles`.
    is_quota_view: bool,
}

impl ViewFilter {
    pub(crate) fn for_caller(caller: &Caller) -> Self {
        Self {
            caller: caller.clone(),
            is_quota_view: false,
        }
    }

    /// For the view of quotas.
    pub(crate) fn for_quotas(caller: &Caller) -> Self {
        Self {
            caller: caller.clone(),
            is_quota_view: true,
        }
    }

    fn role_action(&self) -> Action {
        if self.is_quota_view {
            Action::GetQuotas
        } else {
            Action::ViewRoles
        }
    }

    /// Whether nothing is hidden.
    pub(crate) fn hides_nothing(&self) -> bool {
        let others = [
            self.role_action(),
            Action::ViewFlags,
            Action::GetMaintenanceSchedules,
            Action::GetMaintenanceStatuses,
        ];
        WORKLOAD_ACTIONS
            .into_iter()
            .chain(others)
            .all(|action| self.caller.is_allowed_for_all_objects(action))
    }

    /// Requires all view permissions, for a response that may name any framework or role and cannot be filtered.
    pub(crate) fn authorize_unfiltered_view(&self) -> Result<(), AccessDenied> {
        WORKLOAD_ACTIONS
            .into_iter()
            .chain([self.role_action()])
            .try_for_each(|action| self.caller.authorize_all(action))
    }

    /// Removes what is hidden. That costs O(size of the state), unless nothing is hidden.
    pub(crate) fn filter(
        &self,
        state: &mut State,
        local: &mut LocalState,
        identity: &mut Arc<MasterIdentity>,
    ) {
        if self.hides_nothing() {
            return;
        }
        *state = state.filtered(self);
        let roles = query::role::totals(&View {
            state,
            local,
            identity,
        })
        .into_keys();
        local.hidden_roles = roles
            .filter(|role| !self.role(role))
            .map(str::to_owned)
            .collect();
        if !self.caller.may(Action::ViewFlags, None) {
            Arc::make_mut(identity).flags.clear();
        }
    }

    /// Removes what the caller may not see from the data with which `regency explain` answers a query about a task.
    ///
    /// Do not use the result for a query about a role or a framework. Those answers come from the allocator's view of
    /// the cluster, which is not filtered here, so they require [`Self::authorize_unfiltered_view`].
    pub(crate) fn filter_tasks(&self, input: &mut ExplainInput) {
        if self.hides_nothing() {
            return;
        }
        input.state = input.state.filtered(self);
        if self.caller.is_allowed_for_all_objects(Action::ViewTasks) {
            return;
        }
        // An explanation may quote the status of a refused launch or a lost task. Such a status does not name the task's
        // user, which the ACL needs, so the caller sees only those of its own frameworks.
        let is_own = |id: &FrameworkId| {
            let owner = input.state.owner(&OwnedId::Framework(id.clone()));
            owner.is_some() && owner == self.caller.principal()
        };
        let ids = input
            .state
            .frameworks()
            .map(|framework| framework.id.clone());
        input.frameworks_with_visible_statuses = Some(ids.filter(is_own).collect());
    }

    /// The event as this caller may see it.
    pub(crate) fn visible_event(
        &self,
        operator_event: &OperatorEvent,
        owner: Option<&EventOwner>,
    ) -> Option<Event> {
        let is_visible = owner.is_none_or(|owner| self.shows_event(operator_event, owner));
        if !is_visible {
            return None;
        }
        let mut event = operator_event.event();
        if let Some(added) = &mut event.agent_added {
            let agent = &mut added.agent;
            for resources in [
                &mut agent.agent_info.resources,
                &mut agent.total_resources,
                &mut agent.allocated_resources,
                &mut agent.offered_resources,
            ] {
                resources.retain(|resource| self.shows_resource(resource));
            }
        }
        Some(event)
    }

    /// A resource is hidden if it is reserved for a hidden role, or allocated to one.
    fn shows_resource(&self, resource: &Resource) -> bool {
        let reserved = resource
            .reservations
            .last()
            .map(|reservation| reservation.role());
        let allocated = resource.allocation_info.as_ref().map(|info| info.role());
        reserved.is_none_or(|role| self.role(role)) && allocated.is_none_or(|role| self.role(role))
    }

    /// Whether the caller may see the framework of an event, and its task if it has one.
    fn shows_event(&self, event: &OperatorEvent, owner: &EventOwner) -> bool {
        let EventOwner {
            framework,
            user,
            executor,
        } = owner;
        if !self.shows_framework(framework, user) {
            return false;
        }
        event
            .task()
            .is_none_or(|task| self.shows_task(user, task, executor.as_ref()))
    }

    /// Built-in frameworks are always shown: they run the tasks of all users, who must be able to find their own tasks.
    fn shows_framework(&self, id: &FrameworkId, user: &str) -> bool {
        regency_workload::framework::is_builtin_id(id.as_str())
            || self
                .caller
                .may(Action::ViewFrameworks, Some(framework_user(user)))
    }

    fn shows_task(
        &self,
        default_user: &str,
        task: &Task,
        executor: Option<&Arc<Executor>>,
    ) -> bool {
        if self.caller.is_allowed_for_all_objects(Action::ViewTasks) {
            return true;
        }
        let mut info = query::task::task_info_without_secrets(task);
        info.executor =
            executor.map(|executor| query::executor::executor_info_without_secrets(executor));
        self.caller
            .may(Action::ViewTasks, Some(task_user(&info, default_user)))
    }
}

impl Visibility for ViewFilter {
    fn framework(&self, framework: &Framework) -> bool {
        self.shows_framework(&framework.id, &framework.spec.user)
    }

    fn task(&self, framework: &Framework, task: &Task, executor: Option<&Arc<Executor>>) -> bool {
        self.shows_task(&framework.spec.user, task, executor)
    }

    fn executor(&self, framework: &Framework, executor: &Executor) -> bool {
        let info = query::executor::executor_info_without_secrets(executor);
        self.caller.may(
            Action::ViewExecutors,
            Some(executor_user(&info, &framework.spec.user)),
        )
    }

    fn role(&self, role: &str) -> bool {
        self.caller.may(self.role_action(), Some(role))
    }

    fn maintenance_schedule(&self) -> bool {
        self.caller.may(Action::GetMaintenanceSchedules, None)
    }

    fn maintenance_status(&self) -> bool {
        self.caller.may(Action::GetMaintenanceStatuses, None)
    }
}
