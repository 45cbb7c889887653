//! Decoding of task launches: the fields that the state machine needs, and the reason if this agent cannot run a task.
//!
//! That reason is the task's *defect*. A defect is no decoding error: it is passed on with the launch, so that the
//! state machine can report it in a status update. Every task is first decoded to a `GroupMember`, even one that is in
//! no task group, because both need the same fields.

use bytes::Bytes;
use prost::Message;
use regency_agent_core::{Command, GroupMember, MemberSpec};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::DurationMs;
use regency_wire::abilities;
use regency_wire::v1;
use regency_wire::v1::framework_info::capability::Type as Capability;
use regency_wire::validate::extension::validate_extension;
use regency_wire::validate::task as validate;

use super::ids::{MessageError, decode_instance, launch_id};
use crate::containerizer::checks::CheckPlans;
use crate::containerizer::docker::arguments::{self, is_docker};
use crate::containerizer::volumes::{self, VolumeConsumer};
use crate::state::constants::ContainerSupport;

pub(super) fn decode_launch(
    launch: rpc::Launch,
    support: &ContainerSupport,
) -> Result<Command, MessageError> {
    let framework = decode_framework(&launch.framework_info);
    let (decoded, task) = decode_task(
        &launch.framework_id,
        launch.generation,
        launch.task_info,
        |task| task_defect(task, support, Grouping::Alone),
    )?;
    let init_steps_and_sidecars = task.members().iter().map(|it| MemberSpec {
        name: it.name.clone(),
        is_sidecar: it.sidecar(),
    });
    Ok(Command::Launch {
        members: init_steps_and_sidecars.collect(),
        id: decoded.id,
        kill_grace: decoded.kill_grace,
        framework_info: launch.framework_info,
        task_info: decoded.task_info,
        killing_state: framework.accepts_task_killing,
        health: decoded.health,
        check: decoded.check,
        max_completion: decoded.max_completion,
        executor: launch
            .executor
            .map(|executor| decode_instance(Some(executor)))
            .transpose()?,
        defect: framework.defect.or(decoded.defect),
    })
}

pub(super) fn decode_launch_group(
    group: rpc::LaunchGroup,
    support: &ContainerSupport,
) -> Result<Command, MessageError> {
    let framework = decode_framework(&group.framework_info);
    let members = group.tasks.into_iter().map(|task| {
        let (decoded, _) = decode_task(
            &group.framework_id,
            task.generation,
            task.task_info,
            |task| task_defect(task, support, Grouping::InGroup),
        )?;
        Ok(GroupMember {
            defect: framework.defect.clone().or(decoded.defect),
            ..decoded
        })
    });
    Ok(Command::LaunchGroup {
        members: members.collect::<Result<_, MessageError>>()?,
        executor: decode_instance(group.executor)?,
        framework_info: group.framework_info,
        killing_state: framework.accepts_task_killing,
    })
}

struct DecodedFramework {
    accepts_task_killing: bool,
    /// The reason, if any, why none of the framework's tasks can run.
    defect: Option<String>,
}

