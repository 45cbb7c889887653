//! Authorization of writes: the ACL action and object of each, as in Mesos' `src/master/authorization.cpp`.
//!
//! An ACL allows a principal an *action* on an *object*, which is usually a role, a user or another principal.
//!
//! * `authorize(action, Some(name))` checks one object. A missing owner or creator has the name `""`.
//! * `authorize(action, None)` has no object, so it skips the ACL entries that list objects by name.
//! * `authorize_all(action)` requires every object, so the denial of a single name refuses it too.

use prost::Message as _;
use regency_auth::{AccessDenied, Action, Caller, operation};
use regency_resources::{Reservation, Resources};
use regency_state::model::{Framework, FrameworkSpec, OwnedId, RoleConfig};
use regency_state::{Command, ResourceOperation, State, UpdatePool};
use regency_types::TaskKey;
use regency_wire::v1::{CommandInfo, ExecutorInfo, FrameworkInfo, TaskInfo};

/// Whether the caller has `view_endpoints`, or may see all tasks, from which the endpoints follow anyway.
pub(crate) fn may_view_all_endpoints(caller: &Caller) -> bool {
    (caller.is_allowed_for_all_objects(Action::ViewTasks)
        && caller.is_allowed_for_all_objects(Action::ViewFrameworks))
        || caller
            .acls()
            .is_some_and(|acls| acls.allows(caller.principal(), Action::ViewEndpoints, None))
}

/// Authorizes the command of an operator.
pub(crate) fn authorize_command(
    caller: &Caller,
    state: &State,
    command: &Command,
) -> Result<(), AccessDenied> {
    let authorize_action = |action| caller.authorize(action, None);
    let authorize_quota = |role: &str| caller.authorize(Action::UpdateQuotas, Some(role));
    match command {
        Command::TeardownFramework(c) => match state.framework(&c.framework) {
            Some(_) => {
                let owner = state.owner(&OwnedId::Framework(c.framework.clone()));
                caller.authorize(Action::TeardownFrameworks, Some(owner.unwrap_or_default()))
            }
            // The framework may subscribe before this is applied, with any owner.
            None => caller.authorize_all(Action::TeardownFrameworks),
        },
        Command::ApplyOperation(c) => authorize_operation(caller, &c.operation),
        Command::UpdateQuota(c) if c.configs.is_empty() => authorize_action(Action::UpdateQuotas),
        Command::UpdateQuota(c) => c
            .configs
            .iter()
            .try_for_each(|config| authorize_quota(&config.role)),
        Command::SetQuota(c) => authorize_quota(&c.role),
        Command::RemoveQuota(c) => authorize_quota(&c.role),
        Command::UpdatePool(c) => authorize_pool_update(caller, c),
        Command::UpdateWeights(c) => authorize_each(
            caller,
            Action::UpdateWeights,
            c.weights.iter().map(|(role, _)| Some(&**role)),
        ),
        Command::UpdateMaintenance(_) => authorize_action(Action::UpdateMaintenanceSchedules),
        Command::StartMaintenance(_) => authorize_action(Action::StartMaintenances),
        Command::StopMaintenance(_) => authorize_action(Action::StopMaintenances),
        Command::DrainAgent(c) if c.mark_gone => {
            authorize_action(Action::DrainAgents)?;
            authorize_action(Action::MarkAgentsGone)
        }
        Command::DrainAgent(_) => authorize_action(Action::DrainAgents),
        Command::DeactivateAgent(_) => authorize_action(Action::DeactivateAgents),
        Command::ReactivateAgent(_) => authorize_action(Action::ReactivateAgents),
        Command::MarkAgentGone(_) => authorize_action(Action::MarkAgentsGone),
        Command::KillTask(c) if may_end_task_otherwise(caller, state, &c.task) => Ok(()),
        Command::KillTask(_) => {
            caller.authorize(Action::AdministerCluster, Some(operation::KILL_TASKS))
        }
        _ => caller.authorize_all(Action::AdministerCluster),
    }
}

fn authorize_pool_update(caller: &Caller, update: &UpdatePool) -> Result<(), AccessDenied> {
    let UpdatePool { before, after, .. } = update;
    caller.authorize(Action::UpdateQuotas, Some(&after.role))?;
    if before.weight != after.weight {
        caller.authorize(Action::UpdateWeights, Some(&after.role))?;
    }
    // A priority affects all other pools, so changing it needs the permission for all quotas.
    let priority = |config: &RoleConfig| config.pool.unwrap_or_default().priority;
    if priority(before) == priority(after) {
        Ok(())
    } else {
        caller.authorize_all(Action::UpdateQuotas)
    }
}

