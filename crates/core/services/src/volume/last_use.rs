//! The order in which an app's volumes were last used, as far as completed tasks show it.
//!
//! The durable record of that order is the *ledger*, a stored document. The order here lives in memory. It gives a
//! new ledger its first order, and replaces the ledger while the cluster's feature level is too low to store one.

use imbl::Vector;
use regency_types::{TaskState, WallTime};

use crate::Instance;
use crate::instance::instance_id_of_task;

#[derive(Debug, Clone)]
struct LastUse {
    instance: String,
    /// The time at which its last task crashed, if it did.
    crashed: Option<WallTime>,
}

/// The instances of an app, from the least to the most recent use of their volumes. An app that was scaled down has
/// more volumes than instances, and the one used last has its current data.
#[derive(Debug, Clone, Default)]
pub(crate) struct VolumeUse(Vector<LastUse>);

impl VolumeUse {
    /// Records the end of a task, and forgets the instances that have no volumes.
    pub(crate) fn note_end(&mut self, ended: &Instance, has_volumes: impl Fn(&str) -> bool) {
        let instance = instance_id_of_task(ended.id());
        self.0
            .retain(|it| it.instance != instance && has_volumes(&it.instance));
        // An instance that is killed by scaling down may be slow to end. If another crashes during that time, the
        // crashed one has the current data. So the killed one is inserted before it, although it ended later.
        let killing_since = ended
            .time_of_state(TaskState::Killing)
            .filter(|_| !ended.has_crashed());
        let crashed_during_kill = |other: &&LastUse| match (killing_since, other.crashed) {
            (Some(since), Some(crashed)) => (since..=ended.ended_at()).contains(&crashed),
            _ => false,
        };
        let n_later = self.0.iter().rev().take_while(crashed_during_kill).count();
        let last = LastUse {
            instance: instance.to_owned(),
            crashed: ended.has_crashed().then(|| ended.ended_at()),
        };
        self.0.insert(self.0.len() - n_later, last);
    }

    /// The position of an instance, which is greater for a later use. `None` if no remembered task of it has ended.
    pub(crate) fn rank(&self, instance: &str) -> Option<usize> {
        self.0.iter().position(|it| it.instance == instance)
    }
}
