//! The documents of an app that follow what the agents report of it.
//!
//! The *review* compares the reports with the backup, after a restore. The *ledger* lists the app's persistent volumes.
//! The *progress* holds the steps that its rollout has yet to pass, such as `beforeDeploy` or a canary.

use regency_state::{DocumentWrite, FEATURE_LEVEL_ORPHANS};

use super::RoundInputs;
use super::directives::DeploymentDirectives;
use crate::document::DocumentKey;
use crate::{Service, progress, restore};

/// The writes that must be committed before the engine kills, launches, destroys or acknowledges anything of an app.
pub(super) fn due_writes(
    inputs: RoundInputs<'_>,
    directives: &DeploymentDirectives<'_>,
    service: &Service,
) -> Vec<DocumentWrite> {
    let catalog = inputs.catalog;
    // These records came with this feature level or later, so older masters do not know them.
    if catalog.feature_level < FEATURE_LEVEL_ORPHANS {
        return Vec::new();
    }
    let state = &catalog.state;
    let mut writes = restore::review_update(state, service, directives.awaits_agents_after_restore);
    // Until the agents have reported, a missing volume proves nothing, so volumes are only added.
    let changed_ledger = if directives.awaits_agents_after_restore {
        service.ledger_with_volumes_in_use(&directives.wiped_instances)
    } else {
        service.changed_volume_ledger(&directives.wiped_instances)
    };
    if let Some(ledger) = changed_ledger {
        let key = DocumentKey::Volumes(service.id.clone());
        let author = service.definition().and_then(|it| it.author.as_deref());
        writes.push(if ledger.is_empty() {
            key.remove(state)
        } else {
            key.put(state, &ledger, author)
        });
    }
    if !directives.awaits_agents_after_restore
        && let Some(progress) =
            progress::next_progress(catalog, service, inputs.is_attached, inputs.now)
    {
        writes.extend(service.progress_write(state, progress));
    }
    writes
}
