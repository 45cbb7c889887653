//! The SUBSCRIBE call: validates and authorizes a framework, commits its subscription, and opens its event stream.

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use regency_leader_core::call_order::CallKind;
use regency_raft_store::{ProposeError, ServingGate};
use regency_runtime::run_to_completion;
use regency_state::{Command, Outcome, SubscribeFramework, Verdict};
use regency_types::{FrameworkId, StreamId};
use regency_wire::ContentType;
use regency_wire::v1::scheduler::call::{Subscribe, Type as CallType};
use regency_wire::v1::scheduler::{Call, Event};
use regency_workload::framework::is_builtin_id;

use super::framework_info::{self, FrameworkRegistration, ParsedRegistration};
use super::{CallContext, CallError, authorize, update_framework};
use crate::access::permissions;
use crate::leader::{EventBody, FrameworkStream, Leader, Subscription};
use crate::metrics::mesos::framework_counters;
use crate::query;

/// Failure of a SUBSCRIBE.
#[derive(Debug)]
pub(crate) enum SubscribeError {
    /// The framework gets this text as an ERROR event, on which drivers abort.
    Refused(String),
    /// The framework may try again.
    Failed(CallError),
}

fn refused(reason: impl ToString) -> SubscribeError {
    SubscribeError::Refused(reason.to_string())
}

fn failed(error: impl Into<CallError>) -> SubscribeError {
    SubscribeError::Failed(error.into())
}

/// Subscribes a remote framework, and returns its events as RecordIO records.
pub(crate) async fn subscribe(
    cx: CallContext<'_>,
    stream: StreamId,
    content: ContentType,
    call: Call,
) -> Result<impl Stream<Item = Result<Bytes, Infallible>> + use<>, SubscribeError> {
    let leader = cx.leader;
    let Some(subscribe) = call.subscribe else {
        return Err(refused("Expecting 'subscribe' to be present"));
    };
    let registration = authorized_registration(cx, &subscribe)?;
    let principal = registration.spec.principal.clone();
    let mut queued_call = None;
    if let Some(id) = &registration.framework {
        // Only the owner may take over the stream of a known framework.
        claim_ownership(cx, id, principal.as_deref()).await?;
        // The subscription must not overtake the framework's earlier calls.
        queued_call = Some(
            leader
                .calls
                .wait_for_turn(id, CallKind::Update)
                .await
                .map_err(failed)?,
        );
    }
    let command = command(leader, registration, subscribe.suppressed_roles, stream);
    let verdict = propose(leader, command).await.map_err(failed)?;
    if let Some(queued_call) = queued_call {
        // The entry was applied, so the framework's later calls may proceed. After an error above, dropping the
        // queued call lets them proceed too, but leaves its outcome unknown.
        queued_call.end_with_verdict();
    }
    let framework = match verdict.map_err(refused)? {
        Outcome::Subscribed { framework } => framework,
        other => {
            tracing::error!(?other, "subscribe failed: unexpected outcome");
            return Err(failed(CallError::Internal("unexpected outcome")));
        }
    };
    // A new framework has only now got its id. It needs an owner before any client learns that id.
    claim_ownership(cx, &framework, principal.as_deref()).await?;

    let body = open_stream(leader, &framework, stream, content).map_err(|error| match error {
        OpenStreamError::NoTerm => failed(CallError::NoLeader),
        OpenStreamError::FailedOver => refused("Framework failed over"),
    })?;
    let gate = leader.consensus.gate();
    let body = body.while_serving(move || may_send_event(gate.clone()));
    // When the caller's credential or right is withdrawn, the stream ends. It gets no ERROR event, on which drivers
    // abort: the framework may have a new secret to subscribe with.
    Ok(body.take_until(authorize::permission_revoked(cx, framework)))
}

fn authorized_registration(
    cx: CallContext<'_>,
    subscribe: &Subscribe,
) -> Result<ParsedRegistration, SubscribeError> {
    let limits = cx.leader.config.pattern_limits;
    let registration =
        framework_info::read(FrameworkRegistration::from(subscribe), limits).map_err(refused)?;
    if let Some(id) = &registration.framework
        && is_builtin_id(id.as_str())
    {
        return Err(refused(format!(
            "Framework ID '{id}' is reserved for the services and jobs of the masters"
        )));
    }
    let subject = authorize::acl_subject(cx.access, cx.caller, &registration.spec);
    permissions::authorize_subscription(&subject, &registration.spec).map_err(refused)?;
    Ok(registration)
}

