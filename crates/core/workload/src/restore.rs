//! The phases in which a restored cluster looks before it acts.

use regency_state::State;

/// Whether a restored cluster has yet to hear from an agent of its backup that is not unreachable.
#[must_use]
pub fn awaits_agents(state: &State) -> bool {
    state.ancestors().next().is_some()
        && state
            .agents()
            .any(|agent| agent.inventory_due && agent.is_registered())
}
