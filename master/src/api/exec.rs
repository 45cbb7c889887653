//! The routes that run a command inside a task. They become calls of its agent's API, in the caller's name, so the ACLs
//! of masters and agent both apply.
//!
//! A *session* is one such command. It runs in a container that is nested in that of the task, or in that of one of its
//! *members*: an init step or a sidecar. The client chooses the session's id, and repeats it to send input and to get
//! the exit status.
//!
//! The master that receives a session relays it, so it outlives a term. The leader only *admits* it: it checks the
//! caller's rights too, and commits the audit record.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderName, HeaderValue, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use futures::{FutureExt as _, StreamExt as _};
use prost::Message as _;
use regency_api::exec::{ExecExit, ExecInput, ExecRequest, Session, WindowSize};
use regency_auth::{Action, Caller};
use regency_http::server::DrainExemption;
use regency_state::State;
use regency_state::model::Task;
use regency_types::{TaskKey, TaskState};
use regency_wire::v1::{ContainerId, TaskInfo, TaskStatus};
use regency_wire::{members, recordio};
use regency_workload::{Error, Rights as _, RunAs};
use serde_json::{Value, json};

use super::forward::Forwarder;
use super::workload::{RequestContext, WorkloadError, commit_audit_record};
use crate::query::task::task_info_without_secrets;
use crate::workload::{WorkloadRights, run_as};

const JSON: &str = "application/json";
const RECORDIO: &str = "application/recordio";
/// Header by which a master asks the leader only to admit a session.
const ADMISSION_ONLY: HeaderName = HeaderName::from_static("regency-admission-only");
const AGENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Long, because the agent responds only when the command has read the input.
const INPUT_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
const ID_BYTES_MAX: usize = 64;
/// The size limit of agent responses that are not streams.
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Starts a session, and streams the command's output as the response.
pub(super) async fn start(request: RequestContext) -> Result<Response, WorkloadError> {
    let ExecRequest {
        session,
        command,
        window,
        term,
    } = request.typed_body()?;
    let program = command
        .first()
        .ok_or_else(|| Error::invalid("/command", "is empty"))?;
    let admit_here = || admit(&request, &session, program).map(IntoResponse::into_response);
    if request.head.headers.contains_key(ADMISSION_ONLY) {
        return Ok(admit_here().await);
    }
    // A follower may not know yet that the task runs.
    request.read_barrier().await?;
    let target = SessionContainer::find(&request, &session)?;
    let permit = request
        .cx
        .agent_files
        .sessions
        .try_acquire(request.rights.principal());
    let permit = permit.ok_or_else(|| {
        WorkloadError::unavailable("as many commands as --exec-sessions-max allows are running")
    })?;

    let mut head = request.head.clone();
    head.headers
        .insert(ADMISSION_ONLY, HeaderValue::from_static("true"));
    let forwarder: &Forwarder = request
        .head
        .extensions
        .get()
        .expect("the route is forwarded");
    let admission = forwarder
        .run_at_leader(&head, &request.body, admit_here)
        .await;
    if admission.status() != StatusCode::NO_CONTENT {
        return Ok(admission);
    }

    let fields = launch_fields(program, &command, window, term);
    let output = target
        .send_to_agent(
            JSON,
            target.encode_call("launch_nested_container_session", fields),
            AGENT_TIMEOUT,
        )
        .await?;

    let caller = request.caller().clone();
    let task_identity = target.run_as;
    // The output ends when the caller loses access. The session keeps its permit for as long as the output lasts.
    let revocation = async move {
        let _permit = permit;
        caller
            .access_revoked("exec", |caller| {
                std::future::ready(authorize(&caller, &task_identity).is_ok())
            })
            .await;
    };
    Ok((
        [(CONTENT_TYPE, RECORDIO)],
        Body::from_stream(output.into_data_stream().take_until(revocation)),
    )
        .into_response())
}

