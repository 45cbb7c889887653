//! Validation and authorization of the v1 calls that launch nested and standalone containers.
//!
//! A *nested* container has a parent, and a *standalone* one has none. A *session* is a nested container that runs in
//! its parent's directory and streams its output to the caller.

use std::sync::Arc;

use regency_wire::v1::agent::call::Type;
use regency_wire::v1::agent::{Call, ProcessIo};
use regency_wire::{v1, validate};
use tokio::sync::mpsc;

use super::context::OperatorContext;
use super::docker_session;
use super::lookup;
use super::permission::{self, Operation};
use crate::api::admission::guard::Client;
use crate::api::error::HttpError;
use crate::containerizer::launcher::ShimFolder;
use crate::containerizer::operator_containers::name::{ContainerName, InvalidContainerId};
use crate::containerizer::operator_containers::{
    ContainerConfig, LaunchError, LaunchOutcome, LaunchRequest, ParentContainer, Placement,
};
use crate::containerizer::tasks::running_spec;
use crate::shim::protocol::spec::Io;
use crate::state::view::View;

const DEFAULT_TERMINAL_ROWS: u16 = 24;
const DEFAULT_TERMINAL_COLUMNS: u16 = 80;

impl From<InvalidContainerId> for HttpError {
    fn from(error: InvalidContainerId) -> Self {
        Self::bad_request(error)
    }
}

impl From<LaunchError> for HttpError {
    fn from(error: LaunchError) -> Self {
        match &error {
            LaunchError::Ended(_) | LaunchError::Exists(_) => Self::conflict(error),
            LaunchError::Full => Self::unavailable(error),
            // Mesos also answers a failed launch with 400.
            LaunchError::Failed(_) => Self::bad_request(error),
        }
    }
}

/// The fields that all launch calls have in common.
#[derive(Debug)]
pub(super) struct LaunchCall {
    /// The name of the call's field, for error messages.
    field: &'static str,
    id: v1::ContainerId,
    command: Option<v1::CommandInfo>,
    container: Option<v1::ContainerInfo>,
    resources: Vec<v1::Resource>,
    must_be_nested: bool,
    /// The output of a session.
    output: Option<mpsc::Sender<ProcessIo>>,
}

impl LaunchCall {
    /// A LAUNCH_NESTED_CONTAINER_SESSION.
    pub(super) fn session(call: Call, output: mpsc::Sender<ProcessIo>) -> Self {
        let call = call.launch_nested_container_session.unwrap_or_default();
        Self {
            field: "launch_nested_container_session",
            id: call.container_id,
            command: call.command,
            container: call.container,
            resources: Vec::new(),
            must_be_nested: true,
            output: Some(output),
        }
    }

    /// A LAUNCH_NESTED_CONTAINER or LAUNCH_CONTAINER.
    pub(super) fn from_call(call: Call, call_type: Type) -> Self {
        match call_type {
            Type::LaunchNestedContainer => {
                let call = call.launch_nested_container.unwrap_or_default();
                Self {
                    field: "launch_nested_container",
                    id: call.container_id,
                    command: call.command,
                    container: call.container,
                    resources: Vec::new(),
                    must_be_nested: true,
                    output: None,
                }
            }
            _ => {
                let call = call.launch_container.unwrap_or_default();
                Self {
                    field: "launch_container",
                    id: call.container_id,
                    command: call.command,
                    container: call.container,
                    resources: call.resources,
                    must_be_nested: false,
                    output: None,
                }
            }
        }
    }
}

