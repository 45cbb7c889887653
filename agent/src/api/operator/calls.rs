//! Decoding and dispatch of v1 agent API calls (`POST /api/v1`), validated in the same order as in Mesos.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, Method, Response, StatusCode};
use regency_auth::{Action, Caller};
use regency_http::server::InputStream;
use regency_telemetry::log_level;
use regency_wire::content::{APPLICATION_RECORDIO, ContentTypeError};
use regency_wire::v1::agent::call::Type;
use regency_wire::v1::agent::{Call, Response as Answer, response};
use regency_wire::{ContentType, decode, v1, validate};

use super::context::OperatorContext;
use super::files::{self, FileBrowser};
use super::reply::v1_response;
use super::streams::{self, MESSAGE_CONTENT_TYPE, StreamFormat};
use super::{container_stats, containers, drain, logging, permission, version, visibility};
use crate::api::admission::guard::Client;
use crate::api::error::HttpError;
use crate::state::model;

pub(super) async fn call(
    State(operator): State<Arc<OperatorContext>>,
    Extension(client): Extension<Client>,
    request: Request,
) -> Result<Response<Body>, HttpError> {
    let (parts, body) = request.into_parts();
    if parts.method != Method::POST {
        return Err(HttpError::not_post(&parts.method));
    }
    // A header that is not text becomes "?", which is refused as an unsupported type.
    let content_type = parts.headers.get(CONTENT_TYPE);
    let content_type = content_type.map(|value| value.to_str().unwrap_or("?"));
    if content_type == Some(APPLICATION_RECORDIO) {
        let record_type = message_content_type(&parts.headers)?;
        // Only ATTACH_CONTAINER_INPUT streams its request.
        let stream: InputStream = parts.extensions.get().cloned().unwrap_or_default();
        return streams::attach_input(&operator, &client, record_type, body, &stream).await;
    }
    let content = ContentType::of_request(content_type)?;
    // No limit is needed here: `admission::body` has already read the body, and limited its size.
    let bytes = to_bytes(body, usize::MAX)
        .await
        .map_err(HttpError::bad_request)?;
    let call: Call = decode(content, &bytes).map_err(HttpError::bad_request)?;
    let call_type = validate::agent::check(&call).map_err(HttpError::bad_request)?;
    match call_type {
        Type::AttachContainerInput => {
            let text = format!(
                "Expecting 'Content-Type' to be {APPLICATION_RECORDIO} for ATTACH_CONTAINER_INPUT call"
            );
            Err(HttpError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
        }
        Type::AttachContainerOutput => {
            let format = StreamFormat::accepted(&parts.headers)?;
            streams::attach_output(&operator, &client, call, format).await
        }
        Type::LaunchNestedContainerSession => {
            let format = StreamFormat::accepted(&parts.headers)?;
            streams::launch_session(&operator, &client, call, format).await
        }
        Type::LaunchContainer
        | Type::LaunchNestedContainer
        | Type::WaitContainer
        | Type::WaitNestedContainer
        | Type::KillContainer
        | Type::KillNestedContainer
        | Type::RemoveContainer
        | Type::RemoveNestedContainer => {
            let accepted = accepted_content_type(&parts.headers)?;
            containers::dispatch(&operator, &client, call, call_type, accepted).await
        }
        _ => {
            let accepted = accepted_content_type(&parts.headers)?;
            let caller = permission::require_operator(&client)?;
            dispatch_agent_call(&operator, caller, call, call_type, accepted).await
        }
    }
}

/// The type of the records that a request consists of.
fn message_content_type(headers: &HeaderMap) -> Result<ContentType, HttpError> {
    let header = headers.get(MESSAGE_CONTENT_TYPE);
    let header = header.map(|value| value.to_str().unwrap_or("?"));
    ContentType::of_request(header).map_err(|error| match error {
        ContentTypeError::Missing => HttpError::bad_request(
            "Expecting 'Message-Content-Type' to be set for streaming requests",
        ),
        ContentTypeError::Unsupported => {
            let text = "Expecting 'Message-Content-Type' of application/json or \
                         application/x-protobuf";
            HttpError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, text)
        }
    })
}

