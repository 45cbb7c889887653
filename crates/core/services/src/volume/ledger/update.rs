//! The update of an app's *ledger*, the stored record of its persistent volumes.
//!
//! Before the engine acts on an app, it compares the ledger with the volumes that the agents have, and stores the
//! ledger again if it has changed. Each entry stands for a `VolumeSet`, which is all the volumes of one instance.
//!
//! Example: `/db` has one instance, and `ledger.volumes` is `[a, b]`, so the instance uses `a` and `b` is a spare. If
//! `a` disappears, `volumes` becomes `[b]` and `lost` becomes `[a]`. If a user has *wiped* `a`, that is, ordered its
//! destruction, `lost` stays empty.
//!
//! An app can be deleted and created again under the same id. The fields named `created` identify one of these apps by
//! its first version. An *orphan* is a set that no defined app owns; an app with the same id may *adopt* it.

use std::collections::{BTreeMap, BTreeSet};

use super::{ENTRIES_MAX, LOST_MAX, LedgerEntry, VolumeLedger};
use crate::instance::instance_id_of_task;
use crate::revision::Revision;
use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{Definition, Service};

impl Service {
    /// Returns the ledger that matches the app's current volumes and instances, or `None` if the stored one does.
    pub(crate) fn changed_volume_ledger(&self, wiped: &WipedInstances<'_>) -> Option<VolumeLedger> {
        if self.volumes.is_empty() && self.ledger.is_empty() {
            return None;
        }
        let volume_sets = self.volume_ownership(wiped);
        let mut ledger = VolumeLedger::clone(&self.ledger);
        ledger.remove_absent(&volume_sets, wiped);
        if let Some(definition) = self.definition() {
            self.record_defined_app(&mut ledger, definition, &volume_sets);
        } else {
            self.record_undefined_app(&mut ledger, &volume_sets);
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

    /// Returns the ledger with the unlisted volumes in use added at its front, or `None` if nothing changes. If the app
    /// has no definition, its idle volumes are recorded too, in `newer_orphans`.
    ///
    /// The engine calls this instead of `changed_volume_ledger` while a restored cluster waits for its agents. It never
    /// treats an absent volume as lost, because its agent may not have reported yet. The volumes are added this early
    /// so that a loss during the wait is noticed later.
    pub(crate) fn ledger_with_volumes_in_use(
        &self,
        wiped: &WipedInstances<'_>,
    ) -> Option<VolumeLedger> {
        if self.definition().is_none() {
            let mut ledger = VolumeLedger::clone(&self.ledger);
            self.record_undefined_app(&mut ledger, &self.volume_ownership(wiped));
            return (ledger != *self.ledger).then_some(ledger);
        }
        let listed: BTreeSet<_> = self.ledger.volumes.iter().map(|it| &it.instance).collect();
        let active_instances = self.instances.values().filter(|it| it.is_active());
        let added: BTreeMap<_, _> = active_instances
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

    /// Whether the app was deleted together with its data, so that lost volumes no longer matter.
    fn is_deleted_with_data(&self) -> bool {
        match self.history.get_max() {
            Some((_, Revision::Deleted(Some(deletion)))) => !deletion.keeps_data,
            // Below feature level 14 a deletion has no record, and always destroys the volumes.
            Some((_, Revision::Deleted(None))) => true,
            _ => false,
        }
    }

    /// Records the volumes that a defined app owns or adopts, and the newer orphans that match its definition.
    fn record_defined_app(
        &self,
        ledger: &mut VolumeLedger,
        definition: &Definition,
        volume_sets: &[(&VolumeSet, Ownership)],
    ) {
        let owned_or_adoptable: Vec<_> = volume_sets
            .iter()
            .filter(|(_, ownership)| matches!(ownership, Ownership::Owned | Ownership::Adoptable))
            .map(|(set, _)| *set)
            .collect();
        ledger.record_adoptions(definition, &owned_or_adoptable);
        self.record_volumes(
            ledger,
            &owned_or_adoptable,
            definition.app.instances as usize,
        );
        ledger.newer_orphans = self.orphans_of_later_apps(definition, volume_sets);
    }

    /// The orphans that a later app of this id has made, and that have the role, user and layout of this app. They
    /// exist if the app was deleted and created again, and a backup with the first app was then restored. The ledger
    /// lists them so that their loss is noticed.
    fn orphans_of_later_apps(
        &self,
        definition: &Definition,
        volume_sets: &[(&VolumeSet, Ownership)],
    ) -> Vec<LedgerEntry> {
        let newer_orphans = volume_sets.iter().filter(|(set, ownership)| {
            *ownership == Ownership::Orphan
                && set.created > definition.created
                && self.could_adopt(&definition.app, set)
        });
        newer_orphans
            .take(LOST_MAX)
            .map(|(set, _)| LedgerEntry::from(*set))
            .collect()
    }

    /// Records the volumes of an app that has no definition, such as one that was created after a restored backup.
    ///
    /// Volumes on which an instance runs go to the front of `volumes`, so that the app keeps using them once it is
    /// defined again. Idle volumes go into `newer_orphans` whatever their age, as there is no definition to compare with.
    fn record_undefined_app(
        &self,
        ledger: &mut VolumeLedger,
        volume_sets: &[(&VolumeSet, Ownership)],
    ) {
        let reachable_instance_ids: BTreeSet<_> = self
            .instances
            .values()
            .filter(|it| it.is_active() && it.is_live_and_reachable())
            .map(|it| instance_id_of_task(it.id()))
            .collect();
        let listed: BTreeSet<_> = ledger.volumes.iter().map(|it| &it.instance).collect();
        let (in_use, idle): (Vec<_>, Vec<_>) = volume_sets
            .iter()
            .filter(|(set, ownership)| {
                *ownership == Ownership::Orphan
                    && !set.is_reserved_by_other_principal
                    && !listed.contains(&set.instance)
            })
            .map(|(set, _)| LedgerEntry::from(*set))
            .partition(|entry| reachable_instance_ids.contains(entry.instance.as_str()));
        ledger.volumes.extend(in_use);
        ledger.volumes.truncate(ENTRIES_MAX);
        // The app's number of instances is unknown. With 0, the volumes in use go before all idle ones.
        let n_wanted_instances = 0;
        ledger.move_to_front(&reachable_instance_ids, n_wanted_instances);
        ledger.add_newer_orphans(idle);
    }
}

impl VolumeLedger {
    /// Records from which other apps of the same id the app of `definition` has its `sets`.
    fn record_adoptions(&mut self, definition: &Definition, sets: &[&VolumeSet]) {
        // An app that was created again does not inherit the adoptions of the former app.
        if self.created != definition.created {
            self.created = definition.created;
            self.adopted.clear();
        }
        let other_apps = sets
            .iter()
            .map(|set| set.created)
            .filter(|created| *created != definition.created);
        self.adopted.extend(other_apps);
    }

    fn add_newer_orphans(&mut self, entries: Vec<LedgerEntry>) {
        for entry in entries {
            if self.newer_orphans.len() < LOST_MAX && !self.newer_orphans.contains(&entry) {
                self.newer_orphans.push(entry);
            }
        }
    }
}
