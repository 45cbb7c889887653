//! Handlers of all scheduler calls but SUBSCRIBE and UPDATE_FRAMEWORK: proposals of their commands, and answers to
//! reconciliations.

use std::sync::Arc;

use regency_raft_store::ProposeError;
use regency_state::{Command, DeclineOffers, Outcome, ReviveOffers, State};
use regency_types::{DurationMs, FrameworkId, OfferId};
use regency_wire::v1::scheduler::call::Type;
use regency_wire::v1::scheduler::{Call, Event};

use super::call_action::{CallAction, action_for_call};
use super::{CallContext, CallError, authorize, call_counters};
use crate::leader::{Leader, Reconciliation};
use crate::query::{operation, reconcile};

/// Carries out a call of a subscribed framework.
pub(super) async fn carry_out(
    cx: CallContext<'_>,
    framework: FrameworkId,
    call: Box<Call>,
    call_type: Type,
) -> Result<(), CallError> {
    let leader = cx.leader;
    // The state is dropped before the commit. Otherwise each waiting call would keep an old version in memory.
    let action = {
        let applied = leader.state();
        let mut action = action_for_call(&applied.state, cx.ids, &framework, *call, call_type);
        if let CallAction::Propose(Command::AcceptOffers(accept)) = &mut action {
            authorize::mark_denied_operations(cx.access, cx.caller, &applied.state, accept);
        }
        if !matches!(action, CallAction::Propose(_)) {
            Box::pin(record_id_confirmed(leader, &applied.state, &framework)).await;
        }
        action
    };
    match action {
        CallAction::Nothing => Ok(()),
        CallAction::SendToExecutor(agent, message) => {
            leader.attachments.send_to_executor(&agent, message);
            Ok(())
        }
        CallAction::NotImplemented(call_name) => Err(CallError::NotImplemented(call_name)),
        CallAction::Reconcile(items) => {
            leader.reconcile(&framework, Reconciliation::new(items));
            Ok(())
        }
        CallAction::ReconcileOperations(items) => {
            reconcile_operations(leader, &framework, &items).await
        }
        CallAction::Propose(Command::ReviveOffers(call)) => {
            Ok(Box::pin(revive(leader, call)).await?)
        }
        CallAction::Propose(command) => Ok(propose(leader, &framework, command).await?),
    }
}

/// Handles a REVIVE, without a log entry if no filter or suppression is in force. The call queue ensures that earlier
/// calls which could add one have ended.
async fn revive(leader: &Leader, call: ReviveOffers) -> Result<(), ProposeError> {
    let framework = call.framework.clone();
    // An earlier call whose commit had an unknown outcome may yet add a filter. This is checked before the state is
    // read, so that the state contains every call whose outcome is known.
    let are_outcomes_known = leader.calls.is_settled();
    let applied = leader.state();
    let state = &applied.state;
    let names_only_own_roles = state
        .framework(&framework)
        .is_some_and(|it| call.roles.iter().all(|role| it.spec.roles.contains(role)));
    if are_outcomes_known && names_only_own_roles && state.has_nothing_to_revive(&framework) {
        leader.allocation_requests.request_full_round();
        return Ok(());
    }
    let proposing = propose(leader, &framework, Command::ReviveOffers(call.clone()));
    let call = Arc::new(call);
    // Offers are planned without waiting for the commit. The proposal is polled first, so that they follow it into
    // the log.
    let (result, ()) =
        tokio::join!(biased; proposing, async { leader.allocate_for_pending_revive(&call) });
    result
}

/// Records that a framework has received its id, which any call proves. Until then its failover timeout is capped,
/// because it may have missed SUBSCRIBED and subscribed again under another id.
///
/// This function is for calls that propose no command of their own. It proposes an empty DECLINE in their place, once
/// in the framework's life.
async fn record_id_confirmed(leader: &Leader, state: &State, framework: &FrameworkId) {
    if state.framework(framework).is_none_or(|f| f.has_used_its_id) {
        return;
    }
    let empty_decline = Command::DeclineOffers(DeclineOffers {
        framework: framework.clone(),
        offers: Vec::new(),
        refuse_for: DurationMs(0),
    });
    if let Err(error) = leader.propose(empty_decline).await {
        // The framework's next call tries again.
        tracing::debug!(framework_id = %framework, %error, "cannot record that framework is active");
    }
}

/// Commits the command of a call, and counts its outcome. A refusal by the state is not an error.
pub(super) async fn propose(
    leader: &Leader,
    framework: &FrameworkId,
    command: Command,
) -> Result<(), ProposeError> {
    let used_offers: Vec<OfferId> = match &command {
        Command::AcceptOffers(call) => call.offers.iter().flatten().copied().collect(),
        Command::DeclineOffers(call) => call.offers.clone(),
        Command::AnswerInverseOffers(call) => call.offers.clone(),
        _ => Vec::new(),
    };
    // The task id and agent id of a KILL are kept, to answer the framework if the task turns out to be unknown.
    let killed_task: Option<reconcile::ReconcileItem> = match &command {
        Command::KillTask(call) => Some((
            call.task.task.to_string(),
            call.agent.as_ref().map(ToString::to_string),
        )),
        _ => None,
    };
    let counted_command = call_counters::CountedCommand::from_command(&command);
    let verdict = leader.propose(command).await?;
    counted_command.count_verdict(framework, &leader.state().state, &verdict);
    match verdict {
        Ok(Outcome::TaskUnknown) => {
            // The verdict is committed, so it may be sent to the framework.
            if let Some(item) = killed_task {
                answer_kill_of_unknown_task(leader, framework, item);
            }
        }
        Ok(_) => {}
        // The framework learns of a refusal through events or not at all, as in Mesos.
        Err(refusal) => tracing::debug!(framework_id = %framework, %refusal, "call refused"),
    }
    if let Some(stream) = leader.streams.get(framework) {
        stream.forget_offers(used_offers);
    }
    Ok(())
}

/// Answers a reconciliation of operations, once this master certainly leads.
async fn reconcile_operations(
    leader: &Leader,
    framework: &FrameworkId,
    items: &[operation::ReconcileItem],
) -> Result<(), CallError> {
    if leader.consensus.read_barrier().await.is_err() {
        return Err(CallError::NoLeader);
    }
    let state = leader.state().state.clone();
    if let Some(stream) = leader.streams.get(framework) {
        for status in operation::reconcile(&state, framework, items) {
            stream.send(&Event::update_operation_status(status));
        }
    }
    Ok(())
}

/// Answers the KILL of an unknown task as a reconciliation of that task.
fn answer_kill_of_unknown_task(
    leader: &Leader,
    framework: &FrameworkId,
    item: reconcile::ReconcileItem,
) {
    let Some(stream) = leader.streams.get(framework) else {
        return;
    };
    let mut answer = Reconciliation::new(vec![item]);
    for status in answer.next_chunk(&leader.state().state, framework, leader.clock.wall()) {
        stream.send(&Event::update(status));
    }
}
