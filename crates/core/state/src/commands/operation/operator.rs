//! The handler of `ApplyOperation`: an operator changes reservations or volumes, without holding an offer.

use regency_resources::Resources;

use super::conversion::{Requester, conversion_of};
use super::{OperationError, convert_agent_resources, overlap_in_shared};
use crate::applied::ApplyResult;
use crate::command::ApplyOperation;
use crate::commands::offer::rescind_offer;
use crate::effect::Effect;
use crate::level::FEATURE_LEVEL_ORPHANS;
use crate::model::{Agent, OperationOutcome};
use crate::outcome::Refusal;
use crate::state::State;

/// Applies an operator's operation to unused resources of an agent. Rescinds as many offers as necessary, as in Mesos.
pub(crate) fn apply(state: &mut State, command: &ApplyOperation) -> ApplyResult {
    let Some(agent) = state.agents.get(&command.agent).cloned() else {
        return Refusal::AgentUnknown(command.agent.clone()).into();
    };
    if !agent.is_registered() {
        return Refusal::AgentUnknown(command.agent.clone()).into();
    }
    if agent.awaits_inventory && state.feature_level() >= FEATURE_LEVEL_ORPHANS {
        // After a restore, the agent has yet to send its inventory, the list of what it really has. From this feature
        // level on, that list replaces its reservations and volumes, which would undo the operation.
        let message = format!(
            "agent {} has not reported its volumes since the restore; try again when it has",
            agent.id
        );
        return Refusal::ResourcesInUse(message).into();
    }
    let requester = Requester::Operator {
        principal: command.principal.as_deref(),
    };
    let conversion = match conversion_of(&command.operation, &requester, &agent.total) {
        Ok(conversion) => conversion,
        Err(OperationError(message)) => return Refusal::OperationInvalid(message).into(),
    };
    let unused = agent.total.without_used(&agent.allocated);
    if let Err(shortage) = unused.and_then(|unused| unused.checked_sub(&conversion.consumed)) {
        return Refusal::ResourcesInUse(shortage.to_string()).into();
    }
    if overlap_in_shared(&agent.allocated, &conversion.consumed) {
        return Refusal::ResourcesInUse(conversion.consumed.to_string()).into();
    }
    let before = state.clone();
    let mut effects = Vec::new();
    rescind_until_free(state, &agent, &conversion.consumed, &mut effects);
    if let Err(OperationError(message)) =
        convert_agent_resources(state, &command.agent, &command.operation, &conversion)
    {
        // A refused operation must have no effect, so the rescinded offers are put back.
        *state = before;
        return Refusal::OperationInvalid(message).into();
    }
    effects.push(Effect::SyncAgent {
        agent: command.agent.clone(),
    });
    effects.push(Effect::WakeAllocator);
    ApplyResult {
        operations: vec![OperationOutcome {
            kind: Some((&command.operation).into()),
            finished: true,
        }],
        ..ApplyResult::done(effects)
    }
}

/// Rescinds the agent's offers that overlap with `needed`, oldest first, until `needed` is free.
fn rescind_until_free(
    state: &mut State,
    agent: &Agent,
    needed: &Resources,
    effects: &mut Vec<Effect>,
) {
    for offer in &agent.offers {
        let is_free = state.agents.get(&agent.id).is_some_and(|a| {
            a.unused_and_unoffered().contains(needed) && !overlap_in_shared(&a.offered, needed)
        });
        if is_free {
            break;
        }
        let overlaps = state
            .offers
            .get(offer)
            .is_some_and(|o| o.resources.shares_any(needed));
        if overlaps {
            rescind_offer(state, *offer, effects);
        }
    }
}
