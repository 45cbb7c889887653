//! The checker of restores: masters without agents stay idle, and what is newer than a backup is not ended for that.

use std::collections::{BTreeMap, BTreeSet};

use regency_services::Version;
use regency_workload::Call;

use super::{Checker, Event, Order, SignalCause, require};
use crate::CheckResult;
use crate::simulation::definitions::AppName;
use crate::simulation::machine::{Machine, Process, Workload};
use crate::simulation::step::MachineStep;
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct RestoreChecker {
    /// The releases that had been applied at each backup.
    backups: Vec<BTreeSet<String>>,
    /// The processes that the restored backup contradicts, until a person decides about them.
    protected: BTreeSet<u64>,
    /// Those among them that are only more than the backup wants.
    surplus: BTreeSet<u64>,
    /// The machines that the operator has put to use again since their last drain or maintenance.
    in_use: BTreeSet<String>,
    /// The processes that ran on a machine when it was drained. A reactivation takes no kill back.
    drained: BTreeSet<u64>,
    /// The processes of machines whose maintenance an operator has started.
    in_maintenance: BTreeSet<u64>,
    /// The count of each app at the last tick, and its version. A replacement that has started ahead is no growth.
    counts: BTreeMap<AppName, (usize, Version)>,
}

impl Checker for RestoreChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        let is_isolated = world.masters.is_isolated;
        match event {
            Event::MachineCreated | Event::DestroyingMachine(_) => {
                require(!is_isolated, "isolated masters change machines", || {
                    "no agent has attached to them".to_owned()
                })?;
            }
            Event::Decided(calls) if is_isolated => {
                let acts = calls
                    .iter()
                    .any(|it| matches!(it, Call::Kill(_) | Call::Accept(_)));
                require(!acts, "isolated masters kill or launch", || {
                    "no agent has attached to them".to_owned()
                })?;
            }
            Event::BackedUp => self.backups.push(world.releases.keys().cloned().collect()),
            Event::Restored(n) => self.protect(world, n),
            Event::Ordered(order) => self.follow(world, order),
            Event::Tick if !is_isolated => {
                self.counts = AppName::ALL
                    .into_iter()
                    .filter_map(|it| Some((it, (world.wanted(it)?.instances, version(world, it)?))))
                    .collect();
                let n_left = world
                    .processes()
                    .filter(|(machine, it)| {
                        self.surplus.contains(&it.pid)
                            && it.signalled.is_none()
                            && !machine.is_cut_off
                    })
                    .count();
                if n_left < self.surplus.len() {
                    self.surplus.clear();
                }
            }
            Event::Signalling(machine, process, cause) => {
                self.check_signal(world, machine, process, cause)?
            }
            _ => {}
        }
        Ok(())
    }
}

impl RestoreChecker {
    fn protect(&mut self, world: &World, backup: usize) {
        let is_newer = |it: &Process| match it.workload {
            Workload::App(app) => !self.backups[backup].contains(&app.release.to_string()),
            Workload::Job(job) => {
                !job.is_preemptible && !self.backups[backup].contains(&job.release.to_string())
            }
            Workload::Outside => true,
        };
        self.protected = world
            .processes()
            .filter(|(_, it)| is_newer(it))
            .map(|(_, it)| it.pid)
            .collect();
        if !self.protected.is_empty() {
            world.count("a process is newer than the restored backup");
        }
        self.surplus.clear();
        for wanted in [AppName::Web, AppName::Db]
            .into_iter()
            .filter_map(|it| world.wanted(it))
        {
            let running: Vec<_> = world.instances(wanted.name).collect();
            let is_plain = running.iter().all(|(machine, it)| {
                it.is_serving()
                    && !world.has_committed_kill(it)
                    && !machine.is_cut_off
                    && world.agent(machine).is_some_and(|it| it.is_registered())
            });
            // After an earlier restore, the backup may have the later decision.
            let is_newer_count = self
                .counts
                .get(&wanted.name)
                .is_some_and(|(count, ordered)| {
                    *count == running.len() && Some(*ordered) > version(world, wanted.name)
                });
            if is_plain
                && is_newer_count
                && running.len() > wanted.instances
                && world
                    .masters
                    .apps
                    .deployments(&regency_workload::Unrestricted)
                    .is_empty()
                && running.iter().any(|(_, it)| world.task(it).is_none())
            {
                world.count("an app has more instances than in the restored backup");
                self.surplus.extend(running.iter().map(|(_, it)| it.pid));
            }
        }
    }

    fn follow(&mut self, world: &World, order: Order<'_>) {
        match order {
            Order::Machine(machine, MachineStep::Reactivate) => {
                self.in_use.extend([machine.name.clone()])
            }
            Order::Machine(machine, MachineStep::Drain | MachineStep::StartMaintenance) => {
                self.drained.extend(machine.alive().map(|it| it.pid));
                self.in_use.retain(|it| *it != machine.name)
            }
            Order::Release => self.in_use.clear(),
            _ => {}
        }
        if let Order::Machine(machine, MachineStep::StartMaintenance) = order {
            self.in_maintenance.extend(machine.alive().map(|it| it.pid));
        }
        if matches!(order, Order::Adjust | Order::Kill(_) | Order::Machine(..)) {
            self.surplus.clear();
        }
        for (_, process) in world.processes() {
            let is_decided = match order {
                Order::Define(app) | Order::TakeAlong(app) | Order::Remove(app) => {
                    process.belongs_to(app)
                }
                Order::Kill(other) => other.pid == process.pid,
                Order::DestroyVolume(id) => process.volume.as_ref() == Some(id),
                Order::StopJob(kind) => {
                    matches!(process.workload, Workload::Job(job) if job.kind == kind)
                }
                Order::Release => process.app().is_some(),
                Order::Machine(machine, MachineStep::StartMaintenance) => {
                    machine.alive().any(|it| it.pid == process.pid)
                }
                _ => false,
            };
            if is_decided {
                self.protected.remove(&process.pid);
                self.surplus.remove(&process.pid);
            }
        }
    }

    fn check_signal(
        &self,
        world: &World,
        machine: &Machine,
        process: &Process,
        cause: SignalCause,
    ) -> CheckResult {
        let what = || {
            format!(
                "{process} on {} is ended, and no person has decided that",
                machine.name
            )
        };
        match cause {
            SignalCause::Drain => require(
                !self.in_use.contains(&machine.name) || self.drained.contains(&process.pid),
                "restore repeats a drain",
                what,
            ),
            SignalCause::Maintenance if !world.is_restored() => Ok(()),
            _ if machine.is_marked_gone => Ok(()),
            SignalCause::AgentShutdown | SignalCause::Maintenance => require(
                self.in_maintenance.contains(&process.pid),
                "restore shuts an agent down",
                what,
            ),
            _ if process.app().is_none() => require(
                !self.protected.contains(&process.pid),
                "restore kills a newer task",
                what,
            ),
            _ => {
                require(
                    !self.protected.contains(&process.pid),
                    "restore kills a newer version",
                    what,
                )?;
                require(
                    !self.surplus.contains(&process.pid),
                    "restore scales down",
                    what,
                )
            }
        }
    }
}

fn version(world: &World, app: AppName) -> Option<Version> {
    Some(world.service(app)?.definition()?.version)
}
