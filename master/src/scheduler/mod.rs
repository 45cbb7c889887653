//! Calls of the Mesos scheduler API, without HTTP: for remote frameworks (`api::scheduler`) and built-in ones
//! ([`session`]).
//!
//! A call that succeeds was applied; the answers to a RECONCILE follow as events. What a framework gets wrong beyond the form of its call is reported by events,
//! as in Mesos.

pub(crate) mod authorize;
mod call_counters;
mod calls;
mod executor;
mod framework_info;
mod launch;
mod launch_target;
mod same_executor;
pub(crate) mod session;
mod subscribe;
mod task_group;
mod update_framework;

use std::sync::Arc;

use regency_auth::{Access, Caller};
use regency_raft_store::ProposeError;
use regency_runtime::IdGenerator;
use regency_types::FrameworkId;
use regency_wire::v1::scheduler::Call;
use regency_wire::v1::scheduler::call::Type;

pub(crate) use self::calls::grace;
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

/// Carries out any call but SUBSCRIBE, for a subscribed framework.
pub(crate) async fn call(
    cx: CallContext<'_>,
    framework: FrameworkId,
    call: Call,
    call_type: Type,
) -> Result<(), CallError> {
    call_counters::call(&framework, &cx.leader.state().state, &call, call_type);
    if call_type == Type::UpdateFramework {
        let call = call.update_framework.unwrap_or_default();
        return update_framework::update(cx, framework, &call).await;
    }
    calls::carry_out(cx, framework, call, call_type).await
}
