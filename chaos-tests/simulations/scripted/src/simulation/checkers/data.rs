//! The checker of W1: data goes only by an order that names it, and no instance starts on other data in silence.

use std::collections::{BTreeMap, BTreeSet};

use regency_services::restore::held_apps;
use regency_types::WallTime;
use regency_workload::Call;

use super::{Checker, Event, Order, launches, require};
use crate::CheckResult;
use crate::simulation::definitions::{AppName, AppSpec};
use crate::simulation::machine::{Process, volume_ids};
use crate::simulation::world::World;

/// The volumes with data that the masters can know of, each with the last time at which the app was complete with it.
type LastUse = BTreeMap<String, WallTime>;

#[derive(Default)]
pub(super) struct DataChecker {
    /// The volumes that an order has named.
    named: BTreeSet<String>,
    last_use: LastUse,
    backups: Vec<LastUse>,
    /// The last time at which each volume had a process that was not being killed.
    last_write: BTreeMap<String, WallTime>,
    last_tick: WallTime,
    /// The volumes with which each release last served whole. A rollback may return to them.
    by_release: BTreeMap<u64, BTreeSet<String>>,
    /// The release of the process that has started last.
    last_release: Option<u64>,
    /// The count of the app when the launch of each task was decided.
    wanted_at_launch: BTreeMap<String, usize>,
    /// The tasks that got a new volume while a problem was listed. Their app may be removed before they start.
    listed_at_launch: BTreeSet<String>,
    /// The tasks that were launched without a new volume.
    resumed: BTreeSet<String>,
    /// The volumes on which a process has started.
    used: BTreeSet<String>,
    /// Whether a backup was restored, and no order has followed.
    is_just_restored: bool,
    has_removal_since_backup: bool,
    /// The instances that ran at the last restore.
    n_at_restore: usize,
}

impl Checker for DataChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        self.is_just_restored &= !matches!(event, Event::Ordered(_));
        match event {
            Event::Ordered(Order::Remove(AppName::Db)) => {
                self.has_removal_since_backup = true;
                let visible = world
                    .masters
                    .state
                    .agents()
                    .flat_map(|it| volume_ids(&it.checkpointed));
                self.named
                    .extend(visible.chain(self.last_use.keys()).cloned());
            }
            Event::Ordered(Order::DestroyVolume(id)) => self.named.extend([id.clone()]),
            Event::VolumeDestroyed(id) => {
                world.count("W1: a volume is destroyed");
                self.last_use.remove(id);
                // Examples are shrunk for each rule, and requests are the more frequent cause.
                let rule = match self.is_just_restored {
                    true => "W1 volume destroyed by a restore",
                    false => "W1 volume destroyed",
                };
                require(self.named.contains(id), rule, || {
                    format!("no order named {id}")
                })?;
            }
            Event::DestroyingMachine(machine) if !machine.has_destroy_order => {
                for id in machine.volumes.iter() {
                    require(self.named.contains(id), "W1 machine destroyed", || {
                        format!("{} had the volume {id}", machine.name)
                    })?;
                }
            }
            Event::Decided(calls) => {
                let resuming = calls
                    .iter()
                    .filter(|it| matches!(it, Call::Accept(it) if it.create.is_empty()));
                let resumed = resuming.flat_map(|it| launches(std::slice::from_ref(it)));
                self.resumed
                    .extend(resumed.map(|it| it.task_id.value.clone()));
                for task in launches(calls) {
                    let mut count = world.wanted(AppName::Db).map_or(0, |it| it.instances);
                    // An app that is held for its count replaces instances beside those that run.
                    if held_apps(&world.masters.apps)
                        .iter()
                        .any(|it| it.as_str() == AppName::Db.path())
                    {
                        world.exempt("W1: a further instance of a held app");
                        let n_launched = launches(calls).filter(|it| it.name == task.name).count();
                        count = count
                            .max(self.n_at_restore)
                            .max(world.instances(AppName::Db).count() + n_launched);
                    }
                    self.wanted_at_launch
                        .insert(task.task_id.value.clone(), count);
                    if !self.resumed.contains(&task.task_id.value) && is_loss_listed(world) {
                        self.listed_at_launch.insert(task.task_id.value.clone());
                    }
                }
            }
            Event::Starting(process) => self.check_start(world, process)?,
            Event::BackedUp => {
                self.backups.push(self.last_use.clone());
                self.has_removal_since_backup = false;
            }
            Event::Restored(n) => {
                self.last_use = self.backups[n].clone();
                self.is_just_restored = true;
                self.n_at_restore = world.instances(AppName::Db).count();
                if self.has_removal_since_backup
                    && world
                        .instances(AppName::Db)
                        .any(|(_, it)| world.task(it).is_none())
                {
                    world.count("W1: a restore meets a database that was created again");
                }
            }
            Event::Tick => self.record_use(world),
            _ => {}
        }
        Ok(())
    }
}

