//! The effect of a request on running deployments of the same apps: it is refused, supersedes them, or takes the apps
//! over.

use std::collections::{BTreeMap, BTreeSet};

use regency_api::short_id;

use super::Draft;
use crate::{Catalog, Change, Deployment, Error, Version};

impl Draft<'_> {
    pub(super) fn take_locks(&mut self) -> Result<(), Error> {
        let catalog = self.catalog;
        let ids: BTreeSet<&String> = self
            .apps
            .keys()
            .filter_map(|id| catalog.services.get(id)?.deployment.as_ref())
            .filter(|id| !self.ended.contains_key(id.as_str()))
            .collect();
        let mut running = ids
            .into_iter()
            .filter_map(|id| catalog.deployments.get(id).map(|it| &**it));
        if self.cx.force {
            let reason = format!(
                "superseded by deployment {}",
                short_id::deployment(&self.record.id)
            );
            return running.try_for_each(|it| self.end(it, reason.clone()));
        }
        let (locking, unlocked): (Vec<_>, Vec<_>) = running.partition(|it| it.holds_lock(catalog));
        if !locking.is_empty() {
            return Err(Error::Locked(
                locking.iter().map(|it| it.id.clone()).collect(),
            ));
        }
        self.take_over(unlocked.into_iter().cloned().collect());
        self.check_count()
    }

    fn take_over(&mut self, mut predecessors: Vec<Deployment>) {
        let mut earlier_changes: BTreeMap<_, _> = predecessors
            .iter_mut()
            .flat_map(|it| &mut it.changes)
            .filter(|it| it.successor.is_none())
            .map(|it| (it.app.clone(), it))
            .collect();
        for change in &mut self.record.changes {
            let Some(earlier) = earlier_changes.remove(&change.app) else {
                continue;
            };
            if !earlier.is_done(self.catalog) {
                change.before = inherited_target(self.catalog, earlier).or(change.before);
                change.is_takeover = true;
            }
            earlier.successor = Some(self.record.id.clone());
        }
        self.predecessors = predecessors;
    }
}

/// The version before an unfinished upgrade. Undoing a creation would delete the app with its volumes, and undoing a
/// scaling would stop instances that have no fault, so their targets are not inherited.
fn inherited_target(catalog: &Catalog, earlier: &Change) -> Option<Version> {
    let service = catalog.services.get(&earlier.app)?;
    let target = service.version(earlier.before?)?;
    (target.config != service.definition()?.config).then_some(target.version)
}
