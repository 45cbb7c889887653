//! The update of an app's *ledger*, the stored list of its persistent volumes, from the volumes that the agents have.
//!
//! An *orphan* is a volume that no defined app owns; an app of the same id may adopt it. `wiped` names the instances
//! whose volumes a running request destroys.

use std::collections::{BTreeMap, BTreeSet};

use super::{ENTRIES_MAX, LOST_MAX, LedgerEntry, VolumeLedger};
use crate::instance::instance_id_of_task;
use crate::revision::Revision;
use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{Definition, Service};

impl Service {
    /// The ledger that its volumes and instances call for, if that differs from the stored one.
    pub(crate) fn changed_volume_ledger(&self, wiped: &WipedInstances<'_>) -> Option<VolumeLedger> {
        if self.volumes.is_empty() && self.ledger.is_empty() {
            return None;
        }
        let sets = self.volume_ownership(wiped);
        let mut ledger = VolumeLedger::clone(&self.ledger);
        ledger.remove_absent(&sets, wiped);
        if let Some(definition) = self.definition() {
            self.record_defined_app(&mut ledger, definition, &sets);
        } else {
            self.record_orphans(&mut ledger, &sets);
            if self.is_deleted_with_data() {
                ledger.lost.clear();
            }
        }
        if ledger.is_empty() {
            // Without entries, the other fields (such as past adoptions) are not kept either.
            ledger = VolumeLedger::default();
        }
        (ledger != *self.ledger).then_some(ledger)
    }

    /// Whether the app was deleted together with its data, so that lost volumes no longer matter.
    fn is_deleted_with_data(&self) -> bool {
        match self.history.get_max() {
            Some((_, Revision::Deleted(Some(deletion)))) => !deletion.keeps_data,
            // Below feature level 14 a deletion has no record, and always destroys the volumes.
            Some((_, Revision::Deleted(None))) => true,
            _ => false,
        }
    }

    /// Records the volumes that an app owns or adopts, and the newer orphans that would fit it.
    ///
    /// Successive apps of one id are told apart by `created`, the version that created each. Newer orphans appear when
    /// an app is deleted and created again, and the cluster is then restored from a backup with the first app.
    fn record_defined_app(
        &self,
        ledger: &mut VolumeLedger,
        definition: &Definition,
        sets: &[(&VolumeSet, Ownership)],
    ) {
        // An app that was created again does not inherit the adoptions of the former one.
        if ledger.created != definition.created {
            ledger.created = definition.created;
            ledger.adopted.clear();
        }
        let kept: Vec<_> = sets
            .iter()
            .filter(|(_, ownership)| matches!(ownership, Ownership::Owned | Ownership::Adoptable))
            .map(|(set, _)| *set)
            .collect();
        let origins = kept.iter().map(|set| set.created);
        ledger
            .adopted
            .extend(origins.filter(|origin| *origin != definition.created));
        self.record_volumes(ledger, &kept, definition.app.instances as usize);
        let newer_orphans = sets.iter().filter(|(set, ownership)| {
            *ownership == Ownership::Orphan
                && set.created > definition.created
                && self.could_adopt(&definition.app, set)
        });
        ledger.newer_orphans = newer_orphans
            .take(LOST_MAX)
            .map(|(set, _)| LedgerEntry::from(*set))
            .collect();
    }

    /// Records the volumes of an app that has no definition, such as one that was created after a restored backup.
    ///
    /// Those in use go to the front of `volumes`, from where the app's instances take theirs once it is defined again.
    /// Idle ones go into `newer_orphans`, the list of orphans whose loss is reported.
    fn record_orphans(&self, ledger: &mut VolumeLedger, sets: &[(&VolumeSet, Ownership)]) {
        let running: BTreeSet<_> = self
            .instances
            .values()
            .filter(|it| it.is_active() && it.is_live_and_reachable())
            .map(|it| instance_id_of_task(it.id()))
            .collect();
        let listed: BTreeSet<_> = ledger.volumes.iter().map(|it| &it.instance).collect();
        let (in_use, idle): (Vec<_>, Vec<_>) = sets
            .iter()
            .filter(|(set, ownership)| {
                *ownership == Ownership::Orphan
                    && !set.is_reserved_by_other_principal
                    && !listed.contains(&set.instance)
            })
            .map(|(set, _)| LedgerEntry::from(*set))
            .partition(|entry| running.contains(entry.instance.as_str()));
        ledger.volumes.extend(in_use);
        ledger.volumes.truncate(ENTRIES_MAX);
        // Without a definition the app wants no instances.
        let n_wanted = 0;
        ledger.move_to_front(&running, n_wanted);
        for entry in idle {
            if ledger.newer_orphans.len() < LOST_MAX && !ledger.newer_orphans.contains(&entry) {
                ledger.newer_orphans.push(entry);
            }
        }
    }

    /// The ledger with the unlisted volumes in use added at its front; `None` if nothing changes.
    ///
    /// Unlike `changed_volume_ledger`, this takes no absent volume for lost, so it can run while a restored cluster still
    /// waits for some agents. If one of the added volumes disappears during that wait, its loss is noticed later.
    pub(crate) fn ledger_with_volumes_in_use(
        &self,
        wiped: &WipedInstances<'_>,
    ) -> Option<VolumeLedger> {
        if self.definition().is_none() {
            let mut ledger = VolumeLedger::clone(&self.ledger);
            self.record_orphans(&mut ledger, &self.volume_ownership(wiped));
            return (ledger != *self.ledger).then_some(ledger);
        }
        let listed: BTreeSet<_> = self.ledger.volumes.iter().map(|it| &it.instance).collect();
        let running = self.instances.values().filter(|it| it.is_active());
        let added: BTreeMap<_, _> = running
            .filter_map(|it| self.volumes_of(it.id()))
            .filter(|set| !listed.contains(&set.instance) && self.owns_volumes(set))
            .take(ENTRIES_MAX.saturating_sub(listed.len()))
            .map(|set| (set.instance.clone(), set.hostname.clone()))
            .collect();
        if added.is_empty() {
            return None;
        }
        let entries = added
            .into_iter()
            .map(|(instance, hostname)| LedgerEntry { instance, hostname });
        let mut ledger = VolumeLedger::clone(&self.ledger);
        ledger.volumes.splice(..0, entries);
        Some(ledger)
    }
}