/// Waits while leadership is unconfirmed. If this master steps down, events are dropped, and the next leader sends what
/// is outstanding.
async fn may_send_event(gate: ServingGate) -> bool {
    let may_serve = gate.wait_while_in_doubt().await;
    // Only for the simulator, which checks that nothing is sent while leadership is unconfirmed.
    gate.note_send("an event");
    may_serve
}

/// Makes the caller the owner of a framework that has none, and fails if another principal owns it.
async fn claim_ownership(
    cx: CallContext<'_>,
    id: &FrameworkId,
    stated_principal: Option<&str>,
) -> Result<(), SubscribeError> {
    let CallContext { leader, caller, .. } = cx;
    let set_owner =
        authorize::set_owner_command(&leader.state().state, id, stated_principal, caller);
    if let Some(set_owner) = set_owner
        && let Err(error) = leader.propose(set_owner).await
    {
        return Err(failed(error));
    }
    authorize::check_owner(&leader.state().state, id, caller).map_err(refused)
}

/// Proposes a subscription. For a new framework, its first offers are planned during the commit.
async fn propose(leader: &Arc<Leader>, command: Command) -> Result<Verdict, ProposeError> {
    let call = match &command {
        Command::SubscribeFramework(call) if call.framework.is_none() => Arc::new(call.clone()),
        _ => return leader.propose(command).await,
    };
    leader.allocation_requests.expect_subscription(&call);
    let leader = Arc::clone(leader);
    let verdict = run_to_completion(async move {
        // The allocator predicts the id of the new framework, and plans offers for it for as long as `call` lives.
        // The log entry takes that id even if the client disconnects, so `call` must live until the commit ends.
        let _expected = call;
        let proposal = leader.propose(command);
        let allocation = async { leader.allocate_for_pending_subscription() };
        let (verdict, ()) = tokio::join!(biased; proposal, allocation);
        verdict
    });
    verdict.await
}

/// Builds the command that stores a subscription in the replicated state. `suppressed` has the roles in which the
/// framework wants no offers.
pub(super) fn command(
    leader: &Leader,
    mut parsed: ParsedRegistration,
    suppressed: Vec<String>,
    stream: StreamId,
) -> Command {
    update_framework::keep_user(&leader.state().state, &mut parsed);
    let offers_to_keep =
        update_framework::offers_to_keep(&leader.state().state, &parsed, &leader.config);
    Command::SubscribeFramework(SubscribeFramework {
        framework: parsed.framework,
        spec: parsed.spec,
        suppressed,
        stream,
        offers_to_keep,
    })
}

/// The reason why a committed subscription gets no stream.
#[derive(Debug)]
pub(super) enum OpenStreamError {
    /// The state has no record of a leader's term, from which the SUBSCRIBED event takes its description of the
    /// master.
    NoTerm,
    /// A later SUBSCRIBE of the same framework has replaced this one.
    FailedOver,
}

/// Opens the stream of a committed subscription.
pub(super) fn open_stream(
    leader: &Leader,
    framework: &FrameworkId,
    stream: StreamId,
    content: ContentType,
) -> Result<EventBody, OpenStreamError> {
    let counters = framework_counters(framework, &leader.state().state);
    counters.count_call(CallType::Subscribe);
    let master = match leader.state().state.term() {
        Some(term) => query::master::info(&term.master, leader.config.domain.as_ref()),
        None => return Err(OpenStreamError::NoTerm),
    };
    let subscription = Subscription {
        framework: framework.clone(),
        id: stream,
        content,
        cluster: leader.cluster,
    };
    let (events, body) = FrameworkStream::new(
        subscription,
        &[
            Event::subscribed(framework.into(), master),
            Event::heartbeat(),
        ],
        leader.config.stream_buffer_bytes_max,
        leader.streams.stream_ends.clone(),
        counters,
    );
    // Two subscriptions may be answered in another order than they were committed in: only the
    // newest may become the framework's stream.
    let current_stream = || leader.state().state.framework(framework)?.stream();
    let is_newest = || current_stream() == Some(stream);
    let was_newest = leader
        .streams
        .insert_if_newest(Arc::clone(&events), is_newest);
    if !was_newest {
        return Err(OpenStreamError::FailedOver);
    }
    tracing::debug!(framework_id = %framework, "framework stream opened");
    events.send_outstanding(|| leader.state().state.clone());
    // A new leader measures the time until it first sends an offer. Offers that it has just resent count too.
    let record = leader.state().state.framework(framework).cloned();
    if record.is_some_and(|framework| !framework.offers.is_empty()) {
        leader
            .failover
            .record_offers_sent(leader.clock.monotonic_ms());
    }
    leader.allocation_requests.request_full_round();
    Ok(body)
}
