//! The executor API, `POST /api/v1/executor`. Requests are validated in the same order as in Mesos.

use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::{HeaderMap, Method, Response, StatusCode};
use axum::response::IntoResponse;
use axum::routing::any;
use axum::{Extension, Router};
use regency_types::TaskId;
use regency_wire::v1::TaskStatus;
use regency_wire::v1::executor::call::Type;
use regency_wire::v1::executor::{Call, Event};
use regency_wire::{ContentType, decode, encode, recordio, validate};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::error::HttpError;
use super::url::PREFIXES;
use crate::flags::UpdateFlags;
use crate::metrics::counters;
use crate::session::executors::{AllowedInstances, CallError, ExecutorCall, ExecutorRequest};
use crate::session::executors::{event, status};

/// Interval of heartbeats on an event stream (Mesos).
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(30 * 60);
/// Events that are encoded ahead of what the executor reads.
const ENCODED_EVENTS_MAX: usize = 16;

impl From<CallError> for HttpError {
    fn from(error: CallError) -> Self {
        let code = match error {
            CallError::FrameworkUnknown | CallError::ExecutorUnknown => StatusCode::BAD_REQUEST,
            CallError::NotSubscribed => StatusCode::FORBIDDEN,
            CallError::NoToken => {
                counters::count_refused_request("executor_unauthenticated");
                StatusCode::UNAUTHORIZED
            }
            CallError::OtherToken => {
                counters::count_refused_request("executor_unauthorized");
                StatusCode::FORBIDDEN
            }
            CallError::TooManyUpdates | CallError::TooManyBytes { .. } => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        };
        Self::new(code, error)
    }
}

/// The state of the handler.
#[derive(Debug, Clone)]
struct Endpoint {
    calls: mpsc::Sender<ExecutorCall>,
    status_bytes_max: u64,
}

/// The route, which passes calls to the driver through `calls`.
pub(crate) fn routes(calls: mpsc::Sender<ExecutorCall>, flags: &UpdateFlags) -> Router {
    let endpoint = Endpoint {
        calls,
        status_bytes_max: flags.max_status_bytes,
    };
    let router = PREFIXES.iter().fold(Router::new(), |router, prefix| {
        router.route(&format!("{prefix}/api/v1/executor"), any(handle_call))
    });
    router.with_state(endpoint)
}

/// Handles one call. `instances` are the executors that the sender may act as, according to its token.
async fn handle_call(
    State(endpoint): State<Endpoint>,
    Extension(instances): Extension<AllowedInstances>,
    method: Method,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response<Body>, HttpError> {
    if method != Method::POST {
        return Err(HttpError::not_post(&method));
    }
    let header = headers.get(CONTENT_TYPE).map(|v| v.to_str().unwrap_or(""));
    let content = ContentType::of_request(header)?;
    let call: Call = decode(content, &body).map_err(HttpError::bad_request)?;
    let call_type = validate::executor::check(&call).map_err(HttpError::bad_request)?;
    let framework = call.framework_id.value;
    let executor = call.executor_id.value;
    instances.check_ids(&framework, &executor)?;
    let Endpoint {
        calls,
        status_bytes_max,
    } = endpoint;
    let call_with = |request| ExecutorCall {
        framework,
        executor,
        instances,
        request,
    };
    match call_type {
        Type::Heartbeat => Ok(accepted()),
        Type::Unknown => Err(HttpError::new(
            StatusCode::NOT_IMPLEMENTED,
            "the call UNKNOWN is not implemented",
        )),
        Type::Subscribe => {
            let accept = headers.get_all(ACCEPT).iter();
            let accept = accept.filter_map(|value| value.to_str().ok());
            let accepts = ContentType::acceptable(accept)?;
            let subscribe = call.subscribe.unwrap_or_default();
            let tasks = subscribe.unacknowledged_tasks.iter();
            let tasks = tasks.map(|task| TaskId::new(&task.task_id.value));
            let tasks = tasks.collect::<Result<_, _>>().map_err(|error| {
                HttpError::bad_request(format!(
                    "'subscribe.unacknowledged_tasks' is invalid: {error}"
                ))
            })?;
            let updates = subscribe.unacknowledged_updates.into_iter();
            let updates: Vec<_> = updates.map(|update| update.status).collect();
            for update in &updates {
                validate_status(update, status_bytes_max)?;
            }
            let events = call_driver(&calls, |answer| {
                call_with(ExecutorRequest::Subscribe {
                    tasks,
                    updates,
                    answer,
                })
            });
            Ok(event_stream_response(events.await?, accepts))
        }
        Type::Update => {
            let Some(update) = call.update else {
                return Err(HttpError::bad_request("'update' is missing"));
            };
            validate_status(&update.status, status_bytes_max)?;
            let status = Box::new(update.status);
            call_driver(&calls, |answer| {
                call_with(ExecutorRequest::Update { status, answer })
            })
            .await?;
            Ok(accepted())
        }
        Type::Message => {
            let data = call.message.unwrap_or_default().data;
            call_driver(&calls, |answer| {
                call_with(ExecutorRequest::Message { data, answer })
            })
            .await?;
            Ok(accepted())
        }
    }
}

fn validate_status(status: &TaskStatus, bytes_max: u64) -> Result<(), HttpError> {
    let checked = status::check(status, bytes_max);
    if checked.is_err() {
        counters::count_refused_update();
    }
    checked.map_err(HttpError::bad_request)
}

fn accepted() -> Response<Body> {
    StatusCode::ACCEPTED.into_response()
}

/// Sends a call to the driver, the agent's event loop, and waits for its reply. `call` builds it around the reply
/// channel.
async fn call_driver<T>(
    calls: &mpsc::Sender<ExecutorCall>,
    call: impl FnOnce(oneshot::Sender<Result<T, CallError>>) -> ExecutorCall,
) -> Result<T, HttpError> {
    let (answer, answered) = oneshot::channel();
    let result = calls.send(call(answer)).await;
    result.map_err(|_| HttpError::agent_unresponsive())?;
    let answer = answered
        .await
        .map_err(|_| HttpError::agent_unresponsive())?;
    Ok(answer?)
}

/// Returns a response that streams the events and heartbeats as RecordIO, until either side ends.
fn event_stream_response(
    mut events: mpsc::Receiver<Event>,
    content: ContentType,
) -> Response<Body> {
    let (records, body) =
        mpsc::channel::<Result<Bytes, std::convert::Infallible>>(ENCODED_EVENTS_MAX);
    regency_runtime::spawn(async move {
        let begin = tokio::time::Instant::now() + HEARTBEAT_INTERVAL;
        let mut heartbeat = tokio::time::interval_at(begin, HEARTBEAT_INTERVAL);
        loop {
            let event = tokio::select! {
                event = events.recv() => match event {
                    Some(event) => event,
                    None => return,
                },
                _ = heartbeat.tick() => event::heartbeat(),
                () = records.closed() => return,
            };
            let record = recordio::frame(&encode(content, &event));
            if records.send(Ok(record)).await.is_err() {
                return;
            }
        }
    });
    let body = Body::from_stream(ReceiverStream::new(body));
    ([(CONTENT_TYPE, content.media_type())], body).into_response()
}