/// Validates and authorizes a call, and launches its container.
pub(super) async fn launch(
    operator: &Arc<OperatorContext>,
    client: &Client,
    call: LaunchCall,
) -> Result<LaunchOutcome, HttpError> {
    // Validate the fields of the call.
    let field = call.field;
    let name = ContainerName::from_wire(&format!("{field}.container_id"), &call.id)?;
    if call.must_be_nested && !name.is_nested() {
        let message = format!("'{field}.container_id.parent' is missing");
        return Err(HttpError::bad_request(message));
    }
    let command = call
        .command
        .ok_or_else(|| HttpError::bad_request(format!("'{field}.command' is missing")))?;
    let invalid_command =
        |error| HttpError::bad_request(format!("'{field}.command' is invalid: {error}"));
    validate::task::command(&command).map_err(invalid_command)?;
    let terminal = parse_container_info(field, call.container.as_ref())?;
    let is_session = call.output.is_some();
    if !command.uris.is_empty() && name.is_nested() {
        let message = format!(
            "'{field}.command.uris': files are fetched for tasks, executors and standalone containers \
             only"
        );
        return Err(HttpError::bad_request(message));
    }
    let invalid_resources = |error: &dyn std::fmt::Display| {
        HttpError::bad_request(format!("'{field}.resources' is invalid: {error}"))
    };
    let resources = regency_wire::resources::from_wire(&call.resources)
        .map_err(|error| invalid_resources(&error))?
        .resources;
    let resources_json =
        serde_json::to_string(&call.resources).map_err(|error| invalid_resources(&error))?;

    // Check that the client may launch this container, and decide where it runs.
    let view = operator.view().await?;
    let operation = if is_session {
        Operation::LaunchSession
    } else {
        Operation::Launch
    };
    let authorization = permission::AuthorizationRequest {
        operator,
        view: &view,
        client,
        operation,
        name: &name,
    };
    authorization.authorize()?;
    let docker = docker_session::docker_ancestor(operator, &view, &name);
    let docker_ancestor = docker.as_ref().map(|(ancestor_name, _)| ancestor_name);
    let placement =
        authorize_placement(&authorization, field, &command, is_session, docker_ancestor)?;

    // Choose the standard streams of the container, and launch it.
    let io = match (terminal, is_session) {
        (Some((rows, columns)), _) => Io::Terminal {
            rows,
            columns,
            log: !is_session,
        },
        (None, true) => Io::Pipes,
        (None, false) => Io::Files,
    };
    if let Client::Operator(caller) = client
        && let Some(principal) = caller.principal()
    {
        tracing::info!(principal, container_id = %name, "launching container for operator");
    }
    let request = LaunchRequest {
        name,
        command,
        io,
        placement,
        resources,
        resources_json,
        output: call.output,
    };
    match docker {
        Some((_, docker_container)) => {
            docker_session::launch(operator, &docker_container, request).await
        }
        None => Ok(operator.containers.launch(request).await?),
    }
}

/// Decides where a container runs, and checks that the client may run `command` there. `docker_ancestor` is the Docker
/// container that it would be in, at any depth.
fn authorize_placement(
    authorization: &permission::AuthorizationRequest<'_>,
    field: &str,
    command: &v1::CommandInfo,
    is_session: bool,
    docker_ancestor: Option<&ContainerName>,
) -> Result<Placement, HttpError> {
    let name = authorization.name;
    let Some(parent) = name.parent() else {
        if lookup::find_task_or_executor(authorization.view, name).is_some() {
            let message = format!("'{field}.container_id': {name} is the container of a task");
            return Err(HttpError::bad_request(message));
        }
        return Ok(Placement::Standalone);
    };
    if let Some(docker_ancestor) = docker_ancestor {
        // A session in a Docker container is run by a Docker client on the host. A container nested in that session
        // would run on the host too, as the agent's user.
        let is_direct_child = *docker_ancestor == parent;
        if !is_session || command.user.is_some() || !is_direct_child {
            return Err(HttpError::bad_request(
                "a Docker container has no nested containers, only sessions without a 'user'",
            ));
        }
        authorization.authorize_as_task()?;
        // This value is not used: `docker_session::launch` replaces it with the placement of the Docker client.
        return Ok(Placement::Standalone);
    }
    let enclosing = parent_container(authorization.operator, authorization.view, &parent)?;
    authorization.authorize_user(command, enclosing.config.owner.map(|(uid, _)| uid))?;
    Ok(if is_session {
        Placement::InParentSandbox(enclosing)
    } else {
        Placement::BelowParentSandbox(enclosing)
    })
}

/// Validates a `ContainerInfo`, and returns its only supported setting: the size of a terminal.
fn parse_container_info(
    field: &str,
    container: Option<&v1::ContainerInfo>,
) -> Result<Option<(u16, u16)>, HttpError> {
    let Some(container) = container else {
        return Ok(None);
    };
    refuse_unsupported_features(field, container)?;
    requested_terminal_size(field, container)
}

fn refuse_unsupported_features(
    field: &str,
    container: &v1::ContainerInfo,
) -> Result<(), HttpError> {
    let unsupported = |subfield: &str, reason: &str| {
        Err(HttpError::bad_request(format!(
            "'{field}.container.{subfield}': {reason}"
        )))
    };
    if container.r#type() != v1::container_info::Type::Mesos {
        return unsupported("type", "only containers of type MESOS are supported");
    }
    let mesos = container.mesos.as_ref();
    if mesos.is_some_and(|mesos| mesos.image.is_some()) {
        return unsupported("mesos.image", "container images are not supported");
    }
    if !container.volumes.is_empty() {
        return unsupported("volumes", "volumes of containers are not supported");
    }
    if container.linux_info.is_some() {
        return unsupported("linux_info", "isolation is not supported");
    }
    if container.rlimit_info.is_some() {
        return unsupported("rlimit_info", "resource limits are not supported");
    }
    Ok(())
}

