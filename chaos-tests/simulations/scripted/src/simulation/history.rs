//! One history: its steps, a rest with the faults that they leave, and the recovery after an operator's repairs.

use std::panic::{AssertUnwindSafe, catch_unwind};

use regency_api::short_id;
use regency_jobs::request::Request;
use regency_state::model::Evacuation;
use regency_state::{Command, MarkAgentGone};
use regency_types::TaskState;
use regency_workload::restore::DrainRelease;

use super::applications::ApplicationFields;
use super::checkers::{Event, recovery, silence};
use super::comparison;
use super::definitions::{AppName, AppSpec, Footprint, JobKind, PoolSpec, Program};
use super::federation::Federation;
use super::machine::{Process, WHOLE_CPUS, Workload};
use super::profile::Profile;
use super::step::{AppStep, ClusterStep, JobStep, MachineStep, Step};
use super::world::{Outcome, World};
use crate::Violation;
use crate::job_engine::job_id;

/// Longer than any delay after which the product lists a problem.
const REST_SECONDS: u64 = 3_700;
/// Enough for all tasks of all bidders, one after another.
const BIDDING_TICKS_MAX: usize = 100;
const REPAIRS_MAX: usize = 60;
/// Added to the release of an app that is repaired.
const REPAIRED_RELEASE: u64 = 1000;

pub(super) fn run(profile: Profile, seed: u64, steps: &[Step], is_traced: bool) -> Outcome {
    if profile == Profile::Clusters {
        return Federation::new(seed, is_traced).run(steps);
    }
    let mut world = World::new(profile, seed, is_traced);
    let result = catch_unwind(AssertUnwindSafe(|| {
        world.perform_all(steps);
        if let Err(violation) = comparison::check(&world, seed, steps) {
            world.report(violation);
        }
        if profile == Profile::Lasting {
            world.watch_lasting_faults();
        } else if profile.has_known_workloads() {
            world.rest();
            world.recover();
        } else {
            world.watch();
        }
    }));
    if let Err(panic) = result {
        let message = panic.downcast_ref::<String>().map(String::as_str);
        world.report(Violation::new(
            "panic",
            message.unwrap_or("see standard error"),
        ));
    }
    world.outcome.into_inner()
}

impl World {
    /// Performs the steps, and lets the history settle in the ticks that the rules of its profile assume.
    pub(super) fn perform_all(&mut self, steps: &[Step]) {
        for step in steps {
            self.perform(step);
        }
        match self.profile {
            Profile::Mixed
            | Profile::Databases
            | Profile::Contention
            | Profile::Guarantees
            | Profile::Discovery
            | Profile::Sickness
            | Profile::ExternalVolumes
            | Profile::Applications
            | Profile::Together
            | Profile::Lasting
            | Profile::Clusters => {}
            Profile::Preemption => {
                self.finish_work();
                (0..6).for_each(|_| self.tick(20));
            }
            Profile::Bids | Profile::Charges => {
                for _ in 0..BIDDING_TICKS_MAX {
                    if self.runs().iter().all(|it| it.finished_ms.is_some()) {
                        break;
                    }
                    self.tick(10);
                }
            }
            Profile::DamagedApps => self.tick(1),
            Profile::Workflows => self.finish_workflows(),
            Profile::Runs => {
                self.log_is_slow_until = self.wall;
                self.clock_is_wrong_until = self.wall;
                self.change_cluster(ClusterStep::Heal);
                self.wait(120);
                self.mark_lost_agents_gone();
                self.finish_workflows();
            }
        }
        self.emit(Event::Settled);
    }

    /// `None` if the step has no object, or is refused.
    pub(super) fn perform(&mut self, step: &Step) -> Option<()> {
        let wall = self.wall;
        match step {
            Step::Wait(seconds) => self.wait(*seconds),
            Step::Peer(..) => unreachable!("the federation performs it"),
            Step::Inspect => self.inspect(),
            Step::App(user, step) => self.change_app(user, step)?,
            Step::Job(user, step) => self.change_job(user, *step)?,
            Step::Workflow(user, step) => self.change_workflow(user, step)?,
            Step::Machine(n, step) => self.change_machine(*n, *step)?,
            Step::Cluster(step) => self.change_cluster(*step)?,
            Step::Crash(n) => {
                let process = self.process_mut(*n)?;
                process.update(TaskState::Failed, None, wall);
                let line = format!("{process} crashes");
                self.count("a process crashes");
                self.emit(Event::ProcessCrashed);
                self.log(format_args!("{line}"));
            }
            Step::ToggleHealth(n) => {
                let process = self.process_mut(*n)?;
                process.app().filter(|it| it.program == Program::Serves)?;
                let passes = !process.healthy?;
                process.healthy = Some(passes);
                process.update(TaskState::Running, None, wall);
                let line = format!(
                    "{process} becomes {}",
                    if passes { "healthy" } else { "unhealthy" }
                );
                self.count("the health of a process changes");
                self.log(format_args!("{line}"));
            }
            Step::Load(load) => {
                self.load = *load;
                self.log(format_args!(
                    "the load is {}",
                    load.map_or("unknown".to_owned(), |it| it.to_string())
                ));
            }
        }
        Some(())
    }

    /// At least 250 s pass, and more while tasks succeed, each of which can lead to a further preemption.
    fn finish_work(&mut self) {
        let n_succeeded =
            |world: &Self| -> u32 { world.runs().iter().map(|it| it.indexes.succeeded).sum() };
        (0..17).for_each(|_| self.tick(10));
        loop {
            let before = n_succeeded(self);
            (0..8).for_each(|_| self.tick(10));
            if n_succeeded(self) <= before {
                break;
            }
        }
        self.emit(Event::WorkEnded);
    }

