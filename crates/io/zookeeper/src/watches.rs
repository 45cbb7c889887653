//! The watches that one client has set on the ZooKeeper facade. A watch is a request to be notified once when a node
//! changes.
//!
//! The facade imitates a ZooKeeper server so that Mesos clients can find the leader. Its base path has a single child,
//! the node that describes the leader. To a client, a change of leader looks as if the old leader's node were deleted
//! and a node for the new leader created.

use std::collections::HashSet;

use crate::protocol::{EventType, SetWatches};
use crate::tree::{BasePath, LeaderView};

/// The paths of a client's watches of one kind share a budget of memory, which has this many bytes per allowed watch.
const PATH_BYTES_PER_WATCH: usize = 32;
/// The smallest such budget. It lets the longest allowed path fit even if only a few watches are allowed.
const PATH_BUDGET_BYTES_MIN: usize = 8 << 10;

/// More watches than one client may have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("more watches than one client may have")]
pub(crate) struct TooManyWatches;

/// An event of a watch that fired.
pub(crate) type WatchEvent = (EventType, String);

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Watches {
    /// Set by exists and getData.
    data: HashSet<String>,
    /// Set by getChildren.
    child: HashSet<String>,
    /// The maximum number of watches in each of the two sets.
    max: usize,
}

impl Watches {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            data: HashSet::new(),
            child: HashSet::new(),
            max,
        }
    }

    pub(crate) fn watch_data(&mut self, path: &str) -> Result<(), TooManyWatches> {
        Self::add(&mut self.data, path, self.max)
    }

    pub(crate) fn watch_children(&mut self, path: &str) -> Result<(), TooManyWatches> {
        Self::add(&mut self.child, path, self.max)
    }

    fn add(paths: &mut HashSet<String>, path: &str, max: usize) -> Result<(), TooManyWatches> {
        if paths.contains(path) {
            return Ok(());
        }
        let n_bytes = path.len() + paths.iter().map(String::len).sum::<usize>();
        let budget_bytes = PATH_BUDGET_BYTES_MIN.max(max * PATH_BYTES_PER_WATCH);
        if paths.len() >= max || n_bytes > budget_bytes {
            return Err(TooManyWatches);
        }
        paths.insert(path.to_owned());
        Ok(())
    }

    /// Fires the watches that a change of leader triggers.
    pub(crate) fn fire_for_new_leader(
        &mut self,
        base: &BasePath,
        old: &LeaderView,
        new: &LeaderView,
    ) -> Vec<WatchEvent> {
        let mut events = Vec::new();
        let old_path = base.leader_path(old);
        let new_path = base.leader_path(new);
        // Both kinds of watch report a deleted node, and one event is enough.
        let by_data = self.data.remove(&old_path);
        let by_child = self.child.remove(&old_path);
        if by_data || by_child {
            events.push((EventType::Deleted, old_path));
        }
        if self.data.remove(&new_path) {
            events.push((EventType::Created, new_path));
        }
        if self.child.remove(base.path()) {
            events.push((EventType::ChildrenChanged, base.path().to_owned()));
        }
        events
    }

    /// Restores the watches of a reconnecting client. Those that changed since `set.zxid`, the last transaction that
    /// the client saw, fire. Nodes are never modified here, so data changes only when a node is created again.
    pub(crate) fn restore(
        &mut self,
        base: &BasePath,
        view: &LeaderView,
        set: &SetWatches,
    ) -> Result<Vec<WatchEvent>, TooManyWatches> {
        let mut events = Vec::new();
        for path in &set.data {
            match base.node(view, path) {
                None => events.push((EventType::Deleted, path.clone())),
                Some(node) if node.stat.created_zxid > set.zxid => {
                    events.push((EventType::DataChanged, path.clone()));
                }
                Some(_) => self.watch_data(path)?,
            }
        }
        for path in &set.exist {
            match base.node(view, path) {
                Some(_) => events.push((EventType::Created, path.clone())),
                None => self.watch_data(path)?,
            }
        }
        for path in &set.child {
            match base.node(view, path) {
                None => events.push((EventType::Deleted, path.clone())),
                Some(node) if node.stat.children_zxid > set.zxid => {
                    events.push((EventType::ChildrenChanged, path.clone()));
                }
                Some(_) => self.watch_children(path)?,
            }
        }
        Ok(events)
    }
}
