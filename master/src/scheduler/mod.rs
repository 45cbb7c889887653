//! Calls of the Mesos scheduler API, without HTTP: for remote frameworks (`api::scheduler`) and built-in ones
//! ([`session`]).
//!
//! A successful call has been applied; the answers to a RECONCILE follow as events. Only malformed calls fail. Other
//! mistakes, such as an invalid task, are reported by events, as in Mesos.
//!
//! Concurrent calls could overtake each other on their way into the Raft log. So the leader keeps a *queue* of each
//! framework's calls in progress, in which a call waits for the earlier calls that would undo it or falsify its answer.

pub(crate) mod authorize;
mod call_action;
mod call_counters;
mod calls;
mod executor;
mod framework_info;
mod launch;
mod launch_error;
mod launch_target;
mod same_executor;
pub(crate) mod session;
mod subscribe;
mod task_group;
mod update_framework;

use std::sync::Arc;

use regency_auth::{Access, Caller};
use regency_leader_core::call_order::CallKind;
use regency_raft_store::ProposeError;
use regency_runtime::IdGenerator;
use regency_types::FrameworkId;
use regency_wire::v1::scheduler::Call;
use regency_wire::v1::scheduler::call::Type;

pub(crate) use self::call_action::kill_grace_period;
pub(crate) use self::framework_info::recovered_spec;
pub(crate) use self::subscribe::{SubscribeError, subscribe};
use crate::leader::Leader;

/// The leader that handles a call, and the client that sent it.
#[derive(Clone, Copy)]
pub(crate) struct CallContext<'a> {
    pub(crate) leader: &'a Arc<Leader>,
    pub(crate) ids: &'a dyn IdGenerator,
    pub(crate) access: &'a Access,
    pub(crate) caller: &'a Caller,
}

/// Failure of a call; the text is for the framework.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Proposal(#[from] ProposeError),
    #[error("this master cannot confirm that it leads")]
    NoLeader,
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Denied(String),
    #[error("{0} is not implemented by this version")]
    NotImplemented(String),
    #[error("{0}")]
    Internal(&'static str),
}

/// Carries out any call but SUBSCRIBE. The call enters the framework's queue when it is first polled; its order is
/// guaranteed only if the future is polled to completion.
pub(crate) async fn call(
    cx: CallContext<'_>,
    framework: FrameworkId,
    call: Box<Call>,
    call_type: Type,
) -> Result<(), CallError> {
    call_counters::count_call(&framework, &cx.leader.state().state, &call, call_type);
    let kind = call_kind(call_type);
    let queued_call = match kind {
        Some(kind) => Some(cx.leader.calls.wait_for_turn(&framework, kind).await?),
        None => None,
    };
    if call_type == Type::Accept {
        cx.leader.delay_accept_while_backed_up().await;
    }
    if call_type == Type::UpdateFramework {
        let call = call.update_framework.unwrap_or_default();
        Box::pin(update_framework::update(cx, framework, &call)).await?;
    } else {
        calls::carry_out(cx, framework, call, call_type).await?;
    }
    // `end_with_verdict` reports to the queue that this call's log entry was applied. The queue then knows that earlier
    // calls which ended with an unknown outcome are settled too. A lookup, such as RECONCILE, may succeed without a log
    // entry and proves no such thing, so it just leaves the queue when `queued_call` is dropped.
    if let Some(queued_call) = queued_call
        && kind != Some(CallKind::Lookup)
    {
        queued_call.end_with_verdict();
    }
    Ok(())
}

/// `None` for a call that needs no order.
const fn call_kind(call_type: Type) -> Option<CallKind> {
    match call_type {
        Type::Accept => Some(CallKind::Accept),
        Type::Decline | Type::AcceptInverseOffers | Type::DeclineInverseOffers => {
            Some(CallKind::Decline)
        }
        Type::Suppress => Some(CallKind::Suppress),
        Type::Revive => Some(CallKind::Revive),
        Type::Subscribe | Type::UpdateFramework => Some(CallKind::Update),
        // These look up the tasks, executors or operations of an earlier ACCEPT.
        Type::Kill | Type::Shutdown | Type::Reconcile | Type::ReconcileOperations => {
            Some(CallKind::Lookup)
        }
        Type::Acknowledge
        | Type::AcknowledgeOperationStatus
        | Type::Message
        | Type::Request
        | Type::Teardown
        | Type::Unknown => None,
    }
}
