//! The ledger of an app's volumes: which ones its instances return to, which it took over, and which were lost.
//!
//! An app that is scaled from 3 to 1 keeps three volumes, of which two go stale. The ledger lists the one in use first, so
//! that the instance returns to it after a crash. If a listed volume disappears, the ledger reports the loss.
//!
//! The ledger has one entry for all volumes of an instance (a `VolumeSet`). This file defines the stored record and the
//! removal of entries; `update` brings a ledger up to date with the volumes that the agents have.
//!
//! An app can be deleted and created again under the same id. Such successive apps are told apart by their *creation
//! version*, the timestamp of their first definition, and each volume carries the creation version of its app. An
//! *orphan* is a volume that no defined app owns. An app of the same id may *adopt* it, that is, take it over.

mod order;
mod update;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Ownership, VolumeSet, WipedInstances};
use crate::{Definition, Version};

/// Most volumes in one ledger, so that it fits into a log entry.
const ENTRIES_MAX: usize = 2_000;
/// Most entries in each of the lists `lost` and `newer_orphans`.
const LOST_MAX: usize = 20;

/// The ledger as it is stored in the replicated state. The engine commits each change before it acts on the app again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeLedger {
    /// The creation version of the app that made the adoptions in `adopted`.
    created: Version,
    /// The creation versions of the other apps whose volumes this app has adopted.
    adopted: BTreeSet<Version>,
    /// The volumes in order of preference: an app with n instances uses the first n.
    volumes: Vec<LedgerEntry>,
    /// The instances in `volumes` that have never run, so that their volumes are still empty.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unused: BTreeSet<String>,
    /// Orphans that may hold newer data than any stored definition accounts for. They are listed so that their loss is
    /// reported too.
    ///
    /// If the app is defined, these are the orphans with a later creation version. They appear when the app is deleted
    /// and created again, and a backup with the first app is then restored. If the app is not defined, there is no
    /// version to compare with, so idle orphans of any age are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) newer_orphans: Vec<LedgerEntry>,
    /// Volumes that disappeared although no request destroyed them.
    pub(crate) lost: Vec<LedgerEntry>,
    /// Whether the order of `volumes` is a guess, because no record showed which idle volume was used last.
    pub(crate) is_order_guessed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LedgerEntry {
    pub(crate) instance: String,
    pub(crate) hostname: String,
}

impl From<&VolumeSet> for LedgerEntry {
    fn from(set: &VolumeSet) -> Self {
        Self {
            instance: set.instance.clone(),
            hostname: set.hostname.clone(),
        }
    }
}

impl VolumeLedger {
    pub(crate) fn is_empty(&self) -> bool {
        self.volumes.is_empty() && self.newer_orphans.is_empty() && self.lost.is_empty()
    }

    /// Whether the app of `definition` has adopted `set`. Adoptions by a former app of the same id do not count.
    pub(super) fn has_adopted(&self, definition: &Definition, set: &VolumeSet) -> bool {
        self.created == definition.created && self.adopted.contains(&set.created)
    }

    /// Moves the volumes that have disappeared to `lost`, and drops those that are destroyed on purpose. This is the
    /// first step of `Service::changed_volume_ledger`.
    ///
    /// `sets` are the app's volumes that the agents have now. `wiped` names the instances that a user is *wiping*:
    /// killing them and destroying their volumes.
    fn remove_absent(&mut self, sets: &[(&VolumeSet, Ownership)], wiped: &WipedInstances<'_>) {
        let with_data = sets.iter().filter(|(set, _)| set.has_data());
        let present: BTreeMap<_, _> = with_data
            .map(|(set, ownership)| (&set.instance, *ownership))
            .collect();
        let is_absent = |entry: &LedgerEntry| !present.contains_key(&entry.instance);
        // This empties `newer_orphans`, because the next step of the update rebuilds that list from `sets`.
        let absent_orphans = self.newer_orphans.drain(..).filter(is_absent);
        let absent_volumes = self.volumes.extract_if(.., |it| is_absent(it));
        for absent in absent_volumes.chain(absent_orphans) {
            if !self.lost.contains(&absent) {
                self.lost.push(absent);
            }
        }
        // A volume that is about to be destroyed leaves the ledger now. Otherwise it would later count as lost.
        self.volumes
            .retain(|it| present[&it.instance] != Ownership::ToBeDestroyed);
        // The volume of a wiped instance may be gone already. That is no loss, since the user has given its data up.
        self.lost.retain(|it| !wiped.contains(it.instance.as_str()));
        self.lost.truncate(LOST_MAX);
    }
}