fn accepted_content_type(headers: &HeaderMap) -> Result<ContentType, HttpError> {
    let accept = headers.get_all(ACCEPT).iter();
    let accept = accept.filter_map(|value| value.to_str().ok());
    Ok(ContentType::acceptable(accept)?)
}

/// Answers the calls that neither stream nor act on one container.
async fn dispatch_agent_call(
    operator: &Arc<OperatorContext>,
    caller: &Caller,
    call: Call,
    call_type: Type,
    accepted: ContentType,
) -> Result<Response<Body>, HttpError> {
    let mut answer = Answer::default();
    let kind = match call_type {
        Type::GetHealth => {
            // The agent is healthy if it answers a request for its state in time.
            operator.view().await?;
            answer.get_health = Some(response::GetHealth { healthy: true });
            response::Type::GetHealth
        }
        Type::GetFlags => {
            caller.authorize(Action::ViewFlags, None)?;
            let flags = operator.flags.iter().map(|(name, value)| v1::Flag {
                name: name.clone(),
                value: Some(value.clone()),
            });
            let flags = flags.collect();
            answer.get_flags = Some(response::GetFlags { flags });
            response::Type::GetFlags
        }
        Type::GetVersion => {
            let version_info = version::version_info();
            answer.get_version = Some(response::GetVersion { version_info });
            response::Type::GetVersion
        }
        Type::GetMetrics => {
            let keys = operator.mesos_metrics().await?;
            let metrics = keys.into_iter().map(|(name, value)| v1::Metric {
                name,
                value: Some(value),
            });
            let metrics = metrics.collect();
            answer.get_metrics = Some(response::GetMetrics { metrics });
            response::Type::GetMetrics
        }
        Type::GetLoggingLevel => {
            answer.get_logging_level = Some(response::GetLoggingLevel { level: log_level() });
            response::Type::GetLoggingLevel
        }
        Type::SetLoggingLevel => {
            caller.authorize(Action::SetLogLevel, None)?;
            return logging::set_level(caller, &call.set_logging_level.unwrap_or_default());
        }
        Type::ListFiles => {
            let path = call.list_files.unwrap_or_default().path;
            let files = FileBrowser::for_caller(operator, caller).await?;
            let file_infos = operator.run_blocking(move || files.list(&path)).await??;
            answer.list_files = Some(response::ListFiles { file_infos });
            response::Type::ListFiles
        }
        Type::ReadFile => {
            answer.read_file =
                Some(read_file(operator, caller, call.read_file.unwrap_or_default()).await?);
            response::Type::ReadFile
        }
        Type::GetState => {
            let frameworks = visible_frameworks(operator, caller).await?;
            answer.get_state = Some(response::GetState {
                get_tasks: Some(tasks_response(&frameworks)),
                get_executors: Some(executors_response(&frameworks)),
                get_frameworks: Some(frameworks_response(&frameworks)),
            });
            response::Type::GetState
        }
        Type::GetFrameworks => {
            let frameworks = visible_frameworks(operator, caller).await?;
            answer.get_frameworks = Some(frameworks_response(&frameworks));
            response::Type::GetFrameworks
        }
        Type::GetExecutors => {
            let frameworks = visible_frameworks(operator, caller).await?;
            answer.get_executors = Some(executors_response(&frameworks));
            response::Type::GetExecutors
        }
        Type::GetTasks => {
            let frameworks = visible_frameworks(operator, caller).await?;
            answer.get_tasks = Some(tasks_response(&frameworks));
            response::Type::GetTasks
        }
        Type::GetContainers => {
            let stats = containers::list(operator, caller, call.get_containers).await?;
            let containers = stats
                .into_iter()
                .map(container_stats::get_containers_entry)
                .collect();
            answer.get_containers = Some(response::GetContainers { containers });
            response::Type::GetContainers
        }
        Type::GetOperations => {
            // Operations take effect at the masters, so none is ever pending here.
            answer.get_operations = Some(response::GetOperations::default());
            response::Type::GetOperations
        }
        Type::GetAgent => {
            let view = operator.view().await?;
            let id = view.durable.agent_id.as_ref().map(v1::AgentId::from);
            answer.get_agent = Some(response::GetAgent {
                agent_info: Some(v1::AgentInfo {
                    id,
                    ..operator.description.info.clone()
                }),
                drain_config: view.drain.map(drain::config),
                estimated_drain_start_time: view.drain.map(drain::start_time),
            });
            response::Type::GetAgent
        }
        Type::GetResourceProviders => {
            answer.get_resource_providers = Some(response::GetResourceProviders::default());
            response::Type::GetResourceProviders
        }
        Type::PruneImages => {
            caller.authorize(Action::PruneImages, None)?;
            let text = "PRUNE_IMAGES: there are no container images on this agent";
            return Err(HttpError::not_implemented(text));
        }
        Type::AddResourceProviderConfig
        | Type::UpdateResourceProviderConfig
        | Type::RemoveResourceProviderConfig
        | Type::MarkResourceProviderGone => {
            let text = format!(
                "{}: there are no resource providers",
                call_type.as_str_name()
            );
            return Err(HttpError::not_implemented(text));
        }
        _ => return Err(containers::not_implemented(call_type)),
    };
    answer.r#type = Some(kind as i32);
    Ok(v1_response(accepted, &answer))
}

