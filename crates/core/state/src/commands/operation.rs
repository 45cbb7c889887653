//! Handlers for operations on resources (reservations and persistent volumes), requested by frameworks in an ACCEPT or
//! by operators.
//!
//! Their results belong to the agent: they are stored beside its own description, and survive its reregistration.
//!
//! An operation is a *conversion*: it replaces some resources (`consumed`) by others (`converted`). An agent's
//! *checkpointed* resources are the dynamic reservations and volumes that operations made. A framework asks for
//! *feedback*, a status of the operation, by giving it an id.

use regency_resources::{Conversion, Resource, Resources};
use regency_types::{AgentId, FrameworkId, OfferId, OperationId, OperationKey};

use crate::applied::ApplyResult;
use crate::bounds;
use crate::command::{AcknowledgeOperation, ConversionSpec, Feedback, ResourceOperation};
use crate::commands::accept::cx::AcceptCx;
use crate::commands::offer::rescind_offer;
use crate::effect::Effect;
use crate::model::{
    AgentCommand, FinishedOperation, Framework, Offer, OperationKind, OperationOutcome,
    RefusedOperation,
};
use crate::outcome::Refusal;
use crate::state::State;

pub(crate) mod conversion;
pub(crate) mod operator;

use conversion::{Requester, conversion_of};

/// The reason why an operation is refused, as the message for its framework or operator. The text is replicated
/// state, so masters of all versions must produce the same.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct OperationError(String);

/// Applies one operation of an ACCEPT to the remaining offered resources. If it fails, they stay unchanged and the
/// later operations are still applied (Mesos 1.11).
pub(crate) fn convert(
    state: &mut State,
    framework: &Framework,
    cx: &mut AcceptCx,
    spec: &ConversionSpec,
) {
    let feedback = spec.feedback.as_ref();
    let result = match &spec.operation {
        Ok(operation) => apply_for_framework(state, framework, cx, feedback, operation),
        Err(invalid) => Err(OperationError(invalid.message.clone())),
    };
    cx.operations.push(OperationOutcome {
        kind: kind_of(spec),
        finished: result.is_ok(),
    });
    if let Err(OperationError(message)) = result {
        report_refusal(state, &framework.id, feedback, message, &mut cx.effects);
    } else if let Some(feedback) = feedback {
        report_finished(state, &framework.id, cx, feedback);
    }
}

/// Validates a framework's operation, and applies it to the agent and to the remaining offered resources. The error is
/// the message for the framework.
fn apply_for_framework(
    state: &mut State,
    framework: &Framework,
    cx: &mut AcceptCx,
    feedback: Option<&Feedback>,
    operation: &ResourceOperation,
) -> Result<(), OperationError> {
    if let Some(feedback) = feedback {
        check_feedback(state, &framework.id, feedback)?;
    }
    let agent = state
        .agents
        .get(&cx.agent)
        .ok_or_else(|| OperationError(format!("Agent {} is not known", cx.agent)))?;
    let requester = Requester::Framework {
        role: &cx.role,
        principal: framework.spec.principal.as_deref(),
        capabilities: framework.spec.capabilities,
    };
    let conversion = conversion_of(operation, &requester, &agent.total)?;
    let unconsumed = cx
        .remaining
        .checked_sub(&conversion.consumed)
        .map_err(|shortage| {
            OperationError(format!(
                "The offered resources do not contain what it needs: {shortage}"
            ))
        })?;
    if overlap_in_shared(&agent.allocated, &conversion.consumed) {
        return Err(OperationError(
            "A shared persistent volume is in use by a task".to_owned(),
        ));
    }
    let agent = cx.agent.clone();
    convert_agent_resources(state, &agent, operation, &conversion)?;
    // Other frameworks may hold offers with the shared resources; these are rescinded, as in Mesos.
    rescind_offers_of_shared(state, &agent, &conversion.consumed, &mut cx.effects);
    cx.remaining = without_shared_copies(&unconsumed, &conversion.consumed);
    cx.converted += &conversion.converted;
    // As in Mesos, later operations of the call cannot use a resized volume.
    let is_resize = matches!(
        operation,
        ResourceOperation::GrowVolume { .. } | ResourceOperation::ShrinkVolume { .. }
    );
    if !is_resize {
        cx.remaining += conversion.converted;
    }
    Ok(())
}

/// Offers may contain several copies of a shared volume. Once one is consumed, later operations must not use the others.
fn without_shared_copies(offered: &Resources, consumed: &Resources) -> Resources {
    let is_consumed = |entry: &Resource| consumed.entries().iter().any(|it| it.key == entry.key);
    offered.filter(|entry| !(entry.key.shared && is_consumed(entry)))
}

/// Whether `resources` contain any of the shared resources in `consumed`.
fn overlap_in_shared(resources: &Resources, consumed: &Resources) -> bool {
    resources.shared().shares_any(&consumed.shared())
}

