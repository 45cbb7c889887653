//! The update of an app's *ledger*, the stored record of its persistent volumes.
//!
//! Before the engine acts on an app, it compares the ledger with the volumes that the agents have, and stores the
//! ledger again if it has changed. Each entry stands for a *volume set*, which is all the volumes of one instance.
//! An *orphan* is a volume set that no defined app owns; an app with the same id may *adopt* it, and then owns it.
//!
//! `could_adopt` only checks that an app has the role, user and layout of a set. An orphan is `Ownership::Adoptable` if
//! the app also needs it: the app has too few sets, or an instance of a later app with its id is active on the set.
//! Any other orphan remains `Ownership::Orphan`, even if `could_adopt` is true.
//!
//! The engine normally calls `changed_volume_ledger`. While a cluster that was restored from a backup still waits for
//! its agents, the engine calls `ledger_with_volumes_in_use` instead, which only adds entries.
//!
//! An app can be deleted and created again under the same id. These successive apps are distinguished by their
//! *creation version*, which is in the fields named `created`. A definition has the creation version of the current
//! app, a volume set that of the app which made it, and the ledger that of the app whose adoptions it records.
//!
//! The ledger has three lists of entries:
//!
//! - `volumes` has the app's volume sets in order of preference. An app with n instances uses the first n, and the
//!   others are spares.
//! - `newer_orphans` has the orphans that may hold newer data than the cluster knows of, typically because it was
//!   restored from an older backup. They are listed so that their loss is noticed.
//! - `lost` has the entries of the other two lists that disappeared although no request destroyed them.
//!
//! `ENTRIES_MAX` limits the first list, and `LOST_MAX` limits each of the other two. The parameter `wiped` names the
//! instances whose volumes are being destroyed at a user's request.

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
        // First, record the adoptions. An app that was created again does not inherit those of the former app.
        if ledger.created != definition.created {
            ledger.created = definition.created;
            ledger.adopted.clear();
        }
        let owned_or_adoptable: Vec<_> = volume_sets
            .iter()
            .filter(|(_, ownership)| matches!(ownership, Ownership::Owned | Ownership::Adoptable))
            .map(|(set, _)| *set)
            .collect();
        // An adoption is recorded as the creation version of the app that the volumes came from.
        let versions_of_other_apps = owned_or_adoptable
            .iter()
            .map(|set| set.created)
            .filter(|created| *created != definition.created);
        ledger.adopted.extend(versions_of_other_apps);

        // Second, add the volume sets that `ledger.volumes` lacks, and move those in use to its front.
        self.record_volumes(
            ledger,
            &owned_or_adoptable,
            definition.app.instances as usize,
        );

        // Third, list the orphans that a later app of this id has made, and that have the role, user and layout of this
        // app. They exist if the app was deleted and created again, and the cluster was then restored from a backup
        // that contains the first app.
        let newer_orphans = volume_sets.iter().filter(|(set, ownership)| {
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
        // `move_to_front` leaves the order alone if the volumes in use are already among the first n, where n is the
        // app's number of instances. That number is unknown here, so 0 is passed to put them before all idle volumes.
        let n_wanted_instances = 0;
        ledger.move_to_front(&reachable_instance_ids, n_wanted_instances);
        for entry in idle {
            if ledger.newer_orphans.len() < LOST_MAX && !ledger.newer_orphans.contains(&entry) {
                ledger.newer_orphans.push(entry);
            }
        }
    }

    /// Returns the ledger with the unlisted volumes in use added at its front, or `None` if nothing changes. If the app
    /// has no definition, its idle volumes are recorded too, in `newer_orphans`.
    ///
    /// Unlike `changed_volume_ledger`, this never treats an absent volume as lost, because its agent may not have
    /// reported since the restore. The volumes are added this early so that a loss during the wait is noticed later.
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
}