/// Whether the caller could also end a task by other means: through its app or job, as its scheduler, or by a teardown.
fn may_end_task_otherwise(caller: &Caller, state: &State, key: &TaskKey) -> bool {
    let Some(framework) = state.framework(&key.framework) else {
        return false;
    };
    if regency_workload::framework::is_builtin_id(framework.id.as_str()) {
        may_manage_app_or_job(caller, state, framework, key)
    } else {
        may_control_framework(caller, state, framework)
    }
}

/// Whether the caller may act as the framework's scheduler, or tear it down.
fn may_control_framework(caller: &Caller, state: &State, framework: &Framework) -> bool {
    let is_allowed = |action, object: &str| caller.is_allowed(action, Some(object));
    let owner = state.owner(&OwnedId::Framework(framework.id.clone()));
    let mut roles = framework.spec.roles.iter();
    let is_scheduler = owner.is_some()
        && owner == caller.principal()
        && roles.all(|role| is_allowed(Action::RegisterFrameworks, role));
    is_scheduler || is_allowed(Action::TeardownFrameworks, owner.unwrap_or_default())
}

/// Whether the caller may see and run the app or job that a task of a built-in framework belongs to.
fn may_manage_app_or_job(
    caller: &Caller,
    state: &State,
    framework: &Framework,
    key: &TaskKey,
) -> bool {
    let is_allowed = |action, object: &str| caller.is_allowed(action, Some(object));
    // Completed tasks count, so that a kill just after the task's end is not reported as a denial.
    let completed_task = || {
        framework
            .completed_tasks
            .iter()
            .find(|task| task.key == *key)
    };
    state.task(key).or_else(completed_task).is_some_and(|task| {
        let info = crate::query::task::task_info_without_secrets(task);
        let user = task_user(&info, &framework.spec.user);
        is_allowed(Action::ViewTasks, user)
            && is_allowed(Action::RunTasks, user)
            && is_allowed(Action::RegisterFrameworks, &task.role)
    })
}

/// Authorizes a subscription to these roles.
pub(crate) fn authorize_subscription(
    caller: &Caller,
    spec: &FrameworkSpec,
) -> Result<(), AccessDenied> {
    authorize_each(
        caller,
        Action::RegisterFrameworks,
        spec.roles.iter().map(|role| Some(&**role)),
    )
}

/// Authorizes the registration of an agent with these resources, including its static reservations.
pub(crate) fn authorize_agent(caller: &Caller, total: &Resources) -> Result<(), AccessDenied> {
    caller.authorize(Action::RegisterAgents, None)?;
    let mut reserved_roles = total.iter().filter_map(|(key, _)| key.reserved_role());
    reserved_roles.try_for_each(|role| caller.authorize(Action::ReserveResources, Some(role)))
}

/// Authorizes a change of reservations or volumes.
pub(crate) fn authorize_operation(
    caller: &Caller,
    operation: &ResourceOperation,
) -> Result<(), AccessDenied> {
    let authorize_for_roles = |action, resources: &Resources| {
        authorize_each(
            caller,
            action,
            resources
                .iter()
                .map(|(key, _)| key.reserved_role().or(Some("*"))),
        )
    };
    match operation {
        ResourceOperation::Reserve(resources) => {
            authorize_for_roles(Action::ReserveResources, resources)
        }
        ResourceOperation::Create(resources) => {
            authorize_for_roles(Action::CreateVolumes, resources)
        }
        ResourceOperation::GrowVolume { volume, .. }
        | ResourceOperation::ShrinkVolume { volume, .. } => {
            authorize_for_roles(Action::ResizeVolumes, volume)
        }
        ResourceOperation::Unreserve(resources) => {
            let reservers = resources
                .iter()
                .map(|(key, _)| key.reservations.last()?.principal.as_deref());
            authorize_each(caller, Action::UnreserveResources, reservers)
        }
        ResourceOperation::Destroy(resources) => {
            let creators = resources.iter().map(|(key, _)| {
                let volume = key.disk.as_ref()?.persistence.as_ref()?;
                // As in Mesos, a missing creator is the empty name, while a missing reserver is no object.
                volume.principal.as_deref().or(Some(""))
            });
            authorize_each(caller, Action::DestroyVolumes, creators)
        }
        ResourceOperation::UpdateReservation { source, resources } => {
            authorize_reservation_update(caller, source, resources)
        }
    }
}