/// Admits a session if this master leads, and then responds with 204.
async fn admit(
    request: &RequestContext,
    session: &Session,
    program: &str,
) -> Result<Response, WorkloadError> {
    let leader = request.require_leader().await?;
    SessionContainer::find(request, session)?;
    // The audit record omits the program's arguments, which may hold passwords.
    let object = format!("{} {program:.200}", session.task);
    commit_audit_record(&leader, request.rights.principal(), "exec", object).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// The fields of the agent call that launches a session. With a `window`, the command gets a terminal.
fn launch_fields(
    program: &str,
    command: &[String],
    window: Option<WindowSize>,
    term: Option<String>,
) -> Value {
    let variables = Vec::from_iter(term.map(|term| json!({"name": "TERM", "value": term})));
    let command_info = json!({
        "shell": false,
        "value": program,
        "arguments": command,
        "environment": {"variables": variables},
    });
    let mut fields = json!({"command": command_info});
    if let Some(size) = window {
        fields["container"] = json!({"type": "MESOS", "tty_info": {"window_size": size}});
    }
    fields
}

/// Passes standard input, a new terminal size, or both to the command of a session.
pub(super) async fn input(request: RequestContext) -> Result<Response, WorkloadError> {
    let ExecInput {
        session,
        data,
        window,
    } = request.typed_body()?;
    let target = SessionContainer::find(&request, &session)?;
    let messages = [
        window.map(|size| json!({"type": "CONTROL", "control": {"type": "TTY_INFO", "tty_info": {"window_size": size}}})),
        data.map(|data| json!({"type": "DATA", "data": {"type": "STDIN", "data": data}})),
    ];
    // The first record names the container, and each further one has a message.
    let parts = [json!({"type": "CONTAINER_ID"})].into_iter().chain(
        messages
            .into_iter()
            .flatten()
            .map(|message| json!({"type": "PROCESS_IO", "process_io": message})),
    );
    let records: Vec<_> = parts
        .map(|part| recordio::frame(&target.encode_call("attach_container_input", part)))
        .collect();
    let body = target
        .send_to_agent(RECORDIO, records.concat().into(), INPUT_TIMEOUT)
        .await?;
    read_text(body).await?;
    // Input is never sent twice, so the session would end if its connection were closed just as the next piece is sent.
    Ok((Extension(DrainExemption), Json(json!({}))).into_response())
}

/// Waits for the command of a session to end, and returns its exit status.
pub(super) async fn wait(request: RequestContext) -> Result<Json<ExecExit>, WorkloadError> {
    let target = SessionContainer::find(&request, &request.typed_body()?)?;
    let call = target.encode_call("wait_nested_container", json!({}));
    let body = target.send_to_agent(JSON, call, AGENT_TIMEOUT).await?;
    let text = read_text(body).await?;
    let response: Value = serde_json::from_str(&text).map_err(bad_gateway)?;
    let wait_status = response["wait_nested_container"]["exit_status"].as_i64();
    Ok(Json(ExecExit {
        status: wait_status.map(shell_status),
    }))
}

/// Requires Mesos' permissions for sessions, and also the permission to run such a task. Otherwise ACLs that predate
/// sessions would open every task to every tenant.
fn authorize(caller: &Caller, task: &RunAs) -> Result<(), WorkloadError> {
    WorkloadRights(caller.clone())
        .authorize(Some(task))
        .map_err(Error::from)?;
    // If the masters learned of a task only from its agent, they lack the names of its secrets. The caller then needs
    // the right to use all secrets.
    let has_unknown_secrets = task
        .secrets
        .iter()
        .any(|name| name == crate::secrets::delivery::UNKNOWN_NAME);
    if has_unknown_secrets {
        caller.authorize_all(Action::UseSecrets)?;
    }
    let actions = [
        Action::LaunchNestedContainerSessionsUnderParentWithUser,
        Action::LaunchNestedContainerSessionsAsUser,
        Action::AttachContainersInput,
    ];
    for action in actions {
        caller.authorize(action, Some(&task.user))?;
    }
    Ok(())
}

/// The container of a session that the caller may use.
struct SessionContainer<'a> {
    request: &'a RequestContext,
    agent_address: String,
    container_id: Value,
    run_as: RunAs,
}

impl<'a> SessionContainer<'a> {
    fn find(request: &'a RequestContext, session: &Session) -> Result<Self, WorkloadError> {
        check_session_id(&session.id)?;
        let state = &request.cx.consensus.state().get().state.clone();
        let (task, run_as) = visible_task(state, &request.rights, session)
            .ok_or_else(|| Error::unknown("Running task", &session.task))?;
        authorize(request.caller(), &run_as)?;
        let not_running = || {
            Error::Conflict(format!(
                "task {} has no running container; it is {}",
                session.task,
                task.state.name()
            ))
        };
        let task_container = running_container(task, session).ok_or_else(not_running)?;
        let agent = state.agent(&task.agent).ok_or_else(not_running)?;
        let mut parent = json!(task_container);
        if let Some(name) = &session.member {
            check_member(&task_info_without_secrets(task), name)?;
            parent = json!({"value": members::nested_container_id(name), "parent": parent});
        }
        Ok(Self {
            request,
            agent_address: agent.spec.address.clone(),
            container_id: json!({"value": format!("exec-{}", session.id), "parent": parent}),
            run_as,
        })
    }