async fn read_file(
    operator: &Arc<OperatorContext>,
    caller: &Caller,
    call: v1::agent::call::ReadFile,
) -> Result<response::ReadFile, HttpError> {
    let files = FileBrowser::for_caller(operator, caller).await?;
    let requested_offset = call.offset;
    let part =
        operator.run_blocking(move || files.read(&call.path, Some(requested_offset), call.length));
    let files::FileChunk { size, offset, data } = part.await??;
    if offset > requested_offset {
        return Err(HttpError::bad_request(format!(
            "'read_file.offset' {requested_offset} is not kept any more: the output was rotated and begins at {offset}"
        )));
    }
    let data = data.into();
    Ok(response::ReadFile { size, data })
}

type Frameworks = std::collections::BTreeMap<regency_types::FrameworkId, model::Framework>;

async fn visible_frameworks(
    operator: &OperatorContext,
    caller: &Caller,
) -> Result<Frameworks, HttpError> {
    let view = operator.view().await?;
    let all = model::frameworks(&view, &operator.paths);
    Ok(visibility::frameworks(all, caller))
}

fn frameworks_response(frameworks: &Frameworks) -> response::GetFrameworks {
    let mut answer = response::GetFrameworks::default();
    for framework in frameworks.values() {
        let entry = response::get_frameworks::Framework {
            framework_info: framework.info.clone(),
        };
        if framework.is_active {
            answer.frameworks.push(entry)
        } else {
            answer.completed_frameworks.push(entry)
        }
    }
    answer
}

fn executors_response(frameworks: &Frameworks) -> response::GetExecutors {
    let entry = |executor: &model::Executor| response::get_executors::Executor {
        executor_info: executor.info.clone(),
    };
    let mut answer = response::GetExecutors::default();
    for framework in frameworks.values() {
        answer
            .executors
            .extend(framework.executors.iter().map(entry));
        let completed = framework.completed.iter().map(entry);
        answer.completed_executors.extend(completed);
    }
    answer
}

fn tasks_response(frameworks: &Frameworks) -> response::GetTasks {
    let mut answer = response::GetTasks::default();
    for framework in frameworks.values() {
        for executor in framework.executors.iter().chain(&framework.completed) {
            answer.queued_tasks.extend(executor.queued.iter().cloned());
            answer
                .launched_tasks
                .extend(executor.launched.iter().cloned());
            answer
                .terminated_tasks
                .extend(executor.terminated.iter().cloned());
            answer
                .completed_tasks
                .extend(executor.completed.iter().cloned());
        }
    }
    answer
}
