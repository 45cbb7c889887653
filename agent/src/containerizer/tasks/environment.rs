//! The environment variables of tasks and executors.
//!
//! A command task gets what its executor would get and pass on in Mesos (slave/slave.cpp,
//! `executorEnvironment`, and launcher/executor.cpp), so everything below:
//!
//! | name | value |
//! |---|---|
//! | `PATH` | [`crate::os::process::PATH_DEFAULT`] |
//! | `LIBPROCESS_IP` | the agent's address |
//! | those of `--executor-environment-variables` | |
//! | `MESOS_FRAMEWORK_ID` | its framework's id |
//! | `MESOS_EXECUTOR_ID` | its executor's id; that of a command task is the task's |
//! | `MESOS_AGENT_ID`, `MESOS_SLAVE_ID` | the agent's id |
//! | `MESOS_CONTAINER_ID` | the container's id |
//! | `MESOS_SANDBOX`, `MESOS_DIRECTORY` | the working directory |
//! | `MESOS_AGENT_ENDPOINT`, `MESOS_SLAVE_PID` | "ip:port" of the agent, and with "slave(1)@" before it |
//! | `MESOS_CHECKPOINT`, `MESOS_RECOVERY_TIMEOUT`, `MESOS_SUBSCRIPTION_BACKOFF_MAX` | `1`; durations such as `5secs` |
//! | `MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD` | a duration |
//! | `MESOS_HTTP_COMMAND_EXECUTOR`, `LIBPROCESS_PORT` | 0 |
//! | the command's own variables, first the secret ones | |
//! | `MESOS_EXECUTOR_AUTHENTICATION_TOKEN` | only of executors, on an agent with TLS, authentication or ACLs |
//! | `MESOS_TASK_ID`, `MESOS_CONTAINER_IP` | only of tasks: the task's id, and the agent's address |
//! | `MESOS_ALLOCATION_ROLE` | only of tasks: the role it was launched for |
//! | `CUDA_VISIBLE_DEVICES`, `CUDA_DEVICE_ORDER`, `NVIDIA_VISIBLE_DEVICES` | only with `--nvidia-gpu-devices` |
//! | `REGENCY_OUTPUT` | only of tasks that request an [output file](super::output_file) |
//!
//! Later ones replace earlier ones of the same name. Tasks of groups get nothing that is only of use to an
//! executor. The markers ([`EnvMarkers`]) come last: they name the agent and container of a process,
//! so that it can be found again.

use std::path::Path;
use std::time::Duration;

use regency_agent_core::{ContainerId, Executor, InstanceId, Launch};
use regency_types::AgentId;
use regency_wire::v1;

use crate::containerizer::docker::arguments::{SANDBOX, is_docker};
use crate::containerizer::launcher::environment::{
    command_variables, common_variables, owned_variables,
};
use crate::containerizer::launcher::{EnvMarkers, LaunchContext};
use crate::security::tokens::{self, Claims};
use crate::state::model;
use crate::store::work_dir::container_name;

/// Returns the variables that identify a container's owner and location.
fn container_variables(
    context: &LaunchContext,
    agent_id: &AgentId,
    executor: &InstanceId,
    container: ContainerId,
    sandbox: &Path,
) -> impl Iterator<Item = (String, String)> {
    let sandbox = sandbox.to_string_lossy().into_owned();
    owned_variables([
        ("MESOS_FRAMEWORK_ID", executor.key.framework.to_string()),
        ("MESOS_EXECUTOR_ID", executor.key.task.to_string()),
        ("MESOS_AGENT_ID", agent_id.to_string()),
        ("MESOS_SLAVE_ID", agent_id.to_string()),
        ("MESOS_CONTAINER_ID", container_name(container)),
        ("MESOS_SANDBOX", sandbox.clone()),
        ("MESOS_DIRECTORY", sandbox),
        ("MESOS_AGENT_ENDPOINT", context.address.to_string()),
    ])
}

/// Returns the variables that an executor needs to find its agent and work with it.
fn executor_api_variables(
    context: &LaunchContext,
    shutdown_grace: Duration,
) -> impl Iterator<Item = (String, String)> {
    owned_variables([
        ("LIBPROCESS_PORT", "0".to_owned()),
        ("MESOS_SLAVE_PID", format!("slave(1)@{}", context.address)),
        // The agent always checkpoints, whatever the framework requested.
        ("MESOS_CHECKPOINT", "1".to_owned()),
        ("MESOS_HTTP_COMMAND_EXECUTOR", "0".to_owned()),
        (
            "MESOS_RECOVERY_TIMEOUT",
            mesos_duration_text(context.recovery_timeout),
        ),
        (
            "MESOS_SUBSCRIPTION_BACKOFF_MAX",
            mesos_duration_text(context.backoff_max),
        ),
        (
            "MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD",
            mesos_duration_text(shutdown_grace),
        ),
    ])
}

/// All variables of an executor; later ones replace earlier ones of the same name.
pub(super) fn for_executor(
    context: &LaunchContext,
    agent_id: &AgentId,
    id: &InstanceId,
    executor: &Executor,
    sandbox: &Path,
    command: &v1::CommandInfo,
) -> Vec<(String, String)> {
    let grace = Duration::from_millis(executor.shutdown_grace.0);
    common_variables(context)
        .chain(container_variables(
            context,
            agent_id,
            id,
            executor.container,
            sandbox,
        ))
        .chain(executor_api_variables(context, grace))
        .chain(command_variables(command))
        .chain(token(context, id, executor))
        .chain(gpu_variables(context, executor.container))
        .chain(EnvMarkers::for_task(context, executor.container).variables())
        .collect()
}

