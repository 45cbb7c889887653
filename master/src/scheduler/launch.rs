//! Validation of the operations and tasks of an ACCEPT, and their conversion to the state's types. An invalid task does
//! not fail the call: it is reported as TASK_ERROR.

use bytes::Bytes;
use prost::Message;
use regency_resources::Resources;
use regency_runtime::IdGenerator;
use regency_state::model::OperationKind;
use regency_state::{
    ConversionSpec, ExecutorSpec, Feedback, InvalidOperation, LaunchSpec, Operation, TaskSpec,
};
use regency_types::{AgentId, TaskId};
use regency_wire::v1::TaskInfo;
use regency_wire::v1::offer::Operation as WireOperation;
use regency_wire::v1::offer::operation::Type;
use regency_wire::validate::{container, task as validate};

use super::launch_error::LaunchError;
use super::launch_target::LaunchTarget;
use super::{executor, task_group};
use crate::convert::resource_operation;

/// Converts the operations of an ACCEPT. An unknown type is refused like any invalid operation, and the rest
/// are carried out.
///
/// `ids` generates the uuids of the statuses of operations for which the framework wants feedback.
pub(super) fn convert_operations(
    wire: Vec<WireOperation>,
    target: LaunchTarget<'_>,
    ids: &dyn IdGenerator,
) -> Vec<Operation> {
    let operations: Vec<Operation> = wire
        .into_iter()
        .map(|operation| match operation.r#type() {
            Type::Launch => Operation::Launch(convert_launch(operation, target)),
            Type::LaunchGroup => Operation::LaunchGroup(task_group::tasks(operation, target)),
            _ => Operation::Convert(conversion(&operation, target, ids)),
        })
        .collect();
    log_refused(&operations, target);
    operations
}

