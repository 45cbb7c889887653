//! Operator calls that create and remove reservations and persistent volumes: the v1 calls and the legacy form posts.
//!
//! The resources must not be in use; offers that hold them are rescinded. A 202 means that the change is committed.

use std::collections::BTreeMap;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{Method, Response, StatusCode, Uri};
use axum::response::IntoResponse;
use regency_state::{ApplyOperation, Command, Refusal};
use regency_types::AgentId;
use regency_wire::v1::master::Call;
use regency_wire::v1::master::call::Type as CallType;
use regency_wire::v1::offer::operation::{
    Create, Destroy, GrowVolume, Reserve, ShrinkVolume, Type, Unreserve,
};
use regency_wire::v1::{Resource, offer};

use super::authorized::Operator;
use super::error::OperatorError;
use super::parameters::parse_form;
use super::reply::{bad_request, not_allowed, redirect_unless_leader};
use super::{OperatorContext, route_with_master_prefix};
use crate::api::responses::{accepted, text};
use crate::convert::resource_operation;

const NO_SUCH_AGENT: &str = "No agent found with specified ID";

/// Path, operation, and the field of the form that holds the resources.
static FORMS: [(&str, Type, &str); 4] = [
    ("/reserve", Type::Reserve, "resources"),
    ("/unreserve", Type::Unreserve, "resources"),
    ("/create-volumes", Type::Create, "volumes"),
    ("/destroy-volumes", Type::Destroy, "volumes"),
];

pub(super) fn routes<C: OperatorContext>(router: Router<C>) -> Router<C> {
    FORMS.iter().fold(router, |router, (path, kind, field)| {
        let handler = move |cx: Operator<C>, parts: Parts, bytes: Bytes| async move {
            match handle_form(&cx, &parts, bytes, *kind, field).await {
                Ok(response) => response,
                Err(error) => error.into_response(),
            }
        };
        route_with_master_prefix(router, path, handler)
    })
}

async fn handle_form<C: OperatorContext>(
    cx: &Operator<C>,
    parts: &Parts,
    bytes: Bytes,
    kind: Type,
    field: &str,
) -> Result<Response<Body>, OperatorError> {
    if let Some(redirection) = redirect_unless_leader(cx, &parts.uri) {
        return Ok(redirection);
    }
    if parts.method != Method::POST {
        return Ok(not_allowed(&parts.method, &["POST"]));
    }
    let form = parse_form(bytes).await?;
    let agent = required_field(&form, "slaveId")?;
    let resources = parse_resources(field, required_field(&form, field)?)?;
    let source = match form.get("source") {
        Some(text) if kind == Type::Reserve => parse_resources("source", text)?,
        _ => Vec::new(),
    };
    let operation = build_operation(kind, resources, source);
    Ok(carry_out(cx, &parts.uri, agent, &operation).await)
}

fn required_field<'a>(
    form: &'a BTreeMap<String, String>,
    field: &str,
) -> Result<&'a str, OperatorError> {
    form.get(field).map(String::as_str).ok_or_else(|| {
        OperatorError::Malformed(format!(
            "Missing '{field}' query parameter in the request body"
        ))
    })
}

fn parse_resources(field: &str, text: &str) -> Result<Vec<Resource>, OperatorError> {
    serde_json::from_str(text).map_err(|error| {
        OperatorError::Malformed(format!(
            "Error in parsing '{field}' query parameter in the request body: {error}"
        ))
    })
}

/// Builds an operation of one of the four kinds in `FORMS`. Only RESERVE has a `source`: the existing reservations that
/// it replaces.
fn build_operation(
    kind: Type,
    resources: Vec<Resource>,
    source: Vec<Resource>,
) -> offer::Operation {
    let mut operation = offer::Operation {
        r#type: Some(kind as i32),
        ..offer::Operation::default()
    };
    match kind {
        Type::Reserve => operation.reserve = Some(Reserve { resources, source }),
        Type::Unreserve => operation.unreserve = Some(Unreserve { resources }),
        Type::Create => operation.create = Some(Create { volumes: resources }),
        _ => operation.destroy = Some(Destroy { volumes: resources }),
    }
    operation
}

/// The agent and the operation of a v1 call; `None` when it is no such call.
pub(super) fn from_call(call: &Call, call_type: CallType) -> Option<(String, offer::Operation)> {
    let call = call.clone();
    Some(match call_type {
        CallType::ReserveResources => {
            let arguments = call.reserve_resources?;
            let operation = build_operation(Type::Reserve, arguments.resources, arguments.source);
            (arguments.agent_id.value, operation)
        }
        CallType::UnreserveResources => {
            let arguments = call.unreserve_resources?;
            let operation = build_operation(Type::Unreserve, arguments.resources, Vec::new());
            (arguments.agent_id.value, operation)
        }
        CallType::CreateVolumes => {
            let arguments = call.create_volumes?;
            let operation = build_operation(Type::Create, arguments.volumes, Vec::new());
            (arguments.agent_id.value, operation)
        }
        CallType::DestroyVolumes => {
            let arguments = call.destroy_volumes?;
            let operation = build_operation(Type::Destroy, arguments.volumes, Vec::new());
            (arguments.agent_id.value, operation)
        }
        CallType::GrowVolume => {
            let arguments = call.grow_volume?;
            let operation = offer::Operation {
                r#type: Some(Type::GrowVolume as i32),
                grow_volume: Some(Box::new(GrowVolume {
                    volume: arguments.volume,
                    addition: arguments.addition,
                })),
                ..offer::Operation::default()
            };
            (arguments.agent_id?.value, operation)
        }
        CallType::ShrinkVolume => {
            let arguments = call.shrink_volume?;
            let operation = offer::Operation {
                r#type: Some(Type::ShrinkVolume as i32),
                shrink_volume: Some(Box::new(ShrinkVolume {
                    volume: arguments.volume,
                    subtract: arguments.subtract,
                })),
                ..offer::Operation::default()
            };
            (arguments.agent_id?.value, operation)
        }
        _ => return None,
    })
}

/// Changes the resources of an agent, at the leader.
pub(super) async fn carry_out<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    agent: &str,
    operation: &offer::Operation,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let name = operation.r#type().as_str_name();
    let invalid = |reason: String| bad_request(format!("Invalid {name} operation: {reason}"));
    let Ok(agent) = AgentId::new(agent) else {
        return bad_request(NO_SUCH_AGENT);
    };
    // `None`: unlike offered resources, those that an operator names are allocated to no role.
    let operation = match resource_operation::from_wire(operation, None) {
        Ok(operation) => operation,
        Err(error) => return invalid(error.to_string()),
    };
    let command = ApplyOperation {
        agent: agent.clone(),
        operation,
        principal: cx.caller.principal().map(str::to_owned),
    };
    match cx.propose(Command::ApplyOperation(command)).await {
        Ok(Ok(_)) => {
            tracing::info!(agent_id = %agent, operation = name, "agent resources changed by operator");
            accepted()
        }
        Ok(Err(Refusal::AgentUnknown(_))) => bad_request(NO_SUCH_AGENT),
        Ok(Err(Refusal::OperationInvalid(reason))) => invalid(reason),
        Ok(Err(refusal @ Refusal::ResourcesInUse(_))) => {
            text(StatusCode::CONFLICT, refusal.to_string())
        }
        Ok(Err(refusal)) => bad_request(refusal.to_string()),
        Err(error) => error.into_response_for(uri),
    }
}
