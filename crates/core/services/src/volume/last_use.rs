//! The order in which volumes were last used, as far as completed tasks show it. It stands in for the ledger below its
//! feature level, and gives a ledger its first order.

use imbl::Vector;
use regency_types::{TaskState, WallTime};

use crate::Instance;
use crate::instance::instance_of;

#[derive(Debug, Clone)]
struct LastUse {
    instance: String,
    crashed: Option<WallTime>,
}

/// The instances of an app, from the least to the most recent use of their volumes. An app that was scaled down has
/// more volumes than instances, and the one used last has its current data.
#[derive(Debug, Clone, Default)]
pub(crate) struct VolumeUse(Vector<LastUse>);

impl VolumeUse {
    /// Records the end of a task, and forgets the instances that have no volumes.
    pub(crate) fn note_end(&mut self, ended: &Instance, has_volumes: impl Fn(&str) -> bool) {
        let instance = instance_of(ended.id());
        self.0
            .retain(|it| it.instance != instance && has_volumes(&it.instance));
        // One that is scaled away may take longer to end than another takes to crash.
        let stopping = ended
            .reached(TaskState::Killing)
            .filter(|_| !ended.has_crashed());
        let is_later = |it: &&LastUse| {
            stopping
                .zip(it.crashed)
                .is_some_and(|(from, at)| (from..=ended.ended()).contains(&at))
        };
        let n_later = self.0.iter().rev().take_while(is_later).count();
        let last = LastUse {
            instance: instance.to_owned(),
            crashed: ended.has_crashed().then(|| ended.ended()),
        };
        self.0.insert(self.0.len() - n_later, last);
    }

    /// Greater for a later use; `None` if it ended before the tasks that the state remembers.
    pub(crate) fn rank(&self, instance: &str) -> Option<usize> {
        self.0.iter().position(|it| it.instance == instance)
    }
}
