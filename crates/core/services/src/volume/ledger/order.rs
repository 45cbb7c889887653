//! The order of the volumes in an app's *ledger*, the stored list of its persistent volumes.
//!
//! An app with n instances uses the first n volumes; the others are *spares*, whose data may be stale. So the volumes
//! in use are kept at the front, and an instance returns to the current data after a crash. If it is unknown
//! which volumes were used last, the ledger notes that its order is a guess. The app is then listed with a problem, so
//! that an operator checks its data.
//!
//! An *occupant* is an instance that counts as using its volume, which includes one that has just crashed. A volume
//! without an occupant is *idle*.
//!
//! All volumes of one instance form a `VolumeSet` and share one entry in the ledger. Here, "a volume" means such a set.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use regency_types::TaskState;

use super::{ENTRIES_MAX, LedgerEntry, VolumeLedger};
use crate::instance::instance_id_of_task;
use crate::volume::VolumeSet;
use crate::{Instance, Service, Version};

impl Service {
    /// Updates the ledger: adds the volumes that it lacks, removes recovered volumes from its list of lost ones, and
    /// moves the volumes in use to the front. `owned_volumes` includes the volumes that the app adopts, and `n_wanted`
    /// is its number of instances.
    pub(super) fn record_volumes(
        &self,
        ledger: &mut VolumeLedger,
        owned_volumes: &[&VolumeSet],
        n_wanted: usize,
    ) {
        let instances = self.instances.values().map(|it| &**it);
        let mut occupants: Vec<&Instance> = instances.filter(|it| is_occupant(it)).collect();
        let occupant_ids = instance_ids(&occupants, |_| true);
        let n_listed = ledger.volumes.len();
        self.append_unlisted(ledger, owned_volumes, &occupant_ids, n_wanted);
        self.record_unused(ledger, n_listed);
        ledger.forget_recovered_losses(owned_volumes, &occupant_ids);
        // These volumes are listed like any other, but must not move to the front.
        occupants.retain(|it| {
            !self.is_abandoned_launch(it)
                && it.task.state != TaskState::Dropped
                && !self.is_outlived_since_backup(it, ledger, n_wanted)
        });
        ledger.order_by_use(&occupants, n_wanted);
    }

    /// Notes which volumes no process has used yet. The entries from `n_listed` on are new in the ledger.
    fn record_unused(&self, ledger: &mut VolumeLedger, n_listed: usize) {
        let instances: Vec<&Instance> = self.instances.values().map(|it| &**it).collect();
        let first_launches = instance_ids(&instances, |it| {
            let set = self.volumes_of(it.id());
            set.is_some_and(|set| set.task_id() == it.id().as_str())
        });
        let may_have_run = instance_ids(&instances, |it| {
            !matches!(it.task.state, TaskState::Staging | TaskState::Dropped)
        });
        let entries = ledger.volumes.iter().map(|it| &it.instance).enumerate();
        let unused = entries.filter(|(position, id)| {
            let is_new = *position >= n_listed && first_launches.contains(id.as_str());
            (is_new || ledger.unused.contains(*id)) && !may_have_run.contains(id.as_str())
        });
        ledger.unused = unused.map(|(_, id)| id.clone()).collect();
    }