    fn process_mut(&mut self, n: usize) -> Option<&mut Process> {
        let n = n.checked_rem(self.processes().count())?;
        self.machines
            .iter_mut()
            .flat_map(|it| &mut it.processes)
            .filter(|it| it.is_alive())
            .nth(n)
    }

    fn rest(&mut self) {
        self.log(format_args!("---- no further steps"));
        self.log_is_slow_until = self.wall;
        self.wait(60);
        self.emit(Event::RestBegins);
        let watched_seconds = self.watch();
        if self.profile == Profile::Contention || !silence::deviations(self).is_empty() {
            self.wait(REST_SECONDS - watched_seconds);
        }
        self.inspect();
        // Long ticks leave the masters few rounds, so they get more before they are judged.
        for _ in 0..10 {
            if silence::unlisted(self).is_empty() {
                break;
            }
            self.wait(30);
        }
        self.emit(Event::RestEnds);
    }

    fn recover(&mut self) {
        self.log(format_args!("---- the operator repairs everything"));
        // Its requests are the same in all histories, and prove nothing about the generator.
        let coverage = self.outcome.borrow().coverage.clone();
        self.provider_fails_until = self.wall;
        self.change_cluster(ClusterStep::Heal);
        self.wait(12);
        if self.outside.is_some() {
            self.change_cluster(ClusterStep::Outside {
                n_tasks: 0,
                holds_offers: false,
            });
        }
        if self.masters.state.role_configs().next().is_some() {
            for name in self.profile.pools() {
                self.change_cluster(ClusterStep::SetPool(PoolSpec::new(name)));
            }
        }
        let too_large: Vec<_> = self.job_specs().filter(|it| it.cpus > WHOLE_CPUS).collect();
        for job in too_large {
            self.job_request(
                "ann",
                &Request::StopAll(job_id(&job.id())),
                "a job is stopped",
            );
        }
        if self.has_machine_program {
            self.change_cluster(ClusterStep::SetGroup { min: 0, max: 20 });
        }
        if self.masters.jobs.has_job_documents() {
            self.change_job("ann", JobStep::Remove(JobKind::Scheduled));
        }
        for n in 0..REPAIRS_MAX {
            if n > 0 && recovery::check(self).is_ok() {
                break;
            }
            if !self.has_machine_program && (1..12).contains(&n) {
                self.change_cluster(ClusterStep::AddAgent);
            }
            self.repair();
            if n >= REPAIRS_MAX / 2 {
                self.kill_conflicting_orphans();
            }
            self.wait(28);
        }
        self.outcome.borrow_mut().coverage = coverage;
        self.emit(Event::Repaired);
    }

    /// The last resort for an app that is held by an instance of its namesake, as the listed problem advises.
    fn kill_conflicting_orphans(&mut self) {
        let problems = self.masters.problems(self.wall);
        for process in self.machines.iter_mut().flat_map(|it| &mut it.processes) {
            let advice = format!(
                "else run 'regency kill {}'",
                short_id::task(process.spec.task.as_str())
            );
            if process.is_alive() && problems.iter().any(|it| it.message.contains(&advice)) {
                process.update(TaskState::Killed, None, self.wall);
            }
        }
    }

    fn mark_lost_agents_gone(&mut self) {
        let lost = self.masters.state.agents().filter(|it| !it.is_registered());
        let commands = lost.map(|it| {
            Command::MarkAgentGone(MarkAgentGone {
                agent: it.id.clone(),
            })
        });
        self.commit_all(commands.collect());
    }

    /// Removes the causes that the masters cannot remove.
    fn repair(&mut self) {
        self.release(DrainRelease::Discard);
        self.release(DrainRelease::Resume);
        self.remove_orphans();
        for at in 0..self.machines.len() {
            let agent = self.agent(&self.machines[at]);
            if agent.is_some_and(|it| it.evacuation != Some(Evacuation::ScaleIn)) {
                self.change_machine(at, MachineStep::Reactivate);
            }
        }
        self.mark_lost_agents_gone();
        for name in AppName::ALL {
            if self.is_at_canary(name) {
                self.change_app("ann", &AppStep::PassGate(name));
            }
            // A large exporter leaves no room for the largest jobs. New machines do not help an instance that is tied
            // to a full one.
            let is_tied = matches!(name, AppName::Db | AppName::Exporter);
            let is_broken = |it: &AppSpec| {
                it.program != Program::Serves
                    || it.fields().is_large
                    || (is_tied && it.footprint.mem > Footprint::SMALL.mem)
                    || self.has_failed_gate(name)
            };
            if let Some(app) = self.wanted(name).filter(is_broken) {
                let repaired = AppSpec {
                    release: app.release + REPAIRED_RELEASE,
                    program: Program::Serves,
                    rolls_back: false,
                    footprint: Footprint::SMALL,
                    application: app.application.map(|_| ApplicationFields::default()),
                    ..app
                };
                self.change_app("ann", &AppStep::Apply(vec![repaired]));
            }
        }
        for process in self
            .machines
            .iter_mut()
            .flat_map(|it| &mut it.processes)
            .filter(|it| it.is_alive())
        {
            match process.workload {
                Workload::App(_) if process.healthy != Some(false) => {}
                Workload::App(_) => process.update(TaskState::Failed, None, self.wall),
                Workload::Job(_) | Workload::Outside => {
                    process.update(TaskState::Finished, None, self.wall)
                }
            }
        }
    }
}