fn decode_framework(info: &Bytes) -> DecodedFramework {
    match v1::FrameworkInfo::decode(info.clone()) {
        Ok(framework) => {
            let mut capabilities = framework.capabilities.iter();
            let killing_state = Some(Capability::TaskKillingState as i32);
            DecodedFramework {
                accepts_task_killing: capabilities
                    .any(|capability| capability.r#type == killing_state),
                defect: None,
            }
        }
        Err(error) => {
            let text = format!("The framework's description cannot be read: {error}");
            DecodedFramework {
                accepts_task_killing: false,
                defect: Some(text),
            }
        }
    }
}

/// Decodes a task to launch; `find_defect` returns why this agent cannot run it.
fn decode_task(
    framework: &str,
    generation: u64,
    task_info: Bytes,
    find_defect: impl Fn(&v1::TaskInfo) -> Option<String>,
) -> Result<(GroupMember, v1::TaskInfo), MessageError> {
    // Without a task id, no status update could report that the rest is invalid.
    let task = v1::TaskInfo::decode(task_info.clone())
        .map_err(|_| MessageError::Missing("a readable task_info"))?;
    let plans = CheckPlans::for_task(&task);
    let defect = find_defect(&task).or_else(|| plans.as_ref().err().map(ToString::to_string));
    let plans = plans.unwrap_or_default();
    let decoded = GroupMember {
        id: launch_id(framework, &task.task_id.value, generation)?,
        kill_grace: kill_grace(&task),
        task_info,
        health: plans.health.map(|(_plan, rule)| rule),
        check: plans.check.map(|(_plan, initial_status)| initial_status),
        // Zero means no limit, as in Mesos.
        max_completion: duration_ms(
            task.max_completion_time
                .as_ref()
                .filter(|time| time.nanoseconds > 0),
        ),
        defect,
    };
    Ok((decoded, task))
}

fn kill_grace(task: &v1::TaskInfo) -> Option<DurationMs> {
    duration_ms(task.kill_policy.as_ref()?.grace_period.as_ref())
}

/// Converts a duration; `None` for a negative one, so that the default applies.
fn duration_ms(duration: Option<&v1::DurationInfo>) -> Option<DurationMs> {
    let nanoseconds = u64::try_from(duration?.nanoseconds).ok()?;
    Some(DurationMs(nanoseconds / 1_000_000))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Grouping {
    Alone,
    InGroup,
}

/// Returns the reason why an agent with these features cannot run a task, if any.
fn task_defect(
    task: &v1::TaskInfo,
    support: &ContainerSupport,
    grouping: Grouping,
) -> Option<String> {
    let is_in_group = grouping == Grouping::InGroup;
    if let Err(error) = validate_extension(task, is_in_group) {
        return Some(error.to_string());
    }
    let has_custom_executor = match (&task.executor, grouping) {
        (None, _) => false,
        (Some(_), Grouping::Alone) => true,
        (Some(executor), Grouping::InGroup) => {
            executor.r#type() != v1::executor_info::Type::Default
        }
    };
    if has_custom_executor {
        // A custom executor decides how its tasks run.
        return None;
    }
    let consumer = VolumeConsumer::for_task(task.container.as_ref(), is_in_group);
    command_defect(task, support, consumer)
}

/// Returns the first defect of a task whose command the agent runs itself. The masters check this too, but the agent
/// may have been restarted with other flags since.
fn command_defect(
    task: &v1::TaskInfo,
    support: &ContainerSupport,
    consumer: VolumeConsumer,
) -> Option<String> {
    let Some(command) = &task.command else {
        return Some("Task has no command".to_owned());
    };
    let container = task.container.as_ref();
    if let Err(error) = validate::command_in_container(command, container) {
        return Some(error.to_string());
    }
    // Docker runs every task that has an image. In a group, that image must be in a container of type MESOS.
    let has_image_in_group = consumer == VolumeConsumer::DockerInGroup;
    let has_type_docker = is_docker(container);
    if has_image_in_group && has_type_docker {
        return Some("Tasks of a group cannot run in Docker containers".to_owned());
    }
    if let Some(defect) =
        abilities::explain_missing(&abilities::needed_by_task(task), &support.abilities)
    {
        return Some(defect);
    }
    if let Some(container) = container
        && let Err(error) = volumes::parse_volumes(container, consumer)
    {
        return Some(error.to_string());
    }
    if consumer.is_docker() {
        return arguments::why_unrunnable(task, has_image_in_group, support.assigns_gpus);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task() -> v1::TaskInfo {
        v1::TaskInfo {
            task_id: v1::TaskId { value: "t".into() },
            command: Some(v1::CommandInfo {
                value: Some("true".into()),
                ..v1::CommandInfo::default()
            }),
            ..v1::TaskInfo::default()
        }
    }

    fn read(task: &v1::TaskInfo) -> Command {
        let launch = rpc::Launch {
            framework_id: "f".into(),
            generation: 4,
            framework_info: v1::FrameworkInfo::default().encode_to_vec().into(),
            task_info: task.encode_to_vec().into(),
            executor: None,
        };
        decode_launch(launch, &ContainerSupport::default()).expect("a launch")
    }

    #[test]
    fn a_task_that_cannot_run_here_is_a_defect_and_no_error() {
        let mut no_command = task();
        no_command.command = None;
        let mut docker = task();
        docker.container = Some(v1::ContainerInfo {
            r#type: v1::container_info::Type::Docker as i32,
            ..v1::ContainerInfo::default()
        });
        let mut empty = task();
        empty.command = Some(v1::CommandInfo::default());
        for bad in [no_command, docker, empty] {
            let command = read(&bad);
            assert!(
                matches!(
                    command,
                    Command::Launch {
                        defect: Some(_),
                        ..
                    }
                ),
                "{command:?}"
            );
        }
        let command = read(&task());
        assert!(
            matches!(command, Command::Launch { defect: None, .. }),
            "{command:?}"
        );
    }

    #[test]
    fn the_kill_policy_is_read() {
        let mut task = task();
        let grace_period = Some(v1::DurationInfo {
            nanoseconds: 1_500_000_000,
        });
        task.kill_policy = Some(v1::KillPolicy { grace_period });
        let command = read(&task);
        let Command::Launch { kill_grace, .. } = command else {
            panic!("{command:?}");
        };
        assert_eq!(kill_grace, Some(DurationMs(1_500)));
    }
}
