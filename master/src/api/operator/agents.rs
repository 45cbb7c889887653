//! Operator calls that deactivate, reactivate or drain an agent, or mark it gone.

use axum::body::Body;
use axum::http::{Response, Uri};
use axum::response::IntoResponse;
use regency_state::{
    Command, DeactivateAgent, DrainAgent, MarkAgentGone, ReactivateAgent, Refusal,
};
use regency_types::{AgentId, DurationMs};
use regency_wire::v1::master::Call;
use regency_wire::v1::master::call::{self, Type};

use super::OperatorContext;
use super::authorized::Operator;
use super::error::OperatorError;
use super::reply::{bad_request, empty_ok, redirect_unless_leader};

/// Carries out a v1 call about one agent, at the leader.
pub(super) async fn carry_out<C: OperatorContext>(
    cx: &Operator<C>,
    uri: &Uri,
    call: &Call,
    call_type: Type,
) -> Response<Body> {
    if let Some(redirection) = redirect_unless_leader(cx, uri) {
        return redirection;
    }
    let Some(agent_id) = agent_id_in(call, call_type) else {
        return OperatorError::NotImplemented(call_type.as_str_name().to_owned()).into_response();
    };
    // As in Mesos, only MARK_AGENT_GONE names an unknown agent in its error.
    let unknown = || match call_type {
        Type::MarkAgentGone => OperatorError::NoSuchAgent(agent_id.to_owned()).into_response(),
        _ => OperatorError::UnknownAgent.into_response(),
    };
    // No agent can have an invalid id.
    let Ok(agent) = AgentId::new(agent_id) else {
        return unknown();
    };
    match cx.propose(command(call, call_type, agent.clone())).await {
        Ok(Ok(_)) => {
            let call_name = call_type.as_str_name();
            tracing::debug!(agent_id = %agent, call = call_name, "agent state changed by operator");
            empty_ok()
        }
        Ok(Err(Refusal::AgentUnknown(_))) => unknown(),
        Ok(Err(refusal)) => bad_request(refusal.to_string()),
        Err(error) => error.into_response_for(uri),
    }
}

/// The agent that the call names.
fn agent_id_in(call: &Call, call_type: Type) -> Option<&str> {
    let id = match call_type {
        Type::DrainAgent => &call.drain_agent.as_ref()?.agent_id,
        Type::DeactivateAgent => &call.deactivate_agent.as_ref()?.agent_id,
        Type::ReactivateAgent => &call.reactivate_agent.as_ref()?.agent_id,
        Type::MarkAgentGone => &call.mark_agent_gone.as_ref()?.agent_id,
        _ => return None,
    };
    Some(&id.value)
}

fn command(call: &Call, call_type: Type, agent: AgentId) -> Command {
    match call_type {
        Type::DeactivateAgent => Command::DeactivateAgent(DeactivateAgent { agent }),
        Type::ReactivateAgent => Command::ReactivateAgent(ReactivateAgent { agent }),
        Type::MarkAgentGone => Command::MarkAgentGone(MarkAgentGone { agent }),
        // `agent_id_in` has ruled out all other types but DRAIN_AGENT.
        _ => {
            let drain = call.drain_agent.as_ref();
            Command::DrainAgent(DrainAgent {
                agent,
                max_grace: drain.and_then(max_grace),
                mark_gone: drain.is_some_and(call::DrainAgent::mark_gone),
            })
        }
    }
}

/// The maximum grace period in whole milliseconds. Validation has already refused a negative one.
fn max_grace(drain: &call::DrainAgent) -> Option<DurationMs> {
    let period = drain.max_grace_period.as_ref()?;
    let seconds = u64::try_from(period.seconds).unwrap_or(0);
    let nanos = u64::try_from(period.nanos).unwrap_or(0);
    Some(DurationMs(
        seconds
            .saturating_mul(1_000)
            .saturating_add(nanos / 1_000_000),
    ))
}