/// Rescinds every offer on the agent that contains one of the shared resources in `consumed`.
fn rescind_offers_of_shared(
    state: &mut State,
    agent: &AgentId,
    consumed: &Resources,
    effects: &mut Vec<Effect>,
) {
    if consumed.shared().is_empty() {
        return;
    }
    let offers: Vec<OfferId> = state
        .agents
        .get(agent)
        .map(|agent| agent.offers.iter().copied().collect())
        .unwrap_or_default();
    for id in offers {
        let is_affected =
            |offer: &std::sync::Arc<Offer>| overlap_in_shared(&offer.resources, consumed);
        if state.offers.get(&id).is_some_and(is_affected) {
            rescind_offer(state, id, effects);
        }
    }
}

/// Checks that feedback can be sent under the operation id that the framework gave.
fn check_feedback(
    state: &State,
    framework: &FrameworkId,
    feedback: &Feedback,
) -> Result<(), OperationError> {
    let id = OperationId::new(&feedback.id)
        .map_err(|error| OperationError(format!("Operation has an invalid ID: {error}")))?;
    let key = OperationKey {
        framework: framework.clone(),
        operation: id,
    };
    if state.operations.contains_key(&key) {
        return Err(OperationError(format!(
            "Operation has duplicate ID: {}",
            feedback.id
        )));
    }
    let waiting = state.operations_of(framework).count();
    if waiting >= bounds::OPERATIONS_UNACKED_MAX {
        return Err(OperationError(format!(
            "the framework has {waiting} unacknowledged operations, as many as it may have"
        )));
    }
    Ok(())
}

/// The kind of an operation; `None` for an invalid operation whose log entry does not record the kind.
pub(crate) fn kind_of(spec: &ConversionSpec) -> Option<OperationKind> {
    match &spec.operation {
        Ok(operation) => Some(operation.into()),
        Err(invalid) => invalid.kind,
    }
}

/// Records a finished operation, which is kept until the framework acknowledges it.
fn report_finished(
    state: &mut State,
    framework: &FrameworkId,
    cx: &mut AcceptCx,
    feedback: &Feedback,
) {
    // Cannot fail: `check_feedback` has accepted the id.
    let Ok(id) = OperationId::new(&feedback.id) else {
        return;
    };
    let key = OperationKey {
        framework: framework.clone(),
        operation: id,
    };
    // An earlier refusal under this id, if resent, would be mistaken for this operation's result.
    if let Some(framework) = state.framework_mut(framework) {
        framework
            .refused_operations
            .retain(|(_, refused)| refused.id != feedback.id);
    }
    state.operations.insert(
        key.clone(),
        std::sync::Arc::new(FinishedOperation {
            key: key.clone(),
            agent: cx.agent.clone(),
            uuid: feedback.uuid,
            info: feedback.info.clone(),
        }),
    );
    cx.effects.push(Effect::SendOperation { operation: key });
}

/// Notifies the framework that the operation was refused, if it requested feedback.
pub(crate) fn report_refusal(
    state: &mut State,
    framework: &FrameworkId,
    feedback: Option<&Feedback>,
    message: String,
    effects: &mut Vec<Effect>,
) {
    let Some(feedback) = feedback else {
        return;
    };
    let refused = RefusedOperation {
        id: feedback.id.clone(),
        message,
    };
    state.keep_refused_operation_for_resending(framework, refused.clone());
    effects.push(Effect::SendRefusedOperation {
        framework: framework.clone(),
        refused,
    });
}

/// Gives the agent the resources that it has after the conversion, and has the data of destroyed
/// volumes removed.
fn convert_agent_resources(
    state: &mut State,
    id: &AgentId,
    operation: &ResourceOperation,
    conversion: &Conversion,
) -> Result<(), OperationError> {
    let Some(agent) = state.agent_mut(id) else {
        return Err(OperationError(format!("Agent {id} is not known")));
    };
    let checkpointed = agent
        .checkpointed
        .checked_sub(&conversion.consumed.checkpointed())
        .map_err(|shortage| {
            OperationError(format!("No operation made these resources: {shortage}"))
        })?
        + conversion.converted.checkpointed();
    let total = agent
        .spec
        .total
        .with_checkpointed(&checkpointed)
        .map_err(|shortage| {
            OperationError(format!(
                "The agent does not have these resources: {shortage}"
            ))
        })?;
    agent.checkpointed = checkpointed;
    if let ResourceOperation::Destroy(volumes) = operation {
        for entry in volumes.entries() {
            agent.queue_command(AgentCommand::DestroyVolume {
                volume: Resources::from(vec![entry.clone()]),
            });
        }
    }
    state.update_agent(id, |agent| agent.total = total);
    Ok(())
}

/// Handles a framework's acknowledgement of a finished operation, whose id may then be reused.
pub(crate) fn acknowledge(state: &mut State, command: &AcknowledgeOperation) -> ApplyResult {
    let known = state
        .operations
        .get(&command.operation)
        .is_some_and(|o| o.uuid == command.uuid);
    if !known {
        return Refusal::UpdateUnknown.into();
    }
    state.operations.remove(&command.operation);
    ApplyResult::done(Vec::new())
}

#[cfg(test)]
mod tests;
