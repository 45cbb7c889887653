//! The order in which an app's volumes were last used, as far as completed tasks show it.
//!
//! The durable record of that order is the *ledger*, a stored document. The order here lives in memory. It gives a
//! new ledger its first order.

use imbl::Vector;
use regency_types::{Generation, TaskState, WallTime};

use crate::Instance;
use crate::instance::instance_id_of_task;

#[derive(Debug, Clone)]
struct LastUse {
    instance: String,
    /// The time at which its last task crashed, if it did.
    crashed: Option<WallTime>,
    /// The launch of that task, if a restored backup lacked it.
    adopted: Option<Generation>,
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
        let position = self.0.len() - self.n_crashed_during_kill_of(ended);
        let last_use = LastUse {
            instance: instance.to_owned(),
            crashed: ended.has_crashed().then(|| ended.ended_at()),
            adopted: ended.task.is_adopted().then_some(ended.task.generation),
        };
        self.0.insert(position, last_use);
    }

    /// The number of instances at the end of the list that crashed while `ended` was being killed.
    ///
    /// Suppose that scaling down kills A and keeps B, and B crashes while A is still shutting down. B has the current
    /// data, so it must stay after A in the list, although A ended later.
    fn n_crashed_during_kill_of(&self, ended: &Instance) -> usize {
        if ended.has_crashed() {
            return 0;
        }
        let Some(killing_since) = ended.time_of_state(TaskState::Killing) else {
            return 0;
        };
        let kill_period = killing_since..=ended.ended_at();
        self.0
            .iter()
            .rev()
            .take_while(|other| other.crashed.is_some_and(|at| kill_period.contains(&at)))
            .count()
    }

    /// The launch of the last task of an instance, if that was launched after a restored backup and has crashed.
    pub(crate) fn crashed_adoption(&self, instance: &str) -> Option<Generation> {
        let last_use = self.0.iter().find(|it| it.instance == instance)?;
        last_use.crashed.and(last_use.adopted)
    }

    /// The position of an instance, which is greater for a later use. `None` if no remembered task of it has ended.
    pub(crate) fn rank(&self, instance: &str) -> Option<usize> {
        self.0.iter().position(|it| it.instance == instance)
    }
}
