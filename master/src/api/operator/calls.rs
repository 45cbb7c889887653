//! The handler of `POST /api/v1`, which validates and dispatches v1 operator calls.
//!
//! Checks come in Mesos' order: method, content type, body, call, accepted response type. Only then is the call
//! dispatched.

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::header::{ACCEPT, CONTENT_TYPE};
use axum::http::request::Parts;
use axum::http::{Method, Response};
use axum::response::IntoResponse as _;
use axum::routing::any;
use regency_auth::Action;
use regency_wire::v1::master::Call;
use regency_wire::v1::master::call::Type;
use regency_wire::{ContentType, decode, encode, validate};

use super::authorized::Operator;
use super::consistency::{filtered_view, view_for_caller};
use super::error::OperatorError;
use super::parameters::parse_query;
use super::reply::{ok_with_body, with_index_and_age};
use super::{
    OperatorContext, agents, events, files, logging, maintenance, operations, quota, reads, tasks,
    teardown, weights,
};
use crate::access::view_filter::ViewFilter;
use crate::api::latency::CallName;
use crate::api::read_pool::encoding_failed;
use crate::api::streamed_body::streamed_body;
use crate::query::v1;

/// Mesos routes by prefix, so it also answers at paths below `/api/v1`.
const PATHS: [&str; 3] = ["/api/v1", "/api/v1/", "/api/v1/operator"];

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    PATHS.iter().fold(router, |router, path| {
        router
            .route(path, any(call::<C>))
            .route(&format!("/master{path}"), any(call::<C>))
    })
}

async fn call<C: OperatorContext>(
    cx: Operator<C>,
    parts: Parts,
    bytes: Bytes,
) -> Result<Response<Body>, OperatorError> {
    if parts.method != Method::POST {
        return Err(OperatorError::NotPost(parts.method));
    }
    // A value that is not text fails as an unsupported type.
    let content_type = parts
        .headers
        .get(CONTENT_TYPE)
        .map(|value| value.to_str().unwrap_or("?"));
    let call: Call = decode(ContentType::of_request(content_type)?, &bytes)?;
    let call_type = validate::operator::check(&call)?;
    let accept = parts.headers.get_all(ACCEPT).iter();
    let response_encoding =
        ContentType::acceptable(accept.filter_map(|value| value.to_str().ok()))?;
    let answer = dispatch(&cx, &parts, call, call_type, response_encoding).await;
    let mut response = answer.into_response();
    CallName::attach(&mut response, call_type.as_str_name());
    Ok(response)
}

async fn dispatch<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    call: Call,
    call_type: Type,
    response_encoding: ContentType,
) -> Result<Response<Body>, OperatorError> {
    match call_type {
        Type::Teardown => {
            let id = call.teardown.map(|arguments| arguments.framework_id.value);
            Ok(teardown::carry_out(cx, &parts.uri, &id.unwrap_or_default()).await)
        }
        Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => {
            let Some((agent, operation)) = operations::from_call(&call, call_type) else {
                return Err(OperatorError::NotImplemented(
                    call_type.as_str_name().to_owned(),
                ));
            };
            Ok(operations::carry_out(cx, &parts.uri, &agent, &operation).await)
        }
        Type::UpdateQuota => {
            let arguments = call.update_quota.unwrap_or_default();
            Ok(quota::update(cx, &parts.uri, arguments).await)
        }
        Type::SetQuota => {
            let arguments = call.set_quota.unwrap_or_default();
            Ok(quota::set(cx, &parts.uri, &arguments.quota_request).await)
        }
        Type::RemoveQuota => {
            let arguments = call.remove_quota.unwrap_or_default();
            Ok(quota::remove(cx, &parts.uri, arguments.role).await)
        }
        Type::UpdateWeights => {
            let arguments = call.update_weights.unwrap_or_default();
            Ok(weights::update(cx, &parts.uri, arguments.weight_infos).await)
        }
        Type::Subscribe => events::subscribe(cx, parts, response_encoding).await,
        Type::SetLoggingLevel => logging::set_level(&cx.caller, call.set_logging_level.as_ref()),
        Type::ListFiles => files::list(cx, call.list_files, response_encoding).await,
        Type::ReadFile => files::read_file(cx, call.read_file, response_encoding).await,
        Type::DrainAgent | Type::DeactivateAgent | Type::ReactivateAgent | Type::MarkAgentGone => {
            Ok(agents::carry_out(cx, &parts.uri, &call, call_type).await)
        }
        Type::KillTask => {
            let arguments = call.kill_task.unwrap_or_default();
            Ok(tasks::kill(cx, &parts.uri, arguments).await)
        }
        Type::UpdateMaintenanceSchedule | Type::StartMaintenance | Type::StopMaintenance => {
            Ok(maintenance::carry_out(cx, &parts.uri, &call, call_type).await)
        }
        _ => answer_read(cx, parts, call_type, response_encoding).await,
    }
}

/// The expected size of the response to a read.
#[derive(PartialEq, Eq)]
enum BodySize {
    /// It is encoded in the handler.
    Small,
    /// It is encoded on separate threads, the read pool, and streamed.
    Large,
}

async fn answer_read<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    call_type: Type,
    response_encoding: ContentType,
) -> Result<Response<Body>, OperatorError> {
    let Some(response_type) = v1::response_type(call_type) else {
        return Err(OperatorError::NotImplemented(
            call_type.as_str_name().to_owned(),
        ));
    };
    let (view, size) = match call_type {
        // These describe the process, so they do not wait for the state.
        Type::GetHealth | Type::GetVersion | Type::GetLoggingLevel => (cx.view(), BodySize::Small),
        Type::GetFlags => {
            cx.caller.authorize(Action::ViewFlags, None)?;
            (cx.view(), BodySize::Small)
        }
        Type::GetQuota => {
            let filter = ViewFilter::for_quotas(&cx.caller);
            let view = filtered_view(filter, cx, parts, &parse_query(parts)?).await?;
            (view, BodySize::Large)
        }
        Type::GetMetrics => (reads::view_with_metrics(cx), BodySize::Small),
        _ => (
            view_for_caller(cx, parts, &parse_query(parts)?).await?,
            BodySize::Large,
        ),
    };
    let head = with_index_and_age(
        ok_with_body(response_encoding.media_type(), Body::empty()),
        &view,
    );
    if size == BodySize::Small {
        let body = encode(response_encoding, &v1::answer(&view.view(), response_type));
        return Ok(head.map(|_empty_body| body.into()));
    }
    let body_stream = streamed_body(&parts.extensions, move |out| {
        v1::write_answer(&view.view(), response_type, response_encoding, out)
    });
    Ok(match body_stream.await {
        Some(body_stream) => head.map(|_empty_body| body_stream),
        None => encoding_failed(),
    })
}