    /// Appends the `owned_volumes` that the ledger lacks, and notes whether their order is a guess. `occupant_ids`
    /// names the instances that use their volumes.
    fn append_unlisted(
        &self,
        ledger: &mut VolumeLedger,
        owned_volumes: &[&VolumeSet],
        occupant_ids: &BTreeSet<&str>,
        n_wanted: usize,
    ) {
        let is_idle = |set: &VolumeSet| !occupant_ids.contains(set.instance.as_str());
        let listed: BTreeSet<_> = ledger.volumes.iter().map(|it| &it.instance).collect();
        let mut added: Vec<_> = owned_volumes
            .iter()
            .filter(|it| !listed.contains(&it.instance))
            .collect();
        added.sort_by_cached_key(|it| self.resumption_rank(it));
        added.truncate(ENTRIES_MAX.saturating_sub(listed.len()));

        // The order is a guess if the app has to choose among idle volumes, and nothing shows when one of the added
        // ones was last used.
        let is_last_use_unknown = added
            .iter()
            .any(|it| is_idle(it) && self.use_order.rank(&it.instance).is_none());
        let n_needed = n_wanted.max(1);
        let needs_idle_volume = occupant_ids.len() < n_needed;
        let has_spares = owned_volumes.len() > n_needed;
        if !has_spares {
            // Every volume gets an instance, so their order does not matter.
            ledger.is_order_guessed = false;
        } else if needs_idle_volume && is_last_use_unknown {
            ledger.is_order_guessed = true;
        }
        ledger
            .volumes
            .extend(added.into_iter().map(|set| LedgerEntry::from(*set)));
    }

    /// The sort key by which idle volumes are used again, the least first: the position in the ledger, then the
    /// latest use. Last, if the app was deleted and created again, the volumes of the later app go first.
    pub(crate) fn resumption_rank(&self, set: &VolumeSet) -> impl Ord + use<> {
        let position = self
            .ledger
            .volumes
            .iter()
            .position(|it| it.instance == set.instance);
        // This is greater for a later use, and `None` if no remembered task shows when the volume was used.
        let recency = self.use_order.rank(&set.instance);
        (
            position.unwrap_or(usize::MAX),
            Reverse((recency, set.created)),
        )
    }

    /// Whether the volume of an instance must not take the place of one that has the app's data. That is so if its
    /// configuration was replaced before the instance served, or had added the volume and then was rolled back or never
    /// became stable.
    fn is_abandoned_launch(&self, instance: &Instance) -> bool {
        let awaits_first_check = instance.labels.has_health_check && instance.healthy.is_none();
        let is_starting = match instance.task.state {
            TaskState::Staging | TaskState::Starting => true,
            // A running task without a status update was found on its agent after a restore from a backup. It has no
            // check result either, but may have served for long.
            TaskState::Running => awaits_first_check && !instance.task.status.is_empty(),
            _ => false,
        };
        let config = instance.labels.config;
        let Some(newest) = self.definition().filter(|it| it.config != config) else {
            return false;
        };
        // After a restore, an instance may run a version that the backup lacks. Its configuration then differs from the
        // current one without having been replaced by it.
        if self.version(instance.version()).is_none() {
            return false;
        }
        let is_among_first = |n_volumes: u32| {
            let mut first = self.ledger.volumes.iter().take(n_volumes as usize);
            first.any(|it| it.instance == instance_id_of_task(instance.id()))
        };
        // A configuration that is older than the instance has returned.
        let is_rolled_back = instance.version() > newest.config;
        if is_rolled_back {
            let mut earlier = self.versions().filter(|it| it.version < instance.version());
            let returned = earlier.find(|it| it.config == newest.config);
            let had_volume = returned.is_some_and(|it| is_among_first(it.app.instances));
            return !(had_volume && instance.is_serving());
        }
        let has_added_volume = self
            .established_config()
            .is_some_and(|(established, count)| established != config && !is_among_first(count));
        is_starting || has_added_volume
    }

    /// The configuration whose volumes have the app's data, and its number of instances. That is the stable one, or
    /// the first while none has become stable.
    fn established_config(&self) -> Option<(Version, u32)> {
        if let Some(stable) = self.rollout.stable {
            return Some((self.version(stable.version)?.config, stable.instances));
        }
        let first = self.versions().last()?.config;
        let scaled = self.versions().find(|it| it.config == first)?;
        Some((first, scaled.app.instances))
    }

