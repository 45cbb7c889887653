//! Validation and conversion of LAUNCH_GROUP. One invalid task fails all tasks of the group.

use regency_resources::Milli;
use regency_state::{ExecutorSpec, LaunchSpec, TaskSpec};
use regency_types::AgentId;
use regency_wire::v1::container_info::Type as ContainerType;
use regency_wire::v1::executor_info::Type;
use regency_wire::v1::offer::Operation as WireOperation;
use regency_wire::v1::{ExecutorInfo, TaskInfo};
use regency_wire::validate::task as validate;

use super::launch_error::LaunchError;
use super::launch_target::LaunchTarget;
use super::{executor, launch, same_executor};

/// Minimum CPUs of a group's executor (Mesos).
const CPUS_MIN: Milli = Milli(10);
/// Minimum memory of a group's executor, in thousandths of a megabyte (Mesos).
const MEM_MIN: Milli = Milli(32_000);
/// A group's executor needs some disk, however little.
const DISK_MIN: Milli = Milli(1);

/// The tasks of a LAUNCH_GROUP, each with the executor of the group.
pub(super) fn tasks(operation: WireOperation, target: LaunchTarget<'_>) -> Vec<LaunchSpec> {
    let has_operation_id = operation.id.is_some();
    let group = operation.launch_group.unwrap_or_default();
    let executor = if has_operation_id {
        Err(LaunchError::GroupOperationId)
    } else {
        executor_spec(&group.executor, target)
    };
    let tasks = group.task_group.tasks.into_iter();
    tasks
        .map(|mut task| {
            let spec = match &executor {
                Ok(executor) => task_spec(&mut task, &group.executor, executor.clone(), target)
                    .map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            match spec {
                Ok(spec) => LaunchSpec::Valid(spec),
                Err(message) => LaunchSpec::Invalid {
                    agent: AgentId::new(&task.agent_id.value).ok(),
                    task_id: task.task_id.value,
                    message,
                },
            }
        })
        .collect()
}

fn executor_spec(
    info: &ExecutorInfo,
    target: LaunchTarget<'_>,
) -> Result<ExecutorSpec, LaunchError> {
    let id = &info.executor_id.value;
    if info.r#type() == Type::Unknown {
        return Err(LaunchError::GroupExecutorWithoutType(id.clone()));
    }
    let spec = executor::spec_of_any_type(info, target)?;
    for (name, minimum) in [("cpus", CPUS_MIN), ("mem", MEM_MIN), ("disk", DISK_MIN)] {
        let amount = spec.resources.scalar(name);
        if amount < minimum {
            return Err(LaunchError::GroupExecutorTooSmall {
                id: id.clone(),
                name,
                amount: amount.to_f64(),
            });
        }
    }
    Ok(spec)
}

/// Converts a task of the group, and sets the group's executor in it, as Mesos does.
fn task_spec(
    task: &mut TaskInfo,
    executor_info: &ExecutorInfo,
    executor: ExecutorSpec,
    target: LaunchTarget<'_>,
) -> Result<TaskSpec, LaunchError> {
    let id = task.task_id.value.clone();
    check(task, executor_info)
        .and_then(|()| {
            task.executor = Some(executor_info.clone());
            launch::common_spec(task, Some(executor), target)
        })
        .map_err(|reason| LaunchError::GroupTask {
            id,
            reason: Box::new(reason),
        })
}

fn check(task: &TaskInfo, executor: &ExecutorInfo) -> Result<(), LaunchError> {
    launch::parse_ids(task)?;
    let task_executor = task.executor.as_ref();
    if task_executor
        .is_some_and(|task_executor| !same_executor::are_equivalent(task_executor, executor))
    {
        return Err(LaunchError::GroupTaskExecutor);
    }
    match &task.command {
        Some(command) => validate::command_in_container(command, task.container.as_ref())
            .map_err(LaunchError::Validation)?,
        None if executor.r#type() == Type::Default => {
            return Err(LaunchError::GroupTaskWithoutCommand);
        }
        None => {}
    }
    check_container(task)
}

