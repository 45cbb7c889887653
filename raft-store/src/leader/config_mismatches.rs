//! The record of members whose settings differ from this master's, although they should be equal on all masters.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use regency_types::NodeId;

use crate::timing::Timing;
use crate::types::{Member, MemberInfo};

/// The members whose settings differed from this master's at their last response.
#[derive(Debug, Default)]
pub(crate) struct ConfigMismatches {
    pub(crate) timing: MismatchTable<Timing>,
    pub(crate) state_hash_every_entries: MismatchTable<u64>,
}

/// The value of one setting on each member where it differs from the local one.
#[derive(Debug)]
pub(crate) struct MismatchTable<T>(Mutex<BTreeMap<NodeId, T>>);

impl<T> Default for MismatchTable<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Copy + PartialEq> MismatchTable<T> {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, T>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn get(&self) -> BTreeMap<NodeId, T> {
        self.lock().clone()
    }

    /// Records a member's differing value, or `None` if it agrees. Returns whether that changed the table.
    pub(super) fn note(&self, node: NodeId, differs: Option<T>) -> bool {
        let mut table = self.lock();
        match differs {
            Some(theirs) => table.insert(node, theirs) != Some(theirs),
            None => table.remove(&node).is_some(),
        }
    }

    /// Removes and returns the nodes that are no longer members.
    pub(super) fn remove_former_members(
        &self,
        members: &BTreeMap<Member, MemberInfo>,
    ) -> Vec<NodeId> {
        let is_member = |node: &NodeId| members.keys().any(|member| member.node == *node);
        let mut table = self.lock();
        let removed = table.keys().copied().filter(|node| !is_member(node));
        let removed = removed.collect();
        table.retain(|node, _| is_member(node));
        removed
    }
}
