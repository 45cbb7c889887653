//! A limit on open streams or sessions. A reserve beyond it keeps the principal with the most slots from locking out
//! the others.
//!
//! A *slot* is the right to one stream or session. Once `max` slots are taken, only a principal that has fewer than
//! some other one gets a slot of the reserve.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_workload::store::{Owner, has_free_slot};

#[derive(Debug, Clone)]
pub(crate) struct SlotLimit {
    max: usize,
    counts: Arc<Mutex<BTreeMap<Owner, usize>>>,
}

/// One acquired slot, which is released when it is dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    limit: SlotLimit,
    owner: Owner,
}

impl SlotLimit {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            counts: Arc::default(),
        }
    }

    pub(crate) fn try_acquire(&self, principal: Option<&str>) -> Option<Slot> {
        let owner = Owner::new(principal);
        let mut counts = self.counts();
        if !has_free_slot(&counts, &owner, self.max) {
            return None;
        }
        *counts.entry(owner.clone()).or_default() += 1;
        Some(Slot {
            limit: self.clone(),
            owner,
        })
    }

    pub(crate) fn n_taken(&self) -> usize {
        self.counts().values().sum()
    }

    /// The number of free slots, not counting the reserve.
    pub(crate) fn n_free(&self) -> usize {
        self.max.saturating_sub(self.n_taken())
    }

    fn counts(&self) -> MutexGuard<'_, BTreeMap<Owner, usize>> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut counts = self.limit.counts();
        // An owner without slots has no entry.
        let count = counts.remove(&self.owner).unwrap_or(0);
        if count > 1 {
            counts.insert(self.owner.clone(), count - 1);
        }
    }
}
