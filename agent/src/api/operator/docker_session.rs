//! Sessions in Docker containers. The session's process is the Docker client, which runs the command through the daemon.
//!
//! A *session* is a command whose input and output stream through the agent's API. Here it becomes `docker exec`.

use std::sync::Arc;

use regency_wire::v1;

use super::context::OperatorContext;
use super::lookup::RunningContainer;
use crate::api::error::HttpError;
use crate::containerizer::docker::{self, checks};
use crate::containerizer::launcher::ShimFolder;
use crate::containerizer::launcher::command::program;
use crate::containerizer::operator_containers::name::ContainerName;
use crate::containerizer::operator_containers::{
    ContainerConfig, LaunchOutcome, LaunchRequest, ParentContainer, Placement,
};
use crate::shim::docker::spec::DockerSpec;
use crate::shim::protocol::spec::Io;

/// Launches `request` in a Docker container. The client has the agent's rights, so the request's variables
/// reach only the command, as options.
pub(super) async fn launch(
    operator: &Arc<OperatorContext>,
    parent: &RunningContainer,
    request: LaunchRequest,
) -> Result<LaunchOutcome, HttpError> {
    let folder = ShimFolder::for_task(&operator.context, parent.container);
    let spec = docker::read_spec(&folder)
        .await
        .ok_or_else(|| HttpError::conflict("its Docker container is not running"))?;
    let name = request.name.clone();
    // The command's processes inherit this value in a variable, by which they are found and killed at the end.
    // The search may match substrings; the dot keeps the mark of session `a1` from matching that of `a12`.
    let mark = format!("{}.", request.name);
    let arguments = docker_exec_arguments(&spec, request.command, request.io, &mark)?;
    // The Docker client runs on the host as the agent's user. Its working directory is the folder of the task's
    // supervising shim, which the session does not own and so does not remove.
    let config = ContainerConfig {
        environment: spec.client.variables().collect(),
        owner: None,
        base: folder.path().to_owned(),
        within: ".".into(),
        own: false,
    };
    let request = LaunchRequest {
        command: v1::CommandInfo {
            shell: Some(false),
            arguments,
            ..v1::CommandInfo::default()
        },
        placement: Placement::InParentSandbox(ParentContainer {
            config,
            process: parent.process,
            confinement: Default::default(),
        }),
        ..request
    };
    // The command outlives the client, so it is killed separately, also if the caller leaves during the launch.
    let operator = Arc::clone(operator);
    let (outcome_sender, outcome_receiver) = tokio::sync::oneshot::channel();
    regency_runtime::spawn(async move {
        let outcome = operator.containers.launch(request).await;
        let is_launched = outcome.is_ok();
        // The caller may have disconnected.
        let _ = outcome_sender.send(outcome);
        if is_launched {
            // The wait fails only if the container has ended and was removed.
            let _ = operator.containers.wait(&name).await;
            checks::kill(&spec, &mark).await;
        }
    });
    Ok(outcome_receiver.await.map_err(HttpError::internal)??)
}

/// The command line of the `docker exec` that runs `command` in the container of `spec`.
fn docker_exec_arguments(
    spec: &DockerSpec,
    command: v1::CommandInfo,
    io: Io,
    mark: &str,
) -> Result<Vec<String>, HttpError> {
    let mut arguments = vec![
        spec.client.program.to_string_lossy().into_owned(),
        format!("--host=unix://{}", spec.client.socket.display()),
        "exec".to_owned(),
        "--interactive".to_owned(),
    ];
    if matches!(io, Io::Terminal { .. }) {
        arguments.push("--tty".to_owned());
    }
    for variable in command
        .environment
        .iter()
        .flat_map(|environment| &environment.variables)
    {
        let value = variable.value.as_ref().ok_or_else(|| {
            HttpError::bad_request(format!(
                "the variable '{}' is a secret, which sessions in Docker containers cannot get",
                variable.name
            ))
        })?;
        arguments.push(format!("--env={}={value}", variable.name));
    }
    arguments.extend([
        format!("--env={}={mark}", checks::MARK),
        spec.container.clone(),
    ]);
    arguments.extend(
        program(command)
            .ok_or_else(|| HttpError::bad_request("the command is empty"))?
            .argv,
    );
    Ok(arguments)
}

/// The Docker container that `name` would be in, at any depth.
pub(super) fn docker_ancestor(
    operator: &OperatorContext,
    view: &crate::state::view::View,
    name: &ContainerName,
) -> Option<(ContainerName, RunningContainer)> {
    std::iter::successors(name.parent(), ContainerName::parent).find_map(|ancestor| {
        let running = super::lookup::find_task_or_executor(view, &ancestor)?;
        ShimFolder::for_task(&operator.context, running.container)
            .is_docker()
            .then_some((ancestor, running))
    })
}