/// Refuses what a task of a group cannot have: a Docker container, an HTTP or TCP health check in a network of its
/// own, or limits while it shares the cgroups of its executor.
fn check_container(task: &TaskInfo) -> Result<(), LaunchError> {
    let container = task.container.as_ref();
    if container.is_some_and(|container| container.r#type == ContainerType::Docker as i32) {
        return Err(LaunchError::GroupTaskInDocker);
    }
    let has_network = container.is_some_and(|container| !container.network_infos.is_empty());
    let health = task.health_check.as_ref();
    if has_network && health.is_some_and(|check| check.http.is_some() || check.tcp.is_some()) {
        return Err(LaunchError::GroupTaskNetworkCheck);
    }
    let linux = container.and_then(|container| container.linux_info.as_ref());
    let shares_cgroups = linux.and_then(|linux| linux.share_cgroups) != Some(false);
    if !task.limits.is_empty() && shares_cgroups {
        return Err(LaunchError::GroupTaskLimits);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use regency_types::FrameworkId;

    use super::*;

    /// Makes something of a group wrong.
    type Change<'a> = &'a dyn Fn(&mut Value);
    use serde_json::{Value, json};

    fn scalar(name: &str, value: f64) -> Value {
        json!({"name": name, "type": "SCALAR", "scalar": {"value": value}})
    }

    fn operation() -> Value {
        let task = |id: &str| {
            json!({"name": id, "task_id": {"value": id}, "agent_id": {"value": "a"},
                "command": {"value": "true"}, "resources": [scalar("cpus", 1.0)]})
        };
        json!({"type": "LAUNCH_GROUP", "launch_group": {
            "executor": {"type": "DEFAULT", "executor_id": {"value": "pod"}, "resources":
                [scalar("cpus", 0.01), scalar("mem", 32.0), scalar("disk", 1.0)]},
            "task_group": {"tasks": [task("one"), task("two")]}}})
    }

    fn specs(operation: Value) -> Vec<LaunchSpec> {
        let operation = serde_json::from_value(operation).expect("an operation");
        let target = LaunchTarget {
            framework: &FrameworkId::new("f").expect("an id"),
            role: "eng",
            agent: None,
        };
        tasks(operation, target)
    }

    #[test]
    fn every_task_carries_the_executor_and_the_role() {
        let mut operation = operation();
        // A scheduler may copy the executor into a task itself.
        let executor = operation["launch_group"]["executor"].clone();
        operation["launch_group"]["task_group"]["tasks"][1]["executor"] = executor;
        let specs = specs(operation);
        assert_eq!(specs.len(), 2);
        let mut executors = Vec::new();
        for spec in specs {
            let LaunchSpec::Valid(spec) = spec else {
                panic!("{spec:?}");
            };
            let info = TaskInfo::decode(spec.info.clone()).expect("a task");
            let executor = info.executor.expect("it has one");
            assert_eq!(executor.executor_id.value, "pod");
            assert!(
                executor.resources.is_empty(),
                "kept once, with the executor"
            );
            let spec = spec.executor.expect("it has one");
            let executor = ExecutorInfo::decode(spec.info.clone()).expect("an executor");
            for resource in info.resources.iter().chain(&executor.resources) {
                let allocation = resource.allocation_info.as_ref();
                assert_eq!(allocation.and_then(|a| a.role.as_deref()), Some("eng"));
            }
            executors.push(spec);
        }
        assert_eq!(executors[0], executors[1]);
        assert_eq!(
            executors[0].resources.to_string(),
            "cpus:0.01; disk:1; mem:32"
        );
    }

    #[test]
    fn a_bad_executor_is_reported_for_all_tasks() {
        let with = |change: &dyn Fn(&mut Value)| {
            let mut operation = operation();
            change(&mut operation["launch_group"]["executor"]);
            specs(operation)
        };
        let without = |name: &'static str| {
            move |executor: &mut Value| {
                let resources = executor["resources"].as_array_mut().expect("a list");
                resources.retain(|resource| resource["name"] != name);
            }
        };
        let cases: [(Change<'_>, &str); 8] = [
            (&|e| e["type"] = json!("UNKNOWN"), "'ExecutorInfo.type'"),
            (
                &|e| e["command"] = json!({"value": "x"}),
                "'ExecutorInfo.command'",
            ),
            (&|e| e["type"] = json!("CUSTOM"), "'ExecutorInfo.command'"),
            (
                &|e| e["framework_id"] = json!({"value": "g"}),
                "FrameworkID",
            ),
            (
                &|e| e["container"] = json!({"type": "DOCKER", "docker": {"image": "x"}}),
                "'ExecutorInfo.container.type'",
            ),
            (&without("cpus"), "0 cpus"),
            (&without("mem"), "0 mem"),
            (&without("disk"), "0 disk"),
        ];
        for (change, named) in cases {
            let specs = with(change);
            assert_eq!(specs.len(), 2);
            for spec in specs {
                let LaunchSpec::Invalid { message, .. } = spec else {
                    panic!("{named}: {spec:?}");
                };
                assert!(message.contains(named), "{message}");
            }
        }
        let mut with_id = operation();
        with_id["id"] = json!({"value": "x"});
        for spec in specs(with_id) {
            let LaunchSpec::Invalid { message, .. } = spec else {
                panic!("{spec:?}");
            };
            assert!(message.contains("'id'"), "{message}");
        }
    }

    #[test]
    fn a_bad_task_is_named() {
        let network = json!({"type": "MESOS", "network_infos": [{"name": "n"}]});
        let cases: [(Change<'_>, &str); 7] = [
            (
                &|t| t["task_id"]["value"] = json!("a/b"),
                "'TaskInfo.task_id'",
            ),
            (
                &|t| t["executor"] = json!({"executor_id": {"value": "other"}}),
                "another executor",
            ),
            (&|t| t["command"] = Value::Null, "'TaskInfo.command'"),
            (
                &|t| t["container"] = json!({"type": "DOCKER", "docker": {"image": "x"}}),
                "Docker",
            ),
            (
                &|t| {
                    t["container"] = network.clone();
                    t["health_check"] = json!({"type": "TCP", "tcp": {"port": 1}});
                },
                "network of its own",
            ),
            (
                &|t| t["limits"] = json!({"cpus": {"value": 2.0}}),
                "'linux_info.share_cgroups'",
            ),
            (
                &|t| t["health_check"] = json!({"type": "TCP"}),
                "'health_check.tcp'",
            ),
        ];
        for (change, named) in cases {
            let mut operation = operation();
            let task = &mut operation["launch_group"]["task_group"]["tasks"][1];
            change(task);
            let specs = specs(operation);
            let LaunchSpec::Invalid { message, .. } = &specs[1] else {
                panic!("{named}: {specs:?}");
            };
            assert!(message.contains(named), "{message}");
            assert!(message.starts_with("Task '"), "{message}");
            assert!(matches!(&specs[0], LaunchSpec::Valid(_)), "{specs:?}");
        }
    }
}