fn gpu_variables(
    context: &LaunchContext,
    container: ContainerId,
) -> impl Iterator<Item = (String, String)> {
    context
        .visible_gpus(container)
        .into_iter()
        .flat_map(|it| it.variables())
}

/// A duration as Mesos writes it, in the largest unit that needs no fraction.
fn mesos_duration_text(span: Duration) -> String {
    const UNITS: [(u128, &str); 6] = [
        (7 * 24 * 3_600_000, "weeks"),
        (24 * 3_600_000, "days"),
        (3_600_000, "hrs"),
        (60_000, "mins"),
        (1_000, "secs"),
        (1, "ms"),
    ];
    let ms = span.as_millis();
    let unit = UNITS.into_iter().find(|(unit, _)| ms.is_multiple_of(*unit));
    match unit {
        Some((unit, name)) if ms > 0 => format!("{}{name}", ms / unit),
        _ => "0ns".to_owned(),
    }
}

/// All variables of a task's command; later ones replace earlier ones of the same name.
pub(super) fn for_command(
    context: &LaunchContext,
    agent_id: &AgentId,
    launch: &Launch,
    framework: &v1::FrameworkInfo,
    task: &v1::TaskInfo,
    sandbox: &Path,
) -> Vec<(String, String)> {
    let container = launch.container;
    // A task with a command is its own executor.
    let executor = launch.executor.as_ref().unwrap_or(&launch.id);
    let api = launch
        .executor
        .is_none()
        .then(|| executor_api_variables(context, executor_grace(context, task)));
    let task_variables = owned_variables([
        ("MESOS_TASK_ID", launch.id.key.task.to_string()),
        ("MESOS_CONTAINER_IP", context.address.ip().to_string()),
    ]);
    common_variables(context)
        .chain(container_variables(
            context, agent_id, executor, container, sandbox,
        ))
        .chain(task_variables)
        .chain(api.into_iter().flatten())
        .chain(task.command.iter().flat_map(command_variables))
        .chain(role_variable(&task.resources, framework))
        .chain(gpu_variables(context, container))
        .chain(EnvMarkers::for_task(context, container).variables())
        .collect()
}

/// The variables of a Docker task, except its command's own. PATH comes from the image, and the sandbox is at
/// [`SANDBOX`].
pub(super) fn for_docker_task(
    context: &LaunchContext,
    agent_id: &AgentId,
    launch: &Launch,
    framework: &v1::FrameworkInfo,
    task: &v1::TaskInfo,
) -> Vec<(String, String)> {
    let sandbox = Path::new(SANDBOX);
    let executor = launch.executor.as_ref().unwrap_or(&launch.id);
    // Docker runs both containers of type DOCKER, and those of type MESOS that have an image. Only the latter get the
    // agent's common variables, as they would without an image.
    let agent_variables = common_variables(context)
        .filter(|(name, _)| name != "PATH" && !is_docker(task.container.as_ref()));
    agent_variables
        .chain(container_variables(
            context,
            agent_id,
            executor,
            launch.container,
            sandbox,
        ))
        .chain(owned_variables([(
            "MESOS_TASK_ID",
            launch.id.key.task.to_string(),
        )]))
        .chain(role_variable(&task.resources, framework))
        .collect()
}

/// Returns the variables of an executor that runs in Docker, except its token and its command's own.
pub(super) fn for_docker_executor(
    context: &LaunchContext,
    agent_id: &AgentId,
    id: &InstanceId,
    executor: &Executor,
) -> Vec<(String, String)> {
    let grace = Duration::from_millis(executor.shutdown_grace.0);
    let agent_variables = common_variables(context).filter(|(name, _)| name != "PATH");
    agent_variables
        .chain(container_variables(
            context,
            agent_id,
            id,
            executor.container,
            Path::new(SANDBOX),
        ))
        .chain(executor_api_variables(context, grace))
        .collect()
}

/// The variable with an executor's authentication token, if it needs one.
pub(super) fn token(
    context: &LaunchContext,
    id: &InstanceId,
    executor: &Executor,
) -> Option<(String, String)> {
    let token = context
        .token_key
        .as_ref()?
        .issue(&Claims::new(id, executor.container));
    Some((tokens::VARIABLE.to_owned(), token))
}

/// Returns the shutdown grace period that Mesos gives the executor of a command task: two seconds more than the task's,
/// to report the task's end (slave/slave.cpp, `getExecutorInfo`).
fn executor_grace(context: &LaunchContext, task: &v1::TaskInfo) -> Duration {
    let policy = task.kill_policy.as_ref();
    let task_grace = policy.and_then(|policy| policy.grace_period.as_ref());
    let task_grace = task_grace.and_then(|grace| u64::try_from(grace.nanoseconds).ok());
    task_grace.map_or(context.shutdown_grace, |nanoseconds| {
        Duration::from_nanos(nanoseconds).saturating_add(Duration::from_secs(2))
    })
}

/// For which role a task was launched.
fn role_variable(
    resources: &[v1::Resource],
    framework: &v1::FrameworkInfo,
) -> Option<(String, String)> {
    let allocation_role = model::allocation_role(resources).map(str::to_owned);
    let role = allocation_role.or_else(|| framework.roles.first().cloned())?;
    Some(("MESOS_ALLOCATION_ROLE".to_owned(), role))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_are_written_as_mesos_writes_them() {
        for (ms, text) in [
            (5_000, "5secs"),
            (900_000, "15mins"),
            (7_200_000, "2hrs"),
            (129_600_000, "36hrs"),
            (1_500, "1500ms"),
            (0, "0ns"),
        ] {
            assert_eq!(mesos_duration_text(Duration::from_millis(ms)), text);
        }
    }
}
