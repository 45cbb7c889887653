//! The HTTP handler of the scheduler API, `POST /api/v1/scheduler`.
//!
//! Checks come in the same order as in Mesos, since clients were written against its responses. A 202 means that the
//! call was applied; errors beyond the form of a call are reported by events.

use std::sync::{Arc, Weak};

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, Response, StatusCode};
use regency_auth::Caller;
use regency_http::server::BudgetExemption;
use regency_raft_store::ProposeError;
use regency_runtime::memory::Reservation;
use regency_runtime::run_to_completion;
use regency_types::{FrameworkId, StreamId};
use regency_wire::content::ContentTypeError;
use regency_wire::v1::scheduler::call::Type;
use regency_wire::v1::scheduler::{Call, Event};
use regency_wire::{ContentType, decode, encode, recordio, validate};

use super::latency::CallName;
use super::{error, responses};
use crate::context::{CurrentLeader, MasterContext};
use crate::leader::Leader;
use crate::metrics;
use crate::scheduler::{self, CallContext, CallError, SubscribeError, authorize};

pub(crate) const PATH: &str = "/api/v1/scheduler";
const STREAM_ID: &str = "mesos-stream-id";

/// Handles a request to the endpoint, and counts it by call and status.
pub(crate) async fn call(
    State(cx): State<MasterContext>,
    caller: Caller,
    head: Parts,
    body: Bytes,
) -> Response<Body> {
    let (name, response) = handle(&cx, &caller, &head, body).await;
    let code = response.status().as_str().to_owned();
    ::metrics::counter!(metrics::SCHEDULER_CALLS, metrics::CALL => name, metrics::CODE => code)
        .increment(1);
    response
}

/// Returns the call's label for the metric ("none" if it was turned away before it had one), and the response.
async fn handle(
    cx: &MasterContext,
    caller: &Caller,
    head: &Parts,
    body: Bytes,
) -> (&'static str, Response<Body>) {
    let Parts {
        method,
        uri,
        headers,
        ..
    } = head;
    let leader = match cx.leader() {
        CurrentLeader::Here(leader) => leader,
        CurrentLeader::There(leader) => return ("none", responses::redirect(&leader.http, uri)),
        // Only a subscription is worth waiting for: everything else belongs to a stream that is
        // lost anyway.
        CurrentLeader::Nowhere => {
            let subscribes = decode_call(caller, method, headers, &body)
                .is_ok_and(|(_, call_type)| call_type == Type::Subscribe);
            if !subscribes {
                return ("none", responses::no_leader());
            }
            match cx.await_leader().await {
                CurrentLeader::Here(leader) => leader,
                CurrentLeader::There(leader) => {
                    return ("subscribe", responses::redirect(&leader.http, uri));
                }
                CurrentLeader::Nowhere => return ("subscribe", responses::no_leader()),
            }
        }
    };
    let (call, call_type) = match decode_call(caller, method, headers, &body) {
        Ok(decoded) => decoded,
        Err(response) => return ("invalid", *response),
    };
    let mut response = tokio::select! {
        biased;
        // The outcome is unknown here; only the next leader can know it.
        () = leader.term_ended() => {
            responses::text(StatusCode::SERVICE_UNAVAILABLE, "Leadership was lost; try again")
        }
        response = dispatch(cx, caller, &leader, head, call, call_type) => response,
    };
    let name = metric_label(call_type);
    CallName::attach(&mut response, name);
    (name, response)
}

/// Decodes and validates a call, or returns the error response. The call is boxed, because each future that it passes
/// through would otherwise reserve space for a copy.
fn decode_call(
    caller: &Caller,
    method: &Method,
    headers: &HeaderMap,
    body: &Bytes,
) -> Result<(Box<Call>, Type), Box<Response<Body>>> {
    if method != Method::POST {
        return Err(Box::new(responses::only_post(method)));
    }
    let header = headers.get(CONTENT_TYPE).map(|v| v.to_str().unwrap_or(""));
    let content = ContentType::of_request(header).map_err(|error| {
        let code = match error {
            ContentTypeError::Missing => StatusCode::BAD_REQUEST,
            ContentTypeError::Unsupported => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        };
        Box::new(responses::text(code, error.to_string()))
    })?;
    let bad_request = |error: String| Box::new(responses::text(StatusCode::BAD_REQUEST, error));
    let call: Call = decode(content, body).map_err(|error| bad_request(error.to_string()))?;
    let call_type = validate::scheduler::check(&call, caller.principal())
        .map_err(|error| bad_request(error.to_string()))?;
    Ok((Box::new(call), call_type))
}