    /// Whether an instance of a restored backup is reported as ended, while one of the first `n_wanted` volumes was
    /// still in use after that backup. The instance may have ended long before, so its volume must not take that place.
    fn is_outlived_since_backup(
        &self,
        instance: &Instance,
        ledger: &VolumeLedger,
        n_wanted: usize,
    ) -> bool {
        let task = &instance.task;
        let first = ledger.volumes.iter().take(n_wanted);
        let mut launches = first.filter_map(|it| self.use_order.crashed_adoption(&it.instance));
        task.is_terminal() && !task.is_adopted() && launches.any(|it| it > task.generation)
    }
}

impl VolumeLedger {
    /// A lost volume that is back and in use is no longer lost.
    fn forget_recovered_losses(
        &mut self,
        owned_volumes: &[&VolumeSet],
        occupant_ids: &BTreeSet<&str>,
    ) {
        self.lost.retain(|entry| {
            let is_back = owned_volumes
                .iter()
                .any(|set| set.instance == entry.instance);
            !(is_back && occupant_ids.contains(entry.instance.as_str()))
        });
    }

    /// Moves the volumes of the occupants ahead of the spares, and marks the order as a guess if such a move rests on
    /// an instance that was never seen running.
    ///
    /// The volumes of unreachable instances are not moved: after a restore, a running instance may have replaced them.
    fn order_by_use(&mut self, occupants: &[&Instance], n_wanted: usize) {
        let running_or_ended = instance_ids(occupants, |occupant| {
            occupant.task.state != TaskState::Unreachable
        });
        // An instance first seen after its end, as after a restore, does not show whether its volume was used last.
        let never_seen_running = instance_ids(occupants, |occupant| {
            occupant.task.is_terminal() && occupant.time_of_state(TaskState::Running).is_none()
        });
        // An empty volume that waits for no launch must not keep one with data among the spares.
        self.volumes.sort_by_key(|it| {
            self.unused.contains(&it.instance) && !running_or_ended.contains(it.instance.as_str())
        });
        let promotes_doubtful_spare = self
            .spares(n_wanted, running_or_ended.len())
            .any(|it| never_seen_running.contains(it.instance.as_str()));
        self.is_order_guessed |= promotes_doubtful_spare;

        self.move_to_front(&running_or_ended, n_wanted);
        // That move may have pushed the volume of a running instance among the spares. Running instances matter more
        // than ended ones, so a second move brings their volumes back to the front.
        let running = instance_ids(occupants, Instance::is_live_and_reachable);
        self.move_to_front(&running, n_wanted);
    }

    /// Gives the volumes of these instances a place before the spares, for which the last others go there. With
    /// `[a, b, c]` and 2 wanted instances, moving `c` gives `[a, c, b]`. Moving `b` changes nothing, so that the restart
    /// of an instance causes no write of the ledger.
    pub(super) fn move_to_front(&mut self, instances: &BTreeSet<&str>, n_wanted: usize) {
        let is_moved = |entry: &LedgerEntry| instances.contains(entry.instance.as_str());
        let mut n_places_for_others =
            n_wanted.saturating_sub(self.volumes.iter().filter(|it| is_moved(it)).count());
        let (front, spares): (Vec<_>, Vec<_>) = std::mem::take(&mut self.volumes)
            .into_iter()
            .partition(|entry| {
                let takes_place = !is_moved(entry) && n_places_for_others > 0;
                n_places_for_others -= usize::from(takes_place);
                is_moved(entry) || takes_place
            });
        self.volumes = [front, spares].concat();
    }

    /// While more volumes are in use than the app wants, each of them needs a place before the spares.
    fn spares(&self, n_wanted: usize, n_in_use: usize) -> impl Iterator<Item = &LedgerEntry> {
        self.volumes.iter().skip(n_wanted.max(n_in_use))
    }
}

/// Whether an instance counts as using its volume. A crashed one does: its end is acknowledged only after the
/// ledger is stored. One that ended after being unreachable does not, since it may have ended long ago.
fn is_occupant(instance: &Instance) -> bool {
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
