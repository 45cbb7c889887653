//! Validation of `ExecutorInfo` and its conversion to the state's `ExecutorSpec`.

use bytes::Bytes;
use prost::Message;
use regency_state::ExecutorSpec;
use regency_types::ExecutorId;
use regency_wire::v1::executor_info::Type;
use regency_wire::v1::{self, ExecutorInfo};
use regency_wire::validate::{container, task as validate};

use super::launch_error::LaunchError;
use super::launch_target::LaunchTarget;

/// Checks the executor of a task of an ACCEPT.
///
/// # Errors
/// If the executor is invalid, or is the default executor.
pub(super) fn spec_for_single_task(
    info: &ExecutorInfo,
    target: LaunchTarget<'_>,
) -> Result<ExecutorSpec, LaunchError> {
    if info.r#type() == Type::Default {
        return Err(LaunchError::DefaultExecutorWithoutGroup);
    }
    spec_of_any_type(info, target)
}

/// Checks an executor of any type.
///
/// # Errors
/// If the executor is invalid.
pub(super) fn spec_of_any_type(
    info: &ExecutorInfo,
    target: LaunchTarget<'_>,
) -> Result<ExecutorSpec, LaunchError> {
    let LaunchTarget {
        framework, role, ..
    } = target;
    let executor = ExecutorId::new(&info.executor_id.value).map_err(|error| LaunchError::Id {
        field: "ExecutorInfo.executor_id",
        error,
    })?;
    if let Some(other) = &info.framework_id
        && other.value != framework.as_str()
    {
        return Err(LaunchError::OtherFramework {
            actual: other.value.clone(),
            expected: framework.clone(),
        });
    }
    match (info.r#type(), &info.command) {
        (Type::Default, None) => check_default_executor_container(info)?,
        (Type::Default, Some(_)) => {
            return Err(LaunchError::DefaultExecutorCommand);
        }
        (_, Some(command)) => validate::command_in_container(command, info.container.as_deref())
            .map_err(LaunchError::Validation)?,
        (_, None) => {
            return Err(LaunchError::CustomExecutorWithoutCommand);
        }
    }
    if let Some(container) = &info.container {
        container::container(container).map_err(LaunchError::Validation)?;
    }
    if let Some(grace) = &info.shutdown_grace_period
        && grace.nanoseconds < 0
    {
        return Err(LaunchError::NegativeGracePeriod);
    }
    let resources = target.read_resources("Executor", &info.resources)?;
    // The framework id and the role are optional. Filling them in makes equal executors encode equally.
    let mut full_info = ExecutorInfo {
        framework_id: Some(v1::FrameworkId {
            value: framework.to_string(),
        }),
        ..info.clone()
    };
    set_allocation_role(&mut full_info.resources, role);
    Ok(ExecutorSpec {
        executor,
        resources,
        info: Bytes::from(full_info.encode_to_vec()),
    })
}

/// The part of an `ExecutorInfo` that is stored with a task: type and ids. The rest is stored with the executor, and
/// the agent fills it in before it passes the task on.
pub(super) fn ids_only(info: &ExecutorInfo) -> ExecutorInfo {
    ExecutorInfo {
        r#type: info.r#type,
        executor_id: info.executor_id.clone(),
        framework_id: info.framework_id.clone(),
        ..ExecutorInfo::default()
    }
}

/// Sets the role that resources are allocated to, where it is missing.
pub(super) fn set_allocation_role(resources: &mut [v1::Resource], role: &str) {
    for resource in resources {
        let info = resource.allocation_info.get_or_insert_default();
        info.role.get_or_insert_with(|| role.to_owned());
    }
}

/// Checks that the default executor's container can have nested containers.
fn check_default_executor_container(info: &ExecutorInfo) -> Result<(), LaunchError> {
    let Some(container) = &info.container else {
        return Ok(());
    };
    if container.r#type != v1::container_info::Type::Mesos as i32 {
        return Err(LaunchError::DefaultExecutorContainerType);
    }
    let mesos = container.mesos.as_ref();
    if mesos.is_some_and(|mesos| mesos.image.is_some()) {
        return Err(LaunchError::DefaultExecutorImage);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use regency_types::FrameworkId;
    use regency_wire::v1::{CommandInfo, DurationInfo};

    fn info(change: impl FnOnce(&mut ExecutorInfo)) -> Result<ExecutorSpec, String> {
        let mut info = ExecutorInfo {
            executor_id: v1::ExecutorId { value: "e".into() },
            command: Some(CommandInfo {
                value: Some("run".into()),
                ..CommandInfo::default()
            }),
            ..ExecutorInfo::default()
        };
        change(&mut info);
        let target = LaunchTarget {
            framework: &FrameworkId::new("f").expect("an id"),
            role: "*",
            agent: None,
        };
        spec_for_single_task(&info, target).map_err(|error| error.to_string())
    }

    #[test]
    fn the_framework_may_be_left_out_and_means_the_same() {
        let with = info(|info| {
            info.framework_id = Some(v1::FrameworkId { value: "f".into() });
        });
        assert_eq!(info(|_| {}), with);
        assert!(with.is_ok());
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let bad = [
            (info(|i| i.executor_id.value = "a/b".into()), "a/b"),
            (
                info(|i| i.framework_id = Some(v1::FrameworkId { value: "g".into() })),
                "FrameworkID",
            ),
            (info(|i| i.command = None), "command"),
            (
                info(|i| i.r#type = Some(Type::Default as i32)),
                "LAUNCH_GROUP",
            ),
            (
                info(|i| i.shutdown_grace_period = Some(DurationInfo { nanoseconds: -1 })),
                "shutdown_grace_period",
            ),
        ];
        for (checked, named) in bad {
            let error = checked.expect_err(named);
            assert!(error.contains(named), "{error}");
        }
    }
}