fn call_context<'a>(
    cx: &'a MasterContext,
    caller: &'a Caller,
    leader: &'a Arc<Leader>,
) -> CallContext<'a> {
    CallContext {
        leader,
        ids: &*cx.ids,
        access: &cx.access,
        caller,
    }
}

async fn dispatch(
    cx: &MasterContext,
    caller: &Caller,
    leader: &Arc<Leader>,
    head: &Parts,
    call: Box<Call>,
    call_type: Type,
) -> Response<Body> {
    let Parts { uri, headers, .. } = head;
    if call_type == Type::Subscribe {
        return handle_subscribe(cx, caller, leader, head, call).await;
    }
    let framework = match require_subscribed_framework(caller, leader, headers, &call).await {
        Ok(framework) => framework,
        Err(response) => return *response,
    };
    // The memory of the request's body stays reserved until the call has completed.
    let memory = head
        .extensions
        .get::<Weak<Reservation>>()
        .and_then(Weak::upgrade);
    let cx = cx.clone();
    let caller = caller.clone();
    let leader = Arc::clone(leader);
    // The call completes even if the scheduler disconnects, so that it stays ordered before the scheduler's next
    // call.
    let result = run_to_completion(async move {
        let _memory = memory;
        tokio::select! {
            biased;
            () = leader.term_ended() => Err(CallError::Proposal(ProposeError::Unknown)),
            result = scheduler::call(call_context(&cx, &caller, &leader), framework, call, call_type) => result,
        }
    });
    match result.await {
        // As in Mesos, this one call gets a 200 instead of a 202.
        Ok(()) if call_type == Type::UpdateFramework => Response::new(Body::empty()),
        Ok(()) => responses::accepted(),
        Err(error) => error::call_failed(&error, uri),
    }
}

/// Answers a SUBSCRIBE with the framework's stream of events.
async fn handle_subscribe(
    cx: &MasterContext,
    caller: &Caller,
    leader: &Arc<Leader>,
    head: &Parts,
    call: Box<Call>,
) -> Response<Body> {
    let Parts { uri, headers, .. } = head;
    let accept = headers
        .get_all(ACCEPT)
        .iter()
        .filter_map(|v| v.to_str().ok());
    let content = match ContentType::acceptable(accept) {
        Ok(content) => content,
        Err(error) => return responses::text(StatusCode::NOT_ACCEPTABLE, error.to_string()),
    };
    if headers.contains_key(STREAM_ID) {
        return responses::text(
            StatusCode::BAD_REQUEST,
            "Subscribe calls should not include the 'Mesos-Stream-Id' header",
        );
    }
    let stream = cx.ids.stream_id();
    let context = call_context(cx, caller, leader);
    match Box::pin(scheduler::subscribe(context, stream, content, *call)).await {
        Ok(events) => event_stream_response(content, stream, Body::from_stream(events)),
        Err(SubscribeError::Refused(reason)) => error_stream(content, stream, &reason),
        Err(SubscribeError::Failed(error)) => error::call_failed(&error, uri),
    }
}

/// The subscribed framework that a call comes from.
///
/// A mismatch is reported only after a read barrier: a deposed leader that was frozen must not report a framework as
/// unknown.
async fn require_subscribed_framework(
    caller: &Caller,
    leader: &Leader,
    headers: &HeaderMap,
    call: &Call,
) -> Result<FrameworkId, Box<Response<Body>>> {
    match find_framework(caller, leader, headers, call) {
        Ok(framework) => Ok(framework),
        Err(mismatch) => Err(Box::new(match leader.consensus.read_barrier().await {
            Ok(_) => responses::text(mismatch.status(), mismatch.to_string()),
            Err(_) => responses::no_leader(),
        })),
    }
}