/// The rows and columns of the requested terminal, if any.
fn requested_terminal_size(
    field: &str,
    container: &v1::ContainerInfo,
) -> Result<Option<(u16, u16)>, HttpError> {
    let Some(terminal) = &container.tty_info else {
        return Ok(None);
    };
    let size = terminal.window_size.as_ref();
    let size = size.map(|size| parse_window_size(&format!("{field}.container.tty_info"), size));
    Ok(Some(size.transpose()?.unwrap_or((
        DEFAULT_TERMINAL_ROWS,
        DEFAULT_TERMINAL_COLUMNS,
    ))))
}

/// Validates the size of a terminal, and returns its rows and columns.
pub(super) fn parse_window_size(
    field: &str,
    size: &v1::tty_info::WindowSize,
) -> Result<(u16, u16), HttpError> {
    match (u16::try_from(size.rows), u16::try_from(size.columns)) {
        (Ok(rows), Ok(columns)) => Ok((rows, columns)),
        _ => Err(HttpError::bad_request(format!(
            "'{field}.window_size' has more than {} rows or columns",
            u16::MAX
        ))),
    }
}

/// Finds the running container `parent`, with the settings that a container nested in it inherits.
fn parent_container(
    operator: &OperatorContext,
    view: &View,
    parent: &ContainerName,
) -> Result<ParentContainer, HttpError> {
    let not_found = || {
        let message = format!("Parent container {parent} cannot be found");
        HttpError::not_found(message)
    };
    if let Some(enclosing) = operator.containers.parent_container(parent) {
        // The Docker client of a session runs on the host, and may briefly outlive its Docker container, so nothing
        // may be nested in it.
        let is_docker_client = enclosing.config.base.starts_with(operator.paths.shims());
        if is_docker_client {
            return Err(not_found());
        }
        return Ok(enclosing);
    }
    let running = lookup::find_task_or_executor(view, parent).ok_or_else(not_found)?;
    let spec = running_spec(&operator.context, &view.durable, &running.id);
    let spec = spec
        .map_err(HttpError::bad_request)?
        .ok_or_else(not_found)?;
    let confinement =
        ShimFolder::for_task(&operator.context, running.container).confinement_to_join();
    Ok(ParentContainer {
        config: ContainerConfig {
            environment: spec.environment,
            owner: spec.owner,
            // The working directory is `within`, relative to `base`, so here it is the sandbox itself.
            base: spec.sandbox,
            within: ".".into(),
            // The sandbox belongs to the task, so it must not be removed together with a nested container.
            own: false,
        },
        process: running.process,
        confinement: confinement.map_err(HttpError::internal)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(json: &str) -> String {
        let container: v1::ContainerInfo = serde_json::from_str(json).expect("a container");
        parse_container_info("part", Some(&container))
            .expect_err(json)
            .message
    }

    #[test]
    fn what_there_is_not_is_named() {
        for (json, named) in [
            (r#"{"type":"DOCKER","docker":{"image":"i"}}"#, "type"),
            (
                r#"{"type":"MESOS","mesos":{"image":{"type":"DOCKER","docker":{"name":"i"}}}}"#,
                "mesos.image",
            ),
            (
                r#"{"type":"MESOS","volumes":[{"mode":"RW","container_path":"p"}]}"#,
                "volumes",
            ),
            (r#"{"type":"MESOS","linux_info":{}}"#, "linux_info"),
            (r#"{"type":"MESOS","rlimit_info":{}}"#, "rlimit_info"),
            (
                r#"{"type":"MESOS","tty_info":{"window_size":{"rows":70000,"columns":1}}}"#,
                "tty_info.window_size",
            ),
        ] {
            let message = refused(json);
            assert!(
                message.contains(&format!("'part.container.{named}'")),
                "{message}"
            );
        }
    }

    #[test]
    fn a_terminal_has_a_size() {
        let size = |json: &str| {
            let container: v1::ContainerInfo = serde_json::from_str(json).expect("a container");
            parse_container_info("part", Some(&container)).expect(json)
        };
        assert_eq!(size(r#"{"type":"MESOS","network_infos":[{}]}"#), None);
        assert_eq!(size(r#"{"type":"MESOS","tty_info":{}}"#), Some((24, 80)));
        let own = r#"{"type":"MESOS","tty_info":{"window_size":{"rows":7,"columns":9}}}"#;
        assert_eq!(size(own), Some((7, 9)));
    }
}
