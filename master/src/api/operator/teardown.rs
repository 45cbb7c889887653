//! Teardown of a framework by an operator: TEARDOWN and `/teardown`.

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{Method, Response, Uri};
use axum::response::IntoResponse;
use regency_state::{Command, Refusal, TeardownFramework};
use regency_types::FrameworkId;

use super::authorized::Operator;
use super::parameters::parse_form;
use super::reply::{bad_request, empty_ok, redirect_unless_leader};
use super::{OperatorContext, route_with_master_prefix};
use crate::api::responses::only_post;

const NO_SUCH_FRAMEWORK: &str = "No framework found with specified ID";

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    route_with_master_prefix(router, "/teardown", teardown::<C>)
}

async fn teardown<C: OperatorContext>(
    cx: Operator<C>,
    parts: Parts,
    bytes: Bytes,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(&cx, &parts.uri) {
        return redirection;
    }
    if parts.method != Method::POST {
        return only_post(&parts.method);
    }
    let form = match parse_form(bytes).await {
        Ok(form) => form,
        Err(error) => return error.into_response(),
    };
    match form.get("frameworkId") {
        Some(id) => carry_out(&cx, &parts.uri, id).await,
        None => bad_request("Missing 'frameworkId' query parameter in the request body"),
    }
}

/// Ends the framework with this id, at the leader.
pub(super) async fn carry_out<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    id: &str,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let Ok(framework) = FrameworkId::new(id) else {
        return bad_request(NO_SUCH_FRAMEWORK);
    };
    let command = TeardownFramework {
        framework: framework.clone(),
    };
    match cx.propose(Command::TeardownFramework(command)).await {
        Ok(Ok(_)) => {
            tracing::info!(framework_id = %framework, "framework torn down by operator");
            empty_ok()
        }
        Ok(Err(Refusal::FrameworkUnknown(_) | Refusal::FrameworkRemoved)) => {
            bad_request(NO_SUCH_FRAMEWORK)
        }
        Ok(Err(refusal)) => bad_request(refusal.to_string()),
        Err(error) => error.into_response_for(uri),
    }
}
