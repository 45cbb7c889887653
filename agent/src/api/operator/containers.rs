//! Handlers of the non-streaming v1 container calls: launch, wait, kill, remove and list.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Response, StatusCode};
use axum::response::IntoResponse;
use regency_agent_core::Exit;
use regency_auth::Caller;
use regency_wire::v1::agent::call::{GetContainers, Type};
use regency_wire::v1::agent::{Call, Response as Answer, response};
use regency_wire::{ContentType, v1};

use super::container_stats::{self, ContainerStats};
use super::context::OperatorContext;
use super::launch::{LaunchCall, launch};
use super::lookup;
use super::permission::{self, Operation};
use super::reply::v1_response;
use crate::api::admission::guard::Client;
use crate::api::error::HttpError;
use crate::containerizer::operator_containers::name::ContainerName;
use crate::containerizer::operator_containers::{ContainerError, LaunchOutcome};
use crate::shim::protocol::termination::Termination;
use crate::state::task_status;

impl From<ContainerError> for HttpError {
    fn from(error: ContainerError) -> Self {
        match &error {
            ContainerError::Unknown(_) => Self::not_found(error),
            ContainerError::Running(_) | ContainerError::InputTaken(_) => Self::conflict(error),
            ContainerError::NoSignal(_) => Self::bad_request(error),
            ContainerError::Full => Self::unavailable(error),
            // Mesos answers these with 500 too, which clients interpret as the end of the container.
            ContainerError::NoStreams
            | ContainerError::NotRemoved(_)
            | ContainerError::NotSignalled(_) => Self::internal(error),
        }
    }
}

/// Carries out a call about containers that does not stream.
pub(super) async fn dispatch(
    operator: &Arc<OperatorContext>,
    client: &Client,
    call: Call,
    call_type: Type,
    accept: ContentType,
) -> Result<Response<Body>, HttpError> {
    let ok = || Ok(StatusCode::OK.into_response());
    match call_type {
        Type::WaitNestedContainer => {
            let id = call.wait_nested_container.unwrap_or_default().container_id;
            let outcome = wait(operator, client, "wait_nested_container", &id).await?;
            Ok(v1_response(accept, &wait_nested_answer(outcome)))
        }
        Type::WaitContainer => {
            let id = call.wait_container.unwrap_or_default().container_id;
            let outcome = wait(operator, client, "wait_container", &id).await?;
            Ok(v1_response(accept, &wait_answer(outcome)))
        }
        Type::KillNestedContainer => {
            let call = call.kill_nested_container.unwrap_or_default();
            kill(
                operator,
                client,
                "kill_nested_container",
                &call.container_id,
                call.signal,
            )
            .await?;
            ok()
        }
        Type::KillContainer => {
            let call = call.kill_container.unwrap_or_default();
            kill(
                operator,
                client,
                "kill_container",
                &call.container_id,
                call.signal,
            )
            .await?;
            ok()
        }
        Type::RemoveNestedContainer => {
            let id = call
                .remove_nested_container
                .unwrap_or_default()
                .container_id;
            remove(operator, client, "remove_nested_container", &id).await?;
            ok()
        }
        Type::RemoveContainer => {
            let id = call.remove_container.unwrap_or_default().container_id;
            remove(operator, client, "remove_container", &id).await?;
            ok()
        }
        Type::LaunchNestedContainer | Type::LaunchContainer => {
            let outcome = launch(operator, client, LaunchCall::from_call(call, call_type)).await?;
            Ok(match outcome {
                LaunchOutcome::Launched => StatusCode::OK,
                LaunchOutcome::AlreadyRunning => StatusCode::ACCEPTED,
            }
            .into_response())
        }
        _ => Err(not_implemented(call_type)),
    }
}

pub(super) fn not_implemented(call_type: Type) -> HttpError {
    let message = format!("the call {} is not implemented", call_type.as_str_name());
    HttpError::not_implemented(message)
}

/// Parses the container id of a call, and authorizes `operation` on it. Containers of tasks and executors are refused:
/// they are managed through the masters.
async fn authorized_name(
    operator: &Arc<OperatorContext>,
    client: &Client,
    operation: Operation,
    field: &str,
    id: &v1::ContainerId,
) -> Result<ContainerName, HttpError> {
    let name = ContainerName::from_wire(&format!("{field}.container_id"), id)?;
    let view = operator.view().await?;
    let request = permission::AuthorizationRequest {
        operator,
        view: &view,
        client,
        operation,
        name: &name,
    };
    request.authorize()?;
    if lookup::find_task_or_executor(&view, &name).is_some() {
        let message = format!(
            "'{field}.container_id': {name} is the container of a task or an executor; it is killed and \
             waited for through its framework"
        );
        return Err(HttpError::bad_request(message));
    }
    Ok(name)
}