/// The reason why a call belongs to no subscribed framework; the texts are those of Mesos.
#[derive(Debug, thiserror::Error)]
enum SubscriptionMismatch {
    #[error("Framework cannot be found")]
    Unknown,
    #[error(transparent)]
    OtherPrincipal(authorize::NotOwner),
    #[error("Framework is not subscribed")]
    NotSubscribed,
    #[error("All non-subscribe calls should include the 'Mesos-Stream-Id' header")]
    NoStream,
    #[error(
        "The stream ID '{stream_id}' included in this request didn't match the stream ID currently \
         associated with framework ID {framework}"
    )]
    OtherStream {
        stream_id: String,
        framework: FrameworkId,
    },
}

impl SubscriptionMismatch {
    fn status(&self) -> StatusCode {
        match self {
            Self::NotSubscribed => StatusCode::FORBIDDEN,
            Self::Unknown | Self::OtherPrincipal(_) | Self::NoStream | Self::OtherStream { .. } => {
                StatusCode::BAD_REQUEST
            }
        }
    }
}

fn find_framework(
    caller: &Caller,
    leader: &Leader,
    headers: &HeaderMap,
    call: &Call,
) -> Result<FrameworkId, SubscriptionMismatch> {
    let id = call
        .framework_id
        .as_ref()
        .and_then(|id| FrameworkId::new(&id.value).ok());
    let framework = id
        .filter(|id| leader.state().state.framework(id).is_some())
        .ok_or(SubscriptionMismatch::Unknown)?;
    authorize::check_owner(&leader.state().state, &framework, caller)
        .map_err(SubscriptionMismatch::OtherPrincipal)?;
    // No client may make calls for a built-in framework.
    let stream = leader
        .streams
        .get(&framework)
        .filter(|_| !regency_workload::framework::is_builtin_id(framework.as_str()))
        .ok_or(SubscriptionMismatch::NotSubscribed)?;
    let stream_id = headers
        .get(STREAM_ID)
        .ok_or(SubscriptionMismatch::NoStream)?
        .to_str()
        .unwrap_or("");
    if stream_id.parse::<StreamId>() != Ok(stream.id) {
        return Err(SubscriptionMismatch::OtherStream {
            stream_id: stream_id.to_owned(),
            framework,
        });
    }
    Ok(framework)
}

/// A stream with one ERROR event.
fn error_stream(content: ContentType, stream: StreamId, message: &str) -> Response<Body> {
    let record = recordio::frame(&encode(content, &Event::error(message)));
    let body = futures::stream::once(async { Ok::<_, std::convert::Infallible>(record) });
    event_stream_response(content, stream, Body::from_stream(body))
}

fn event_stream_response(content: ContentType, stream: StreamId, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    // Exempt from the response budget: `--max-stream-buffer-bytes` bounds the stream, and a disconnected framework
    // may lose its tasks.
    response.extensions_mut().insert(BudgetExemption);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content.media_type()));
    let id = HeaderValue::from_str(&stream.to_string()).expect("a uuid is a valid header value");
    headers.insert(STREAM_ID, id);
    response
}

fn metric_label(call_type: Type) -> &'static str {
    match call_type {
        Type::Subscribe => "subscribe",
        Type::Teardown => "teardown",
        Type::Accept => "accept",
        Type::Decline => "decline",
        Type::AcceptInverseOffers => "accept_inverse_offers",
        Type::DeclineInverseOffers => "decline_inverse_offers",
        Type::Revive => "revive",
        Type::Suppress => "suppress",
        Type::Kill => "kill",
        Type::Shutdown => "shutdown",
        Type::Acknowledge => "acknowledge",
        Type::AcknowledgeOperationStatus => "acknowledge_operation_status",
        Type::Reconcile => "reconcile",
        Type::ReconcileOperations => "reconcile_operations",
        Type::Message => "message",
        Type::Request => "request",
        Type::UpdateFramework => "update_framework",
        Type::Unknown => "unknown",
    }
}
