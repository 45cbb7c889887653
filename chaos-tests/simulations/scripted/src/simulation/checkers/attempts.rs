//! The checker of R1 to R3: the processes of a run keep its retries and its parallelism, and its result is theirs.

use std::collections::BTreeMap;

use regency_api::jobs::{Run, RunState};
use regency_jobs::RunKey;

use super::{Checker, Event, Order, require};
use crate::CheckResult;
use crate::simulation::definitions::WorkflowJob;
use crate::simulation::machine::Process;
use crate::simulation::step::MachineStep;
use crate::simulation::world::World;

#[derive(Debug)]
struct Attempt {
    run: RunKey,
    index: u32,
    /// The name of its machine, until its end is acknowledged.
    machine: Option<String>,
    /// Whether it has exited with 0 within its timeout.
    is_success: bool,
    is_signalled: bool,
    /// Whether its result may never reach the masters.
    is_lost: bool,
    /// Whether its job allows another in its place, without using a retry.
    is_replaceable: bool,
}

impl Attempt {
    fn is_given_up(&self) -> bool {
        self.is_lost || self.is_replaceable
    }

    fn must_count_as_success(&self) -> bool {
        self.is_success && !self.is_signalled && !self.is_given_up()
    }
}

/// The attempts are kept by pid.
#[derive(Default)]
pub(super) struct AttemptChecker(BTreeMap<u64, Attempt>);

impl Checker for AttemptChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Starting(process) => return self.check_start(world, process),
            Event::Succeeded(process) => {
                let attempt = self.0.get_mut(&process.pid).unwrap();
                let timeout = job(world, &attempt.run).timeout_seconds;
                attempt.is_success =
                    timeout.is_none_or(|it| world.wall.0 <= process.started.0 + it * 1000);
                attempt.is_signalled = process.signalled.is_some();
                if !attempt.is_success && !attempt.is_signalled {
                    world.count("R3: a process exits with 0 after its timeout");
                }
            }
            Event::Ordered(Order::Machine(
                machine,
                MachineStep::MarkGone | MachineStep::Rebuild,
            )) => {
                self.lose(|name| name == machine.name);
            }
            Event::Ordered(Order::TearDownJobs) => self.lose(|_| true),
            Event::Tick => self.follow_machines(world),
            Event::Settled => {
                let runs = world.runs();
                return runs.iter().try_for_each(|it| self.check_result(world, it));
            }
            _ => {}
        }
        Ok(())
    }
}

fn job<'a>(world: &'a World, run: &RunKey) -> &'a WorkflowJob {
    &world.workflow_jobs[run.job.as_str()]
}

impl AttemptChecker {
    fn lose(&mut self, is_affected: impl Fn(&str) -> bool) {
        for attempt in self.0.values_mut() {
            attempt.is_lost |= attempt.machine.as_deref().is_some_and(&is_affected);
        }
    }

    fn follow_machines(&mut self, world: &World) {
        for (pid, attempt) in &mut self.0 {
            let mut machines = world.machines.iter();
            let machine = machines.find(|it| it.processes.iter().any(|it| it.pid == *pid));
            attempt.machine = machine.map(|it| it.name.clone());
            attempt.is_replaceable |= machine.is_some_and(|it| !world.is_attached(it))
                && job(world, &attempt.run).spec.replaces_unreachable;
        }
    }

    fn check_start(&mut self, world: &World, process: &Process) -> CheckResult {
        let (run, index, _) = RunKey::from_task_id(process.spec.task.as_str()).unwrap();
        let job = job(world, &run);
        let mut n_running = 0;
        let mut n_retries = 0;
        for (pid, other) in self.0.iter().filter(|(_, it)| it.run == run) {
            let is_running =
                !other.is_given_up() && world.processes().any(|(_, it)| it.pid == *pid);
            n_running += u64::from(is_running);
            if other.index == index {
                world.count(match other.is_given_up() {
                    true => "R1: a lost attempt is replaced",
                    false => "R1: a failed attempt is repeated",
                });
                n_retries += u64::from(!other.is_replaceable);
                let is_needed = !is_running && !other.must_count_as_success();
                require(is_needed, "R1 attempt twice", || {
                    format!("{process} starts after process {pid}: {other:?}")
                })?;
            }
        }
        let machine = world
            .machines
            .iter()
            .find(|it| it.checkpoint.agent.as_ref() == Some(&process.spec.agent));
        let attempt = Attempt {
            run,
            index,
            machine: machine.map(|it| it.name.clone()),
            is_success: false,
            is_signalled: false,
            is_lost: false,
            is_replaceable: false,
        };
        self.0.insert(process.pid, attempt);
        require(n_retries <= job.spec.retries, "R1 too many retries", || {
            format!("{process} is retry {n_retries}")
        })?;
        let has_room = job.parallelism.is_none_or(|it| n_running < it);
        require(has_room, "R2 parallelism", || {
            format!("{process} starts beside {n_running} others")
        })
    }

    fn check_result(&self, world: &World, run: &Run) -> CheckResult {
        let attempts = self.0.values();
        let attempts = Vec::from_iter(
            attempts.filter(|it| it.run.id.as_str() == run.id && it.run.job.as_str() == run.job),
        );
        let each_index_has = |holds: fn(&Attempt) -> bool| {
            (0..world.workflow_jobs[&run.job].spec.n_tasks).all(|n| {
                attempts
                    .iter()
                    .any(|it| u64::from(it.index) == n && holds(it))
            })
        };
        let is_true = match run.state {
            RunState::Succeeded => each_index_has(|it| it.is_success),
            RunState::Failed | RunState::TimedOut => {
                !each_index_has(Attempt::must_count_as_success)
            }
            _ => true,
        };
        require(is_true, "R3 false result", || {
            format!(
                "{} of {} is {} after {attempts:?}",
                run.id,
                run.job,
                run.state.name()
            )
        })
    }
}