async fn kill(
    operator: &Arc<OperatorContext>,
    client: &Client,
    field: &str,
    id: &v1::ContainerId,
    signal: Option<i32>,
) -> Result<(), HttpError> {
    let name = authorized_name(operator, client, Operation::Kill, field, id).await?;
    let signal = signal.unwrap_or(nix::libc::SIGKILL);
    Ok(operator.containers.kill(&name, signal)?)
}

async fn remove(
    operator: &Arc<OperatorContext>,
    client: &Client,
    field: &str,
    id: &v1::ContainerId,
) -> Result<(), HttpError> {
    let name = authorized_name(operator, client, Operation::Remove, field, id).await?;
    Ok(operator.containers.remove(&name).await?)
}

async fn wait(
    operator: &Arc<OperatorContext>,
    client: &Client,
    field: &str,
    id: &v1::ContainerId,
) -> Result<response::WaitContainer, HttpError> {
    let name = authorized_name(operator, client, Operation::Wait, field, id).await?;
    let Termination { exit, limitation } = operator.containers.wait(&name).await?;
    let exit_status = task_status::wait_status(exit);
    let message = match (&limitation, exit) {
        (Some(limitation), _) => Some(limitation.message.clone()),
        (None, Exit::Exited(_) | Exit::Container(_)) => None,
        (None, Exit::Signaled(_) | Exit::NotStarted | Exit::Lost) => Some(exit.message()),
    };
    // Only a container that ended for a limitation, such as its memory limit, reports a state and a reason.
    let state = limitation
        .as_ref()
        .map(|_| v1::TaskState::TaskFailed as i32);
    let reason = limitation
        .as_ref()
        .map(|limitation| task_status::reason_to_wire(limitation.kind.reason()) as i32);
    let limitation =
        limitation.and_then(|limitation| task_status::decode_limitation(&limitation.resources));
    Ok(response::WaitContainer {
        exit_status,
        state,
        reason,
        limitation,
        message,
    })
}

fn wait_answer(outcome: response::WaitContainer) -> Answer {
    Answer {
        r#type: Some(response::Type::WaitContainer as i32),
        wait_container: Some(outcome),
        ..Answer::default()
    }
}

fn wait_nested_answer(outcome: response::WaitContainer) -> Answer {
    Answer {
        r#type: Some(response::Type::WaitNestedContainer as i32),
        wait_nested_container: Some(response::WaitNestedContainer {
            exit_status: outcome.exit_status,
            state: outcome.state,
            reason: outcome.reason,
            limitation: outcome.limitation,
            message: outcome.message,
        }),
        ..Answer::default()
    }
}

/// Returns the containers that GET_CONTAINERS asks for.
pub(super) async fn list(
    operator: &Arc<OperatorContext>,
    caller: &Caller,
    call: Option<GetContainers>,
) -> Result<Vec<ContainerStats>, HttpError> {
    let call = call.unwrap_or_default();
    let view = operator.view().await?;
    let processes = operator.read_processes().await?;
    let now = operator.now().as_secs_f64();
    let mut containers =
        container_stats::framework_containers(&view, &operator.paths, &processes, now);
    container_stats::add_disk_usage(&mut containers, &operator.context.disk_usages);
    if call.show_nested != Some(true) {
        containers.retain(|stats| stats.id.parent.is_none());
    }
    let mut launched_by_operators = Vec::new();
    for container in operator.containers.list() {
        let is_requested = if container.name.is_nested() {
            call.show_nested
        } else {
            call.show_standalone
        };
        if is_requested != Some(true) {
            continue;
        }
        // A nested container belongs to the owner of its outermost container.
        let outermost = containers
            .iter()
            .find(|stats| stats.id.value == container.name.root());
        let id = container.name.to_wire();
        launched_by_operators.push(ContainerStats {
            owner: outermost.and_then(|stats| stats.owner.clone()),
            status: v1::ContainerStatus {
                container_id: Some(id.clone()),
                network_infos: vec![task_status::network_info(view.constants.address.ip())],
                cgroup_info: None,
                executor_pid: container.process.map(|process| process.pid),
            },
            statistics: container_stats::process_statistics(
                &processes,
                container.process,
                &container.resources,
                now,
            ),
            id,
        });
    }
    containers.extend(launched_by_operators);
    containers.retain(|stats| stats.is_visible_to(caller));
    operator.with_cgroup_usage(containers).await
}
