//! Backups: the replicated record of the last one, and the counts of what one contains. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use regency_state::{FEATURE_LEVEL_FLOOR, State};
use regency_types::WallTime;
use regency_workload::Unrestricted;
use regency_workload::document::{self, DocumentKind};
use regency_workload::store::Store;
use serde::{Deserialize, Serialize};

use crate::{secrets, tokens};

pub(crate) const KEY: &str = "settings/last-backup";
pub(crate) const KIND: DocumentKind =
    DocumentKind::new::<LastBackup>(KEY, Store::Settings, FEATURE_LEVEL_FLOOR);

/// The newest backup that a client has reported as stored.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct LastBackup {
    /// The time of the backup's last entry, in milliseconds since 1970.
    pub(crate) saved_ms: u64,
}

impl LastBackup {
    /// `None` if there is no record, or if it is unreadable, which the status lists as a problem.
    pub(crate) fn from_state(state: &State) -> Option<Self> {
        document::decode(state.document(KEY)?).ok()
    }

    /// The record after a client reports a backup from `saved_ms`: the newer of the two backups. A time in the future
    /// would hide that backups have stopped, so such a report is lowered to `now`, and such a record is ignored.
    pub(crate) fn after_report(previous: Option<Self>, saved_ms: u64, now: WallTime) -> Self {
        let previous_ms = previous.map(|it| it.saved_ms).filter(|it| *it <= now.0);
        Self {
            saved_ms: saved_ms.clamp(previous_ms.unwrap_or(0), now.0),
        }
    }
}

/// The age of the last backup; without one, that of the cluster.
pub(crate) fn age(state: &State, now: WallTime) -> Duration {
    let age_ms = match LastBackup::from_state(state) {
        Some(backup) => now.0.saturating_sub(backup.saved_ms),
        // Cluster time counts from the creation of the cluster.
        None => state.now().0,
    };
    Duration::from_millis(age_ms)
}

/// The counts of what users have stored in a state.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct BackupContents {
    /// Apps, also suspended ones.
    pub apps: usize,
    /// Definitions of jobs.
    pub jobs: usize,
    /// Persistent volumes of all frameworks. Their data is on the agents.
    pub volumes: usize,
    /// Stored secrets.
    pub secrets: usize,
    /// The ids of the keys that decrypt them.
    pub secret_keys: BTreeSet<String>,
    /// Tokens that were valid at the time of the state.
    pub tokens: usize,
}

impl BackupContents {
    /// Counts the contents of a state.
    #[must_use]
    pub fn from_state(state: &State) -> Self {
        let readable_secrets =
            secrets::store::names(state).filter_map(|name| secrets::store::find(state, name).ok());
        Self {
            apps: regency_services::Catalog::from_state(state)
                .apps(&Unrestricted)
                .count(),
            jobs: regency_jobs::Catalog::from_state(state)
                .visible_jobs(&Unrestricted)
                .count(),
            volumes: state
                .agents()
                .map(|it| it.total.persistent_volumes().entries().len())
                .sum(),
            secrets: secrets::store::names(state).count(),
            secret_keys: readable_secrets.map(|it| it.value.key).collect(),
            tokens: tokens::valid(state, state.wall()).count(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_has_the_newest_time_that_is_not_in_the_future() {
        for (earlier, reported, expected) in [
            (None, 5, 5),
            (Some(3), 5, 5),
            (Some(7), 5, 7),
            (None, 99, 10),
            (Some(99), 5, 5),
        ] {
            let earlier = earlier.map(|saved_ms| LastBackup { saved_ms });
            assert_eq!(
                LastBackup::after_report(earlier, reported, WallTime(10)).saved_ms,
                expected
            );
        }
    }
}
