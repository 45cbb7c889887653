//! Restored masters, and the operator's decisions about their holds and orphans.

use regency_jobs::RunKey;
use regency_jobs::request::Request;
use regency_services::restore::{held_apps, release_writes};
use regency_state::{ChangeCluster, Command, State};
use regency_types::ClusterId;
use regency_workload::restore::{self, DrainRelease};

use super::checkers::{Event, Order};
use super::machine::Workload;
use super::masters::{Masters, Proposer};
use super::step::MachineStep;
use super::world::World;
use crate::job_engine::job_id;

impl World {
    /// Starts masters on a backup, and returns the former ones.
    pub(super) fn replace_masters(&mut self, backup: State) -> Masters {
        let former = std::mem::replace(&mut self.masters, Masters::from_state(backup));
        if let Some(from) = self.masters.state.cluster() {
            let to = ClusterId(self.new_id());
            self.commit(Command::ChangeCluster(ChangeCluster { from, to, index: 1 }))
                .unwrap();
        }
        self.elect();
        self.masters.advance_catalogs();
        former
    }

    pub(super) fn run_isolated(&mut self, state: State) {
        let former = self.replace_masters(state);
        self.masters.is_isolated = true;
        (0..10).for_each(|_| self.tick(120));
        self.log(format_args!(
            "those masters are stopped, and the cluster's own continue"
        ));
        self.masters = former;
        self.elect();
    }

    pub(super) fn is_restored(&self) -> bool {
        self.masters.state.ancestors().next().is_some()
    }

    pub(super) fn release(&mut self, mode: DrainRelease) -> Option<()> {
        self.masters.state.ancestors().next()?;
        self.flush(Proposer::Services);
        self.flush(Proposer::Jobs);
        self.log(format_args!(
            "regency snapshot release{}",
            if mode == DrainRelease::Discard {
                " --discard-drains"
            } else {
                ""
            }
        ));
        if let Some(command) =
            restore::release(&self.masters.state, mode, self.masters.now).into_command()
        {
            self.commit(command).unwrap();
        }
        if mode == DrainRelease::Discard {
            return Some(());
        }
        if !held_apps(&self.masters.apps).is_empty() {
            self.count("a held app is released");
        }
        self.write(release_writes(&self.masters.apps, &[]).unwrap());
        self.emit(Event::Ordered(Order::Release));
        for at in 0..self.machines.len() {
            let scheduled = self
                .masters
                .state
                .scheduled_machine_of(&self.machines[at].checkpoint.spec);
            if scheduled.is_some_and(|(_, it)| it.down) {
                self.change_machine(at, MachineStep::PowerOff);
            }
        }
        self.masters.advance_catalogs();
        for run in self.runs().iter().filter(|it| it.finished_ms.is_none()) {
            self.job_request(
                "ann",
                &Request::Release(job_id(&run.job), run.id.as_str().into()),
                "a run is released",
            );
        }
        Some(())
    }

    pub(super) fn remove_orphans(&mut self) {
        self.flush(Proposer::Jobs);
        let orphan = self.processes().find_map(|(_, process)| {
            let Workload::Job(job) = process.workload else {
                return None;
            };
            let (key, ..) = RunKey::from_task_id(process.spec.task.as_str())?;
            Some((job.kind, self.masters.jobs.stop_orphans(&key).ok()?.0))
        });
        if let Some((kind, kills)) = orphan {
            self.log_situation("an orphaned run is stopped");
            self.commit(Command::Transaction(kills)).unwrap();
            self.emit(Event::Ordered(Order::StopJob(kind)));
        }
        for name in self.masters.leader.groups.strays.clone() {
            self.log(format_args!("regency agents group destroy-orphan {name}"));
            let write = regency_scaling::request::destroy_orphan(
                &self.masters.state,
                &self.masters.leader.groups,
                &name,
            );
            if let Some(write) = self.accepted(write, "an orphaned machine is destroyed by name") {
                self.write(vec![write]);
                if let Some(machine) = self.machines.iter_mut().find(|it| it.name == name) {
                    machine.has_destroy_order = true;
                }
            }
        }
    }
}