/// Authorizes the change from the reservation stack of `source` to that of `resources`. For example, going from
/// `[eng, eng/web]` to `[eng, eng/db]` unreserves `eng/web` and reserves `eng/db`.
fn authorize_reservation_update(
    caller: &Caller,
    source: &Resources,
    resources: &Resources,
) -> Result<(), AccessDenied> {
    let before = reservation_stack(source);
    let after = reservation_stack(resources);
    let n_common = before
        .iter()
        .zip(after)
        .take_while(|(old, new)| old == new)
        .count();
    for reservation in &before[n_common..] {
        caller.authorize(Action::UnreserveResources, reservation.principal.as_deref())?;
    }
    // The innermost reservation is authorized even if unchanged, so that no request passes without an ACL
    // check.
    let innermost = after.len().saturating_sub(1);
    let added = &after[n_common.min(innermost)..];
    authorize_each(
        caller,
        Action::ReserveResources,
        added.iter().map(|new| Some(&*new.role)),
    )
}

/// The reservation stack of the first resource. The state refuses an operation whose resources have different stacks.
fn reservation_stack(resources: &Resources) -> &[Reservation] {
    resources
        .entries()
        .first()
        .map_or(&[], |first| &first.key.reservations)
}

/// Authorizes every user that a process of a task runs as. Mesos checks only the task's user, which lets a task group
/// start its executor as root.
pub(crate) fn authorize_task(
    caller: &Caller,
    framework: &FrameworkSpec,
    task: &TaskInfo,
) -> Result<(), AccessDenied> {
    // A leader of release 0.2 stores the user of a repeated SUBSCRIBE in the `FrameworkInfo`, and sends that to agents.
    // So both that user and `framework.user` are checked as the default.
    let info_user = FrameworkInfo::decode(framework.info.clone())
        .unwrap_or_default()
        .user;
    let mut users = Vec::new();
    for default in [&framework.user, &info_user] {
        users.push(task_user(task, default));
        let custom_executors = task
            .executor
            .iter()
            .filter(|executor| executor.command.is_some());
        users.extend(custom_executors.map(|executor| executor_user(executor, default)));
    }
    users.extend(users_of_checks(task));
    users.sort_unstable();
    users.dedup();
    authorize_each(caller, Action::RunTasks, users.into_iter().map(Some))
}

/// The users that the commands of a task's health check and check name.
fn users_of_checks(task: &TaskInfo) -> impl Iterator<Item = &str> {
    let health = task
        .health_check
        .as_ref()
        .and_then(|check| check.command.as_ref());
    let check = task
        .check
        .as_ref()
        .and_then(|check| Some(&check.command.as_ref()?.command));
    [health, check].into_iter().filter_map(named_user)
}

/// The user that a task runs as.
pub(crate) fn task_user<'a>(task: &'a TaskInfo, default_user: &'a str) -> &'a str {
    let explicit_user = named_user(task.command.as_ref())
        .or_else(|| named_user(task.executor.as_ref()?.command.as_ref()));
    explicit_user.unwrap_or_else(|| framework_user(default_user))
}

/// The user that an executor runs as.
pub(crate) fn executor_user<'a>(executor: &'a ExecutorInfo, default_user: &'a str) -> &'a str {
    named_user(executor.command.as_ref()).unwrap_or_else(|| framework_user(default_user))
}

/// The user that ACLs are checked against for a framework. If it names none, its tasks run as the agent's user, which
/// may be root.
pub(crate) fn framework_user(user: &str) -> &str {
    if user.is_empty() { "root" } else { user }
}

fn named_user(command: Option<&CommandInfo>) -> Option<&str> {
    command?.user.as_deref().filter(|user| !user.is_empty())
}

/// Authorizes each object. Without objects it still checks once, so that an empty request is not open to everyone.
fn authorize_each<'a>(
    caller: &Caller,
    action: Action,
    mut objects: impl Iterator<Item = Option<&'a str>>,
) -> Result<(), AccessDenied> {
    caller.authorize(action, objects.next().flatten())?;
    objects.try_for_each(|object| caller.authorize(action, object))
}
