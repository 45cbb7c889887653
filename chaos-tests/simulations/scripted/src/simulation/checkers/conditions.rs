//! The checker of W9: a step runs only if its conditions hold, it gets the outputs of its parents, and `done`
//! steps survive a stop.

use std::collections::{BTreeMap, BTreeSet};

use regency_api::jobs::{Run, RunState};
use regency_jobs::RunKey;
use regency_wire::v1::TaskInfo;

use super::{Checker, Event, Order, launches, require};
use crate::CheckResult;
use crate::job_engine::job_id;
use crate::simulation::definitions::{JobKind, WORKFLOW_CHILD};
use crate::simulation::machine::Workload;
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct ConditionChecker {
    started_by_name: BTreeSet<RunKey>,
    /// The output that all processes of each run write.
    outputs: BTreeMap<RunKey, Option<String>>,
    /// Runs that were stopped by name, or replaced before their workflow began.
    allowed_stops: BTreeSet<RunKey>,
}

impl Checker for ConditionChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Ordered(Order::StartRun(run)) => self.started_by_name.extend([key(run)]),
            Event::Ordered(Order::StopRun(run)) => self.allowed_stops.extend([key(run)]),
            Event::Decided(calls) => {
                for task in launches(calls) {
                    if let Some((run, ..)) = RunKey::from_task_id(&task.task_id.value)
                        && !parents(world, run.job.as_str()).is_empty()
                        && !self.started_by_name.contains(&run)
                    {
                        let mut workflow = world.runs();
                        workflow.retain(|it| it.id == run.id.as_str());
                        check_start(world, &workflow, &run)?;
                        self.check_outputs(world, &workflow, task)?;
                    }
                }
            }
            Event::Starting(process) => {
                if let Workload::Job(job) = process.workload {
                    let (run, ..) = RunKey::from_task_id(process.spec.task.as_str()).unwrap();
                    let known = self.outputs.entry(run).or_insert_with(|| job.output_name());
                    known.take_if(|it| Some(&*it) != job.output_name().as_ref());
                }
            }
            Event::Tick if !world.workflow_jobs.is_empty() => self.check_stops(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl ConditionChecker {
    fn check_outputs(&self, world: &World, workflow: &[Run], task: &TaskInfo) -> CheckResult {
        let parents = parents(world, &task.name);
        let variables = &task
            .command
            .as_ref()
            .unwrap()
            .environment
            .as_ref()
            .unwrap()
            .variables;
        for run in workflow.iter().filter(|it| it.state == RunState::Succeeded) {
            if parents.iter().any(|(id, _)| *id == run.job)
                && let Some(Some(name)) = self.outputs.get(&key(run))
            {
                world.count("W9: a step gets an output");
                let is_passed = variables
                    .iter()
                    .any(|it| it.name == *name && it.value() == run.id);
                require(is_passed, "W9 output lost", || {
                    format!("{} starts without {name} of {}", task.name, run.job)
                })?;
            }
        }
        Ok(())
    }

    fn check_stops(&mut self, world: &World) -> CheckResult {
        let all = world.runs();
        for run in &all {
            let parents = &world.workflow_jobs[&run.job].parents;
            let follows_any_end = parents
                .iter()
                .any(|(id, condition)| *condition == "done" && run.dependencies.contains(id));
            if !follows_any_end || !matches!(run.state, RunState::Stopping | RunState::Stopped) {
                continue;
            }
            let is_replaced = run
                .reason
                .as_ref()
                .is_some_and(|it| it.starts_with("replaced"));
            if is_replaced && all.iter().all(|it| it.id != run.id || it.launches == 0) {
                self.allowed_stops.insert(key(run));
            }
            let is_allowed =
                run.state == RunState::Stopping || self.allowed_stops.contains(&key(run));
            require(is_allowed, "W9 done step stopped", || {
                format!("{} of {}: {:?}", run.id, run.job, run.reason)
            })?;
        }
        Ok(())
    }
}

fn key(run: &Run) -> RunKey {
    RunKey {
        id: run.id.as_str().into(),
        job: job_id(&run.job),
    }
}

/// The id of each, with its condition.
fn parents(world: &World, job: &str) -> Vec<(String, &'static str)> {
    match world.workflow_jobs.get(job) {
        Some(job) => job.parents.clone(),
        None if job == WORKFLOW_CHILD => vec![(JobKind::Workflow.id().to_owned(), "succeeded")],
        None => Vec::new(),
    }
}

fn check_start(world: &World, workflow: &[Run], step: &RunKey) -> CheckResult {
    let mut earlier = parents(world, step.job.as_str());
    for (parent, condition) in &earlier {
        let state = workflow
            .iter()
            .find(|it| it.job == *parent)
            .map(|it| it.state);
        world.count(match state {
            None => "W9: a step starts without a parent",
            Some(RunState::Stopped) => "W9: a step starts after a stop",
            Some(RunState::Skipped) => "W9: a step starts after a skip",
            Some(RunState::Failed) => "W9: a step starts after a failure",
            Some(_) => "W9: a step starts after a success",
        });
        let state = state.unwrap_or(RunState::Succeeded);
        let is_met = match *condition {
            "succeeded" => state == RunState::Succeeded,
            "failed" => matches!(state, RunState::Failed | RunState::TimedOut),
            _ => state.has_ended(),
        };
        require(is_met, "W9 condition unmet", || {
            format!("{} starts, and {parent} is not {condition}", step.job)
        })?;
    }
    while let Some((job, _)) = earlier.pop() {
        let prefix = format!("{job}_{}_", step.id);
        let is_running = world.processes().any(|(machine, it)| {
            let may_overlap = machine.is_marked_gone
                || matches!(it.workload, Workload::Job(job) if job.replaces_unreachable);
            it.spec.task.as_str().starts_with(&prefix)
                && !world.exempt_if(may_overlap, "W9: a parent that was given up")
        });
        require(!is_running, "W9 step overtakes", || {
            format!("{} starts while {job} runs", step.job)
        })?;
        earlier.extend(parents(world, &job));
    }
    Ok(())
}
