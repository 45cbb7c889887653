//! The documents that follow what the agents report of an app: its review and the ledger of its volumes.

use regency_state::{DocumentWrite, FEATURE_LEVEL_ORPHANS};

use super::demand::DeploymentDirectives;
use crate::document::Key;
use crate::{Catalog, Service, restore};

/// The writes that must be committed before the engine kills, launches, destroys or acknowledges anything of an app.
pub(super) fn due_writes(
    catalog: &Catalog,
    orders: &DeploymentDirectives<'_>,
    service: &Service,
) -> Vec<DocumentWrite> {
    if catalog.feature_level < FEATURE_LEVEL_ORPHANS {
        return Vec::new();
    }
    let state = &catalog.state;
    let mut writes = restore::review_update(state, service, orders.awaits_agents);
    let update = match orders.awaits_agents {
        true => service.ledger_with_volumes_in_use(),
        false => service.ledger_update(&orders.wiped),
    };
    if let Some(ledger) = update {
        let key = Key::Volumes(service.id.clone());
        let author = service.definition().and_then(|it| it.author.as_deref());
        writes.push(match ledger.is_empty() {
            true => key.remove(state),
            false => key.put(state, &ledger, author),
        });
    }
    writes
}
