//! Rescinding of the offers of an agent that reports that it cannot run new tasks.

use regency_state::model::AgentSpec;
use regency_state::{Command, RescindOffers, State};
use regency_types::AgentId;

/// Takes back the outstanding offers of an agent that reports a fault, also those that were planned before it did.
pub(super) fn rescind_offers_if_faulty(
    state: &State,
    agent: &AgentId,
    reported: &AgentSpec,
) -> Option<Command> {
    if reported.is_fit() {
        return None;
    }
    let offers: Vec<_> = state.agent(agent)?.offers.iter().copied().collect();
    (!offers.is_empty()).then_some(Command::RescindOffers(RescindOffers { offers }))
}
