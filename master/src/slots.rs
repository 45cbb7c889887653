//! A limit of open streams or sessions, with a reserve for all principals but the one that has most.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_workload::store::{Owner, has_free_slot};

#[derive(Debug, Clone)]
pub(crate) struct SlotLimit {
    max: usize,
    taken: Arc<Mutex<BTreeMap<Owner, usize>>>,
}

/// Free again when it is dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    limit: SlotLimit,
    owner: Owner,
}

impl SlotLimit {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            max,
            taken: Arc::default(),
        }
    }

    pub(crate) fn try_acquire(&self, principal: Option<&str>) -> Option<Slot> {
        let owner = Owner::new(principal);
        let mut taken = self.taken();
        has_free_slot(&taken, &owner, self.max).then(|| {
            *taken.entry(owner.clone()).or_default() += 1;
            Slot {
                limit: self.clone(),
                owner,
            }
        })
    }

    pub(crate) fn n_taken(&self) -> usize {
        self.taken().values().sum()
    }

    /// Without the reserve.
    pub(crate) fn n_free(&self) -> usize {
        self.max.saturating_sub(self.n_taken())
    }

    fn taken(&self) -> MutexGuard<'_, BTreeMap<Owner, usize>> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut taken = self.limit.taken();
        if let Some(count @ 2..) = taken.remove(&self.owner) {
            taken.insert(self.owner.clone(), count - 1);
        }
    }
}