    /// Encodes an agent call for this container.
    fn encode_call(&self, name: &str, mut fields: Value) -> Bytes {
        fields["container_id"] = self.container_id.clone();
        json!({"type": name.to_uppercase(), name: fields})
            .to_string()
            .into()
    }

    async fn send_to_agent(
        &self,
        content_type: &'static str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Body, WorkloadError> {
        let head = Request::post("/")
            .header(CONTENT_TYPE, content_type)
            .header("message-content-type", JSON)
            .header("accept", JSON);
        let (mut head, ()) = head
            .body(())
            .expect("the headers are constants")
            .into_parts();
        self.request
            .caller()
            .set_forwarded_principal(&mut head.headers);
        let response = self
            .request
            .cx
            .http
            .for_agents()
            .forward(&self.agent_address, "/api/v1", &head, body, timeout)
            .await
            .map_err(bad_gateway)?;
        let status = response.status();
        let body = Body::new(response.into_body());
        match status {
            StatusCode::OK => Ok(body),
            StatusCode::UNAUTHORIZED => Err(bad_gateway(
                "it requires authentication, which masters can pass on only over TLS",
            )),
            _ if status.is_client_error() => Err(WorkloadError::Status(
                status,
                format!("the agent refuses: {}", read_text(body).await?),
            )),
            _ => Err(bad_gateway(read_text(body).await?)),
        }
    }
}

/// The task of a session with its identity; `None` if it is unknown, or the caller may not see it.
fn visible_task<'a>(
    state: &'a State,
    rights: &WorkloadRights,
    session: &Session,
) -> Option<(&'a Task, RunAs)> {
    let key = TaskKey {
        framework: session.framework.parse().ok()?,
        task: session.task.parse().ok()?,
    };
    let task: &Task = state.task(&key)?;
    let identity = run_as(state, task);
    rights.may_view(Some(&identity)).then_some((task, identity))
}

/// The task's container, if the task is in a state in which the session can enter it.
fn running_container(task: &Task, session: &Session) -> Option<ContainerId> {
    // A task is STARTING while its init steps run, so a member may already have a container.
    let member_may_run = session.member.is_some() && task.state == TaskState::Starting;
    if !member_may_run && !matches!(task.state, TaskState::Running | TaskState::Killing) {
        return None;
    }
    let status = TaskStatus::decode(task.status.clone()).ok()?;
    status.container_status?.container_id
}

fn check_session_id(id: &str) -> Result<(), Error> {
    let has_valid_length = (1..=ID_BYTES_MAX).contains(&id.len());
    if has_valid_length && id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Ok(());
    }
    Err(Error::invalid(
        "/session/id",
        format!("got '{id:.80}', expected 1 to {ID_BYTES_MAX} letters and digits"),
    ))
}

fn check_member(task: &TaskInfo, name: &str) -> Result<(), Error> {
    let names: Vec<&str> = task
        .members()
        .iter()
        .map(|member| member.name.as_str())
        .collect();
    if names.contains(&name) {
        return Ok(());
    }
    let list = if names.is_empty() {
        "none".to_owned()
    } else {
        names.join(", ")
    };
    Err(Error::NotFound(format!(
        "the task has no init step or sidecar '{name:.80}'; it has {list}"
    )))
}

fn bad_gateway(reason: impl std::fmt::Display) -> WorkloadError {
    WorkloadError::Status(
        StatusCode::BAD_GATEWAY,
        format!("the call of the task's agent failed: {reason}"),
    )
}

async fn read_text(body: Body) -> Result<String, WorkloadError> {
    Ok(String::from_utf8_lossy(
        &axum::body::to_bytes(body, RESPONSE_BYTES_MAX)
            .await
            .map_err(bad_gateway)?,
    )
    .into_owned())
}

/// Converts a status of wait(2) as a shell does: to the exit code, or to 128 plus the signal.
fn shell_status(wait_status: i64) -> u8 {
    let signal = wait_status & 0x7f;
    match signal {
        0 => (wait_status >> 8) as u8,
        _ => (128 + signal) as u8,
    }
}
