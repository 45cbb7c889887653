//! The *inboxes* in which this cluster records the runs that another cluster, their *home*, has sent here.
//!
//! The home numbers those runs, the *guests*. A number is unique only until either cluster is restored from a backup,
//! so each restore begins a new inbox. A `ClusterPair` identifies the period between two restores.

use super::record::{ClusterPair, Inbox, PlacementId};
use crate::Catalog;
use crate::document::DocumentKey;
use crate::draft::Draft;

/// The inboxes that are kept of one home. Each restore of either cluster adds one.
const INBOXES_MAX: usize = 32;

/// The stored inboxes of one home.
pub(super) struct HomeInboxes<'a> {
    home: &'a str,
    current_pair: ClusterPair,
    /// The inbox of `current_pair`, if one is stored.
    stored_current: Option<Inbox>,
    /// The inboxes from before a restore, the oldest first.
    earlier: Vec<Inbox>,
}

impl<'a> HomeInboxes<'a> {
    pub(super) fn read(catalog: &Catalog, home: &'a str, current_pair: ClusterPair) -> Self {
        let mut inboxes = catalog.inboxes.get(home).cloned().unwrap_or_default();
        let stored_current = inboxes.extract_if(.., |it| it.pair == current_pair).next();
        Self {
            home,
            current_pair,
            stored_current,
            earlier: inboxes,
        }
    }

    /// A copy of the current inbox, or an empty one.
    pub(super) fn current(&self) -> Inbox {
        self.stored_current.clone().unwrap_or_else(|| Inbox {
            pair: self.current_pair.clone(),
            ..Inbox::default()
        })
    }

    /// The number of unfinished guests from before a restore, which the home no longer follows.
    pub(super) fn n_abandoned_guests(&self, catalog: &Catalog) -> usize {
        self.earlier
            .iter()
            .map(|inbox| n_unfinished(catalog, inbox))
            .sum()
    }

    /// Writes `updated` as the newest inbox if it has changed, and drops the oldest beyond the limit.
    pub(super) fn store(self, updated: Inbox, draft: &mut Draft<'_>) {
        // The first inbox after a restore is stored even if it is empty. Otherwise the guests of a restored home would
        // not be reported as abandoned, since they are recognized by the existence of a newer inbox.
        let is_first_after_restore = self.stored_current.is_none() && !self.earlier.is_empty();
        if updated == self.current() && !is_first_after_restore {
            return;
        }
        let mut inboxes = self.earlier;
        inboxes.push(updated);
        inboxes.drain(..inboxes.len().saturating_sub(INBOXES_MAX));
        draft.put(DocumentKey::Inbox(self.home.to_owned()), &inboxes, None);
    }
}

/// The number of guests in an inbox that have not ended.
fn n_unfinished(catalog: &Catalog, inbox: &Inbox) -> usize {
    let ids = inbox.open.iter().map(|number| PlacementId {
        pair: inbox.pair.clone(),
        number: *number,
    });
    ids.filter_map(|id| catalog.runs.get(catalog.guests.get(&id)?))
        .filter(|run| run.end.is_none())
        .count()
}
