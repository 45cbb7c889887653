//! The ledger of an app's volumes: which ones its instances return to, which it took over, and which were lost.
//!
//! An app that is scaled from 3 to 1 keeps three volumes, of which two go stale. The ledger lists the one in use first, so
//! that the instance returns to it after a crash. If a listed volume disappears, the ledger reports the loss.
//!
//! The ledger has one entry for all volumes of an instance (a `VolumeSet`). An *orphan* is a volume that no defined app
//! owns, as after a restore from an older backup; an app of the same id may adopt it.

mod order;
mod update;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Ownership, VolumeSet, WipedInstances};
use crate::{Definition, Version};

/// Most volumes in one ledger, so that it fits into a log entry.
const ENTRIES_MAX: usize = 2_000;
/// Most lost volumes that one app lists, and also most newer orphans.
const LOST_MAX: usize = 20;

/// The ledger as it is stored in the replicated state. The engine commits each change before it acts on the app again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeLedger {
    /// The version that created the app.
    created: Version,
    /// The versions that created the apps whose volumes it has taken over.
    adopted: BTreeSet<Version>,
    /// The volumes in order of preference: an app with n instances uses the first n.
    volumes: Vec<LedgerEntry>,
    /// Orphans from an app that was created again under this id after the backup was made. Their data is newer than
    /// that of the restored app, so their loss is reported too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    newer_orphans: Vec<LedgerEntry>,
    /// Volumes that disappeared although no request destroyed them.
    pub(crate) lost: Vec<LedgerEntry>,
    /// Whether no record showed which of several idle volumes was used last.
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

    pub(super) fn has_adopted(&self, definition: &Definition, set: &VolumeSet) -> bool {
        self.created == definition.created && self.adopted.contains(&set.created)
    }

    /// Drops the volumes that a request destroys, and moves those that disappeared to the lost ones.
    fn remove_absent(&mut self, sets: &[(&VolumeSet, Ownership)], wiped: &WipedInstances<'_>) {
        let with_data = sets.iter().filter(|(set, _)| set.has_data());
        let present: BTreeMap<_, _> = with_data
            .map(|(set, ownership)| (&set.instance, *ownership))
            .collect();
        let is_absent = |entry: &LedgerEntry| !present.contains_key(&entry.instance);
        // This empties `newer_orphans`. The caller lists the remaining orphans again.
        let absent_orphans = self.newer_orphans.drain(..).filter(is_absent);
        let absent_volumes = self.volumes.extract_if(.., |it| is_absent(it));
        for absent in absent_volumes.chain(absent_orphans) {
            if !self.lost.contains(&absent) {
                self.lost.push(absent);
            }
        }
        self.volumes
            .retain(|it| present[&it.instance] != Ownership::ToBeDestroyed);
        self.lost.retain(|it| !wiped.contains(it.instance.as_str()));
        self.lost.truncate(LOST_MAX);
    }
}
