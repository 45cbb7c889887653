//! The checker of W9: a step runs only if its conditions hold, and `done` steps survive a stop.

use std::collections::BTreeSet;

use regency_api::jobs::{Run, RunState};
use regency_jobs::RunKey;

use super::{Checker, Event, Order, launches, require};
use crate::CheckResult;
use crate::job_engine::job_id;
use crate::simulation::world::World;

#[derive(Default)]
pub(super) struct ConditionChecker {
    started_by_name: BTreeSet<RunKey>,
    /// Runs that were stopped by name, or before their workflow began.
    allowed_stops: BTreeSet<RunKey>,
}

impl Checker for ConditionChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        match event {
            Event::Ordered(Order::StartRun(run)) => self.started_by_name.extend([key(run)]),
            Event::Ordered(Order::StopRun(run)) => self.allowed_stops.extend([key(run)]),
            Event::Decided(calls) => {
                for task in launches(calls) {
                    let (run, ..) = RunKey::from_task_id(&task.task_id.value).unwrap();
                    if !self.started_by_name.contains(&run) {
                        check_start(world, &run)?;
                    }
                }
            }
            Event::Tick => self.check_stops(world)?,
            _ => {}
        }
        Ok(())
    }
}

impl ConditionChecker {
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
            if all.iter().all(|it| it.id != run.id || it.launches == 0) {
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

fn check_start(world: &World, step: &RunKey) -> CheckResult {
    let mut workflow = world.runs();
    workflow.retain(|it| key(it).id == step.id);
    let parents = &world.workflow_jobs[step.job.as_str()].parents;
    for (parent, condition) in parents {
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
        let is_met = state.name() == *condition || (*condition == "done" && state.has_ended());
        require(is_met, "W9 condition unmet", || {
            format!("{} starts, and {parent} is not {condition}", step.job)
        })?;
    }
    let mut earlier: Vec<_> = parents.iter().collect();
    while let Some((job, _)) = earlier.pop() {
        let prefix = format!("{job}_{}_", step.id);
        let is_running = world
            .processes()
            .any(|(_, it)| it.spec.task.as_str().starts_with(&prefix));
        require(!is_running, "W9 step overtakes", || {
            format!("{} starts while {job} runs", step.job)
        })?;
        earlier.extend(&world.workflow_jobs[job].parents);
    }
    Ok(())
}
