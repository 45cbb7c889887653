//! The order of the volumes in an app's *ledger*, the stored list of its persistent volumes.
//!
//! An app with n instances uses the first n volumes; the others are *spares*, whose data may be stale. So the volumes
//! in use are kept at the front, and an instance returns to the current data after a crash.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use regency_types::TaskState;

use super::{ENTRIES_MAX, LedgerEntry, VolumeLedger};
use crate::instance::instance_id_of_task;
use crate::volume::VolumeSet;
use crate::{Instance, Service};

impl Service {
    /// The sort key by which idle volumes are used again, the least first: the position in the ledger, then the
    /// latest use, then the newest app.
    pub(crate) fn resumption_rank(&self, set: &VolumeSet) -> impl Ord + use<> {
        let position = self
            .ledger
            .volumes
            .iter()
            .position(|it| it.instance == set.instance);
        (
            position.unwrap_or(usize::MAX),
            Reverse((self.use_order.rank(&set.instance), set.created)),
        )
    }

    /// Adds the volumes that the ledger lacks, and moves those in use to its front.
    pub(super) fn record_volumes(
        &self,
        ledger: &mut VolumeLedger,
        kept: &[&VolumeSet],
        wanted: usize,
    ) {
        let instances = self.instances.values().map(|it| &**it);
        let mut users: Vec<&Instance> = instances.filter(|it| uses_its_volume(it)).collect();
        let used = instance_ids(&users, |_| true);
        users.retain(|it| !self.is_abandoned_launch(it));
        self.append_unlisted(ledger, kept, &used, wanted);
        // A lost volume that is back and in use is no longer lost.
        let is_in_use = |entry: &LedgerEntry| {
            let is_back = kept.iter().any(|set| set.instance == entry.instance);
            is_back && used.contains(entry.instance.as_str())
        };
        ledger.lost.retain(|entry| !is_in_use(entry));
        ledger.order_by_use(&users, wanted);
    }

    /// Appends those of the `kept` volumes that the ledger lacks. `used` names the instances whose volumes are in use,
    /// and `wanted` is the app's number of instances.
    fn append_unlisted(
        &self,
        ledger: &mut VolumeLedger,
        kept: &[&VolumeSet],
        used: &BTreeSet<&str>,
        wanted: usize,
    ) {
        let is_idle = |set: &VolumeSet| !used.contains(set.instance.as_str());
        let listed: BTreeSet<_> = ledger.volumes.iter().map(|it| &it.instance).collect();
        let mut added: Vec<_> = kept
            .iter()
            .filter(|it| !listed.contains(&it.instance))
            .collect();
        added.sort_by_cached_key(|it| self.resumption_rank(it));
        added.truncate(ENTRIES_MAX.saturating_sub(listed.len()));
        let has_unranked = added
            .iter()
            .any(|it| is_idle(it) && self.use_order.rank(&it.instance).is_none());
        // The order is a guess if an instance may get a volume whose last use is unknown. That matters only while the
        // app has spare volumes.
        let may_resume_unranked = has_unranked && used.len() < wanted.max(1);
        let has_spares = kept.len() > wanted.max(1);
        ledger.is_order_guessed = (ledger.is_order_guessed || may_resume_unranked) && has_spares;
        ledger
            .volumes
            .extend(added.into_iter().map(|set| LedgerEntry::from(*set)));
    }

    /// Whether an instance still starts although its configuration is already replaced, as after a rollback. It is
    /// killed before it serves, so its volume must not take the place of one that has the app's data.
    fn is_abandoned_launch(&self, instance: &Instance) -> bool {
        let awaits_first_check = instance.labels.has_health_check && instance.healthy.is_none();
        let is_starting = match instance.task.state {
            TaskState::Staging | TaskState::Starting => true,
            // Without a status it was adopted after a restore, and may have served for long.
            TaskState::Running => awaits_first_check && !instance.task.status.is_empty(),
            _ => false,
        };
        is_starting
            && self.version(instance.version()).is_some()
            && self
                .definition()
                .is_some_and(|it| it.config != instance.labels.config)
    }
}

impl VolumeLedger {
    /// Orders the volumes by the instances that use them (`users`): running instances first, then ended ones. The
    /// volumes of unreachable instances are not moved: after a restore, a running instance may have replaced them.
    fn order_by_use(&mut self, users: &[&Instance], n_wanted: usize) {
        let running = instance_ids(users, Instance::is_live_and_reachable);
        let reachable = instance_ids(users, |user| user.task.state != TaskState::Unreachable);
        // An instance first seen after its end, as after a restore, does not show whether its volume was used last.
        let never_seen_running = instance_ids(users, |user| {
            user.task.is_terminal() && user.time_of_state(TaskState::Running).is_none()
        });
        let mut spares = self.volumes.iter().skip(n_wanted.max(reachable.len()));
        self.is_order_guessed |= spares.any(|it| never_seen_running.contains(it.instance.as_str()));
        self.move_to_front(&reachable, n_wanted);
        self.move_to_front(&running, n_wanted);
    }

    /// Moves the volumes of these instances to the front, if one of them is a spare of an app with `n_wanted` instances.
    /// The order among the others does not matter, so a restart writes nothing.
    pub(super) fn move_to_front(&mut self, instances: &BTreeSet<&str>, n_wanted: usize) {
        let is_moved = |entry: &LedgerEntry| instances.contains(entry.instance.as_str());
        let mut spares = self.volumes.iter().skip(n_wanted.max(instances.len()));
        if spares.any(is_moved) {
            self.volumes.sort_by_key(|entry| !is_moved(entry));
        }
    }
}

/// Whether an instance counts as the user of its volume. A crashed one does: its end is acknowledged only after the
/// ledger is stored. One that ended after being unreachable does not, since it may have ended long ago.
fn uses_its_volume(instance: &Instance) -> bool {
    let task = &instance.task;
    let is_killed =
        task.kill.is_some() || matches!(task.state, TaskState::Killing | TaskState::Killed);
    let ended_unreachable =
        || task.is_terminal() && instance.time_of_state(TaskState::Unreachable).is_some();
    !is_killed && !ended_unreachable()
}

/// The ids under which the ledger lists the selected instances.
fn instance_ids<'a>(
    instances: &[&'a Instance],
    is_selected: impl Fn(&Instance) -> bool,
) -> BTreeSet<&'a str> {
    let selected = instances.iter().copied().filter(|it| is_selected(it));
    selected.map(|it| instance_id_of_task(it.id())).collect()
}