/// Converts an operation that changes resources, such as RESERVE. A framework asks for feedback by giving it an id.
fn conversion(
    operation: &WireOperation,
    target: LaunchTarget<'_>,
    ids: &dyn IdGenerator,
) -> ConversionSpec {
    let feedback = operation.id.as_ref().map(|id| Feedback {
        id: id.value.clone(),
        uuid: ids.update_uuid(),
        info: Bytes::from(operation.encode_to_vec()),
    });
    let converted = resource_operation::from_wire(operation, Some(target.role)).map_err(|error| {
        let type_number = u32::try_from(operation.r#type() as i32).ok();
        InvalidOperation {
            kind: type_number.and_then(OperationKind::from_number),
            message: error.to_string(),
        }
    });
    ConversionSpec {
        feedback,
        operation: converted,
    }
}

/// Logs one line for all refused operations of a call, which may have tens of thousands.
fn log_refused(operations: &[Operation], target: LaunchTarget<'_>) {
    let mut refused = operations.iter().filter_map(|operation| match operation {
        Operation::Convert(spec) => spec.operation.as_ref().err(),
        Operation::Launch(_) | Operation::LaunchGroup(_) => None,
    });
    if let Some(InvalidOperation { message, .. }) = refused.next() {
        let n_refused = 1 + refused.count();
        tracing::info!(framework_id = %target.framework, message, n_refused, "operation refused");
    }
}

/// Converts the tasks of a LAUNCH. As in Mesos 1.11, a LAUNCH may not ask for feedback by an operation id, since each
/// task has its own status updates. With an id, all its tasks are invalid.
fn convert_launch(operation: WireOperation, target: LaunchTarget<'_>) -> Vec<LaunchSpec> {
    let has_operation_id = operation.id.is_some();
    let tasks = operation.launch.unwrap_or_default().task_infos;
    tasks
        .into_iter()
        .map(|task| match launch_spec(task, target) {
            LaunchSpec::Valid(task) if has_operation_id => LaunchSpec::Invalid {
                task_id: task.task.to_string(),
                agent: Some(task.agent),
                message: "The 'id' field cannot be set for LAUNCH operations".to_owned(),
            },
            spec => spec,
        })
        .collect()
}

/// Validates and converts one task.
fn launch_spec(mut info: TaskInfo, target: LaunchTarget<'_>) -> LaunchSpec {
    let agent = AgentId::new(&info.agent_id.value).ok();
    match task_spec(&mut info, target) {
        Ok(spec) => LaunchSpec::Valid(spec),
        Err(error) => LaunchSpec::Invalid {
            task_id: info.task_id.value,
            agent,
            message: error.to_string(),
        },
    }
}

/// Parses the task id and the agent id.
pub(super) fn parse_ids(info: &TaskInfo) -> Result<(TaskId, AgentId), LaunchError> {
    let task = TaskId::new(&info.task_id.value).map_err(|error| LaunchError::Id {
        field: "TaskInfo.task_id",
        error,
    })?;
    let agent = AgentId::new(&info.agent_id.value).map_err(|error| LaunchError::Id {
        field: "TaskInfo.agent_id",
        error,
    })?;
    Ok((task, agent))
}

/// Validates and converts a task of a LAUNCH, which needs either a command or an executor.
fn task_spec(info: &mut TaskInfo, target: LaunchTarget<'_>) -> Result<TaskSpec, LaunchError> {
    // An invalid id is reported before any other error.
    parse_ids(info)?;
    let executor = match (&info.command, &info.executor) {
        // Tasks of apps and jobs were validated with their definitions, and may name secrets, which the leader
        // resolves later.
        (Some(_), None)
            if regency_workload::framework::is_builtin_id(target.framework.as_str()) =>
        {
            None
        }
        (Some(command), None) => {
            validate::command_in_container(command, info.container.as_ref())
                .map_err(LaunchError::Validation)?;
            None
        }
        (None, Some(info)) => Some(executor::spec_for_single_task(info, target)?),
        _ => return Err(LaunchError::CommandOrExecutor),
    };
    common_spec(info, executor, target)
}

/// The checks and conversion that do not depend on how the task is run. Changes `info`: its resources name their role,
/// as in Mesos, and of its executor, which is stored separately, only the type and ids remain.
pub(super) fn common_spec(
    info: &mut TaskInfo,
    executor: Option<ExecutorSpec>,
    target: LaunchTarget<'_>,
) -> Result<TaskSpec, LaunchError> {
    let (task, agent) = parse_ids(info)?;
    let role = target.role;
    if let Some(container) = &info.container {
        container::container(container).map_err(LaunchError::Validation)?;
    }
    container::limits(info).map_err(LaunchError::Validation)?;
    if let Some(health) = &info.health_check {
        validate::health_check(health).map_err(LaunchError::Validation)?;
    }
    if let Some(check) = &info.check {
        validate::check(check).map_err(LaunchError::Validation)?;
    }
    let resources = target.read_resources("Task", &info.resources)?;
    check_revocable(&resources, executor.as_ref())?;
    check_durations(info)?;
    target.check_agent_abilities(info)?;
    executor::set_allocation_role(&mut info.resources, role);
    if let Some(executor) = &mut info.executor {
        *executor = executor::ids_only(executor);
    }
    Ok(TaskSpec {
        task,
        agent,
        name: info.name.clone(),
        resources,
        info: Bytes::from(info.encode_to_vec()),
        executor,
    })
}

/// Rejects a mix of revocable and non-revocable resources of the same name, which could not be distinguished.
fn check_revocable(task: &Resources, executor: Option<&ExecutorSpec>) -> Result<(), LaunchError> {
    let total = executor.map_or_else(|| task.clone(), |executor| task + &executor.resources);
    let non_revocable = total.non_revocable();
    match total
        .revocable()
        .names()
        .find(|name| non_revocable.named(name) != Resources::new())
    {
        Some(name) => Err(LaunchError::MixedRevocable(name.to_owned())),
        None => Ok(()),
    }
}

fn check_durations(info: &TaskInfo) -> Result<(), LaunchError> {
    let grace = info
        .kill_policy
        .as_ref()
        .and_then(|p| p.grace_period.as_ref());
    for (duration, field) in [
        (grace, "kill_policy.grace_period"),
        (info.max_completion_time.as_ref(), "max_completion_time"),
    ] {
        if duration.is_some_and(|duration| duration.nanoseconds < 0) {
            return Err(LaunchError::NegativeDuration(field));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use regency_state::model::AgentSpec;
    use regency_types::FrameworkId;
    use regency_wire::v1::CommandInfo;
    use regency_wire::v1::value::{Scalar, Type as ValueType};
    use regency_wire::v1::{self, CheckInfo, DurationInfo, HealthCheck, Resource};

    fn task_on(agent: &AgentSpec, change: impl FnOnce(&mut TaskInfo)) -> LaunchSpec {
        let mut info = TaskInfo {
            name: "t".into(),
            task_id: v1::TaskId { value: "t".into() },
            agent_id: v1::AgentId { value: "a".into() },
            resources: vec![Resource {
                name: "cpus".into(),
                r#type: ValueType::Scalar as i32,
                scalar: Some(Scalar { value: 1.0 }),
                ..Resource::default()
            }],
            command: Some(CommandInfo {
                value: Some("true".into()),
                ..CommandInfo::default()
            }),
            ..TaskInfo::default()
        };
        change(&mut info);
        let target = LaunchTarget {
            framework: &FrameworkId::new("f").expect("an id"),
            role: "*",
            agent: Some(agent),
        };
        launch_spec(info, target)
    }

    fn agent(abilities: &[&str]) -> AgentSpec {
        AgentSpec {
            info: Bytes::new(),
            hostname: "a.example".into(),
            address: "10.0.0.1:5051".into(),
            total: Resources::new(),
            version: "0.1.0".into(),
            abilities: abilities.iter().map(|&word| word.to_owned()).collect(),
        }
    }

    fn task(change: impl FnOnce(&mut TaskInfo)) -> LaunchSpec {
        task_on(&agent(&[]), change)
    }

    fn refusal(change: impl FnOnce(&mut TaskInfo)) -> String {
        match task(change) {
            LaunchSpec::Invalid { message, .. } | LaunchSpec::Unauthorized { message, .. } => {
                message
            }
            LaunchSpec::Valid(spec) => panic!("accepted: {spec:?}"),
        }
    }

    #[test]
    fn a_command_task_is_accepted() {
        let LaunchSpec::Valid(spec) = task(|_| {}) else {
            panic!("refused")
        };
        assert_eq!(spec.resources.to_string(), "cpus:1");
        let info = TaskInfo::decode(spec.info).expect("a task");
        let allocation = info.resources[0].allocation_info.as_ref();
        assert_eq!(allocation.and_then(|a| a.role.as_deref()), Some("*"));
    }

    #[test]
    fn an_executor_is_described_once_and_not_with_each_task() {
        let LaunchSpec::Valid(spec) = task(|info| {
            info.executor = Some(v1::ExecutorInfo {
                executor_id: v1::ExecutorId { value: "e".into() },
                command: info.command.take(),
                data: Some(vec![7; 1000].into()),
                ..v1::ExecutorInfo::default()
            });
        }) else {
            panic!("refused")
        };
        assert!(spec.info.len() < 1000, "{} bytes", spec.info.len());
        let kept = TaskInfo::decode(spec.info).expect("a task").executor;
        assert_eq!(kept.expect("it is named").executor_id.value, "e");
        let executor = spec.executor.expect("an executor").info;
        let executor = v1::ExecutorInfo::decode(executor).expect("an executor");
        assert_eq!(executor.data.map(|data| data.len()), Some(1000));
    }

    #[test]
    fn a_task_runs_only_where_its_agent_can_do_what_it_needs() {
        let docker = |info: &mut TaskInfo| {
            info.container = Some(v1::ContainerInfo {
                r#type: v1::container_info::Type::Docker as i32,
                docker: Some(Box::new(v1::container_info::DockerInfo {
                    image: "busybox".into(),
                    ..v1::container_info::DockerInfo::default()
                })),
                ..v1::ContainerInfo::default()
            });
        };
        assert!(refusal(docker).contains("--containerizers"));
        let without = task_on(&agent(&["limits"]), docker);
        assert!(matches!(without, LaunchSpec::Invalid { .. }), "{without:?}");
        let with = task_on(&agent(&["docker"]), docker);
        assert!(matches!(with, LaunchSpec::Valid(_)), "{with:?}");
    }

    #[test]
    fn a_task_has_a_command_or_an_executor() {
        assert!(refusal(|info| info.command = None).contains("CommandInfo"));
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let bad_id = |info: &mut TaskInfo| info.task_id.value = "a/b".into();
        assert!(refusal(bad_id).contains("'a/b'"));
        let negative = |info: &mut TaskInfo| {
            info.resources[0].scalar = Some(Scalar { value: -1.0 });
        };
        assert!(refusal(negative).contains("cpus"));
        let limited = |info: &mut TaskInfo| {
            info.limits.insert("cpus".into(), Scalar { value: 0.5 });
        };
        assert!(refusal(limited).contains("limit for 'cpus'"));
        let mixed = |info: &mut TaskInfo| {
            let mut revocable = info.resources[0].clone();
            revocable.revocable = Some(v1::resource::RevocableInfo {});
            info.resources.push(revocable);
        };
        assert!(refusal(mixed).contains("non-revocable 'cpus'"));
        let health = |info: &mut TaskInfo| info.health_check = Some(HealthCheck::default().into());
        assert!(refusal(health).contains("'health_check.type'"));
        let check = |info: &mut TaskInfo| info.check = Some(CheckInfo::default().into());
        assert!(refusal(check).contains("'check.type'"));
        let limit = |info: &mut TaskInfo| {
            info.max_completion_time = Some(DurationInfo { nanoseconds: -1 });
        };
        assert!(refusal(limit).contains("'max_completion_time'"));
    }
}
