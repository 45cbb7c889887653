//! The rejections of peers that were logged already, so that a peer that keeps calling does not fill the log.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use regency_types::NodeId;

/// A caller chooses its own node id, so the set needs a bound. A full set is emptied, which only repeats log lines.
const ENTRIES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct LoggedRejections(Mutex<BTreeSet<(NodeId, &'static str)>>);

impl LoggedRejections {
    /// Records a rejection, and returns whether it is new.
    pub(super) fn insert(&self, peer: NodeId, reason: &'static str) -> bool {
        let mut entries = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.len() >= ENTRIES_MAX {
            entries.clear();
        }
        entries.insert((peer, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_is_new_once_and_the_set_stays_bounded() {
        let rejections = LoggedRejections::default();
        assert!(rejections.insert(NodeId(0), "cluster"));
        assert!(!rejections.insert(NodeId(0), "cluster"));
        for node in 1..3 * ENTRIES_MAX as u64 {
            assert!(rejections.insert(NodeId(node), "cluster"));
        }
        assert!(rejections.0.lock().unwrap().len() <= ENTRIES_MAX);
    }
}
