//! Deadlines in cluster time: failover timeouts of frameworks, offer timeouts, decline filters. The state machine
//! checks each deadline again.

use regency_state::model::{FrameworkPhase, Offer};
use regency_state::{Command, ExpireFramework, ExpireOffers, State};
use regency_types::{ClusterTime, OfferId};

/// Most offers in one log entry.
const OFFERS_MAX: usize = 1000;

/// The expiry commands that are due at `now`. `overdue` are the offers that
/// [`HeldOffers`](crate::held_offers::HeldOffers) selected: their deadline has passed, and another framework waits.
#[must_use]
pub fn due(state: &State, overdue: &[&Offer], now: ClusterTime) -> Vec<Command> {
    let mut commands = Vec::new();
    for framework in state.frameworks() {
        if let FrameworkPhase::Disconnected { deadline, .. } = framework.phase
            && deadline <= now
        {
            commands.push(Command::ExpireFramework(ExpireFramework {
                framework: framework.id.clone(),
            }));
        }
    }
    let is_due = |deadline: Option<ClusterTime>| deadline.is_some_and(|d| d <= now);
    let due_inverse_offers = state
        .inverse_offers()
        .filter(|offer| is_due(offer.deadline));
    let mut expired: Vec<OfferId> = overdue.iter().map(|offer| offer.id).collect();
    expired.extend(due_inverse_offers.map(|offer| offer.id));
    for offers in expired.chunks(OFFERS_MAX) {
        commands.push(Command::ExpireOffers(ExpireOffers {
            offers: offers.to_vec(),
        }));
    }
    commands
}

/// Whether any decline filter or claim is over.
#[must_use]
pub fn filters_due(state: &State, now: ClusterTime) -> bool {
    state.claims().any(|claim| claim.expires <= now)
        || state.frameworks().any(|framework| {
            framework
                .filters
                .values()
                .flatten()
                .any(|filter| filter.until <= now)
        })
}