impl DataChecker {
    fn record_use(&mut self, world: &World) {
        for id in world
            .machines
            .iter()
            .filter(|it| world.is_attached(it))
            .flat_map(|it| it.volumes.iter())
        {
            self.last_use.entry(id.clone()).or_default();
        }
        let users: Vec<_> = world.instances(AppName::Db).collect();
        let writers = users.iter().filter(|(_, it)| it.signalled.is_none());
        self.last_write
            .extend(writers.filter_map(|(_, it)| Some((it.volume.clone()?, world.wall))));
        // An instance whose machine has just failed is still one of the app's, and a scale-down may keep it.
        let stored = world.stored_instances(AppName::Db);
        for task in stored.filter(|it| it.is_charged() && it.kill.is_none() && !world.is_restored())
        {
            for id in volume_ids(&task.resources) {
                // Only if it has run without a break: a launch on an older volume must still be found.
                let was_written = self
                    .last_write
                    .get_mut(id)
                    .filter(|it| **it == self.last_tick);
                was_written.into_iter().for_each(|it| *it = world.wall);
            }
        }
        self.last_tick = world.wall;
        let is_complete = users.iter().all(|(machine, it)| {
            let is_withdrawn = world
                .task(it)
                .is_some_and(|task| task.signal_at().is_some());
            // Half way through a rollout, another volume may still be waiting for its instance.
            let has_same_release =
                it.app().map(|it| it.release) == users[0].1.app().map(|it| it.release);
            world.is_attached(machine)
                && it.is_serving()
                && !is_withdrawn
                && it.updates.is_empty()
                && has_same_release
        }) && world
            .wanted(AppName::Db)
            .is_some_and(|it| it.instances == users.len());
        let Some(AppSpec {
            release, instances, ..
        }) = users.first().and_then(|(_, it)| it.app())
        else {
            return;
        };
        let is_wanted = world
            .wanted(AppName::Db)
            .is_some_and(|it| it.release == release);
        // A release that is being replaced, or never served whole, does not decide where the data is.
        let is_in_force = world
            .version_in_force(AppName::Db)
            .is_some_and(|it| it.release == release);
        let was_whole = self.by_release.contains_key(&release)
            || (self.by_release.is_empty() && instances == users.len());
        if is_complete && (is_wanted || (is_in_force && was_whole)) {
            let volumes = users
                .iter()
                .filter_map(|(_, it)| it.volume.clone())
                .collect();
            self.by_release.retain(|_, it| it.is_subset(&volumes));
            self.by_release.insert(release, volumes);
            self.last_use.extend(
                users
                    .iter()
                    .filter_map(|(_, it)| Some((it.volume.clone()?, world.wall))),
            );
        }
    }

    fn check_start(&mut self, world: &World, process: &Process) -> CheckResult {
        let Some(id) = &process.volume else {
            return Ok(());
        };
        let exists = |id: &String| world.machines.iter().any(|it| it.volumes.contains(id));
        // The masters cannot tell a volume whose first launch was dropped from one whose process failed.
        let is_untouched =
            self.used.insert(id.clone()) && self.resumed.contains(process.spec.task.as_str());
        let own = (exists(id) || is_untouched).then(|| {
            self.last_use
                .get(id)
                .max(self.last_write.get(id))
                .copied()
                .unwrap_or_default()
        });
        if own.is_some() {
            world.count("W1: an instance returns to its data");
        }
        let newer: Vec<_> = self
            .last_use
            .iter()
            .filter(|(id, time)| Some(**time) > own && !self.named.contains(*id))
            .map(|(id, _)| id.clone())
            .collect();
        let release = process.app().map(|it| it.release);
        let is_return = std::mem::replace(&mut self.last_release, release) != release;
        let former = release.and_then(|it| self.by_release.get(&it));
        if is_return && former.is_some_and(|it| it.contains(id)) {
            return Ok(());
        }
        // An app that grows needs further volumes.
        if newer.len() < self.wanted_at_launch[process.spec.task.as_str()].max(1)
            && !newer.contains(id)
        {
            return Ok(());
        }
        world.count("W1: an instance starts without its data");
        let rule = match own {
            Some(_) => "W1 older volume",
            None if newer.iter().all(exists) => "W1 empty volume",
            None => "W1 lost volume",
        };
        // From now on this is the app's data.
        self.last_use.retain(|id, _| exists(id));
        let newest = self.last_use.values().max().copied().unwrap_or_default();
        self.last_use.insert(id.clone(), newest);
        let is_listed = match world.wanted(AppName::Db) {
            Some(_) => is_loss_listed(world),
            None => self.listed_at_launch.contains(process.spec.task.as_str()),
        };
        require(is_listed, rule, || {
            format!("{process} starts on {id}, its data is on {newer:?}, and no problem is listed")
        })
    }
}

fn is_loss_listed(world: &World) -> bool {
    let mut problems = world.masters.problems(world.wall).into_iter();
    problems.any(|it| it.runbook.contains("volume") && it.message.contains(AppName::Db.path()))
}
