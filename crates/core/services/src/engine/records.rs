//! The updates of three documents of an app, from what its agents report: the comparison with the backup after a
//! restore, the list of its persistent volumes, and the progress of its rollout.

use regency_state::{DocumentWrite, State};

use super::RoundInputs;
use super::directives::DeploymentDirectives;
use crate::document::DocumentKey;
use crate::rollout::{self, Event};
use crate::{Service, restore};

/// The writes that must be committed before the engine kills, launches, destroys or acknowledges anything of an app.
pub(super) fn due_writes(
    inputs: RoundInputs<'_>,
    directives: &DeploymentDirectives<'_>,
    service: &Service,
) -> Vec<DocumentWrite> {
    let catalog = inputs.catalog;
    let state = &catalog.state;
    let mut writes = restore::review_update(state, service, directives.awaits_agents_after_restore);
    writes.extend(volume_ledger_write(state, directives, service));
    if !directives.awaits_agents_after_restore && service.rollout.has_candidate() {
        let is_attached = inputs.is_attached;
        let after = rollout::next(
            catalog,
            service,
            Event::Observed { is_attached },
            inputs.now,
        );
        if after != *service.rollout {
            writes.extend(service.rollout_write(state, &after));
        }
    }
    writes
}

/// The write of the app's list of persistent volumes, if that has changed.
fn volume_ledger_write(
    state: &State,
    directives: &DeploymentDirectives<'_>,
    service: &Service,
) -> Option<DocumentWrite> {
    // Just after a restore, a volume may be missing only because its agent has not reported yet. So none is removed.
    let ledger = if directives.awaits_agents_after_restore {
        service.ledger_with_volumes_in_use(&directives.wiped_instances)?
    } else {
        service.changed_volume_ledger(&directives.wiped_instances)?
    };
    let key = DocumentKey::Volumes(service.id.clone());
    if ledger.is_empty() {
        return Some(key.remove(state));
    }
    let author = service.definition().and_then(|it| it.author.as_deref());
    Some(key.put(state, &ledger, author))
}
