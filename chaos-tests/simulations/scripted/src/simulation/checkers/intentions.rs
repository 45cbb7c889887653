//! The checker of W7 within minutes: an app against its count, a schedule against its successes, and an agent that should be
//! empty. An intention that is missed for [`DELAY_MAX_MS`] is in the list of problems at every tick until it is met.

use std::collections::BTreeMap;

use regency_api::jobs::RunState;
use regency_services::app::App;
use regency_state::model::Evacuation;
use regency_types::WallTime;
use regency_workload::Unrestricted;
use serde_json::json;

use super::{Checker, Event};
use crate::simulation::definitions::Program;
use crate::simulation::machine::Process;
use crate::simulation::world::World;
use crate::{CheckResult, Violation};

/// The longest grace period of the product, and time to notice its end.
const DELAY_MAX_MS: u64 = 12 * 60 * 1000;
/// Two due times of the simulation's schedules.
const SUCCESS_AGE_MAX_MS: u64 = 4 * 60 * 1000;

/// A rule, and the subject that a problem must name.
type Intention = (&'static str, String);

#[derive(Default)]
pub(super) struct IntentionChecker {
    missed_since: BTreeMap<Intention, WallTime>,
}

impl Checker for IntentionChecker {
    fn observe(&mut self, world: &World, event: Event<'_>) -> CheckResult {
        let Event::Watched = event else {
            return Ok(());
        };
        let missed = missed_intentions(world).into_iter();
        let since = |it: &Intention| *self.missed_since.get(it).unwrap_or(&world.wall);
        self.missed_since = missed
            .map(|it| (since(&it), it))
            .map(|(since, it)| (it, since))
            .collect();
        let mut overdue = self
            .missed_since
            .iter()
            .filter(|(_, since)| since.0 + DELAY_MAX_MS <= world.wall.0)
            .peekable();
        if overdue.peek().is_none() {
            return Ok(());
        }
        let problems = world.masters.problems(world.wall);
        let awaits_agents = problems
            .iter()
            .any(|it| it.runbook == "restore-waits" && it.subject == "cluster");
        if world.exempt_if(
            awaits_agents,
            "W7: a restored cluster that waits for its agents",
        ) {
            return Ok(());
        }
        for ((rule, subject), since) in overdue {
            world.count(rule);
            if problems.iter().all(|it| it.subject != *subject) {
                let minutes = (world.wall.0 - since.0) / 60_000;
                let listed = Vec::from_iter(problems.iter().map(|it| &it.message));
                let what = format!(
                    "that of {subject} is missed for {minutes} minutes; the problems are {listed:?}"
                );
                return Err(Violation::new(rule, what));
            }
        }
        Ok(())
    }
}

pub(in crate::simulation) fn missed_intentions(world: &World) -> Vec<Intention> {
    let mut all = Vec::new();
    let mut add =
        |rule, subjects: Vec<String>| all.extend(subjects.into_iter().map(|it| (rule, it)));
    add("W7: the count of an app", apps_below_count(world));
    add(
        "W7: the success of a schedule",
        schedules_without_success(world),
    );
    add("W7: the emptying of an agent", agents_in_use(world));
    all
}

fn apps_below_count(world: &World) -> Vec<String> {
    // One that is about to serve counts, since the product gives it a minute.
    let works = |it: &Process| {
        it.signalled.is_none()
            && it.healthy != Some(false)
            && it.app().is_none_or(|app| app.program == Program::Serves)
    };
    let apps = world.masters.apps.apps(&Unrestricted);
    let below = apps.filter(|(service, definition)| {
        let prefix = format!("{}.instance-", service.id.as_str()[1..].replace('/', "_"));
        let is_flaky = world
            .flaky_app
            .is_some_and(|it| it.has_crashed && *it.name.id() == service.id);
        let processes = world
            .processes()
            .filter(|(machine, _)| world.is_attached(machine));
        let n_working = processes
            .filter(|(_, it)| it.spec.task.as_str().starts_with(&prefix) && !is_flaky && works(it))
            .count();
        // A version adds instances only once it has passed its gates.
        let fallback = service
            .gate()
            .and(service.fallback())
            .filter(|it| it.app.instances < definition.app.instances);
        let app = &fallback.as_deref().unwrap_or(definition).app;
        let n_needed = match service.deployment {
            // An upgrade may always replace one instance.
            Some(_) => (f64::from(app.instances) * healthy_share(app))
                .ceil()
                .min(f64::from(app.instances) - 1.0)
                .max(f64::from(app.instances.min(1))) as usize,
            None => app.instances as usize,
        };
        n_working < n_needed
    });
    below.map(|(service, _)| service.id.to_string()).collect()
}

fn healthy_share(app: &App) -> f64 {
    json!(app)["upgradeStrategy"]["minimumHealthCapacity"]
        .as_f64()
        .unwrap()
}

fn schedules_without_success(world: &World) -> Vec<String> {
    let mut jobs = world.masters.job_view(world.wall).jobs().jobs;
    jobs.retain(|it| it.paused_ms.is_none() && it.schedules.iter().any(|it| it.enabled));
    if jobs.is_empty() {
        return Vec::new();
    }
    let mut successes = world.runs();
    successes.retain(|it| {
        it.state == RunState::Succeeded
            && it
                .finished_ms
                .is_some_and(|at| world.wall.0 < at + SUCCESS_AGE_MAX_MS)
    });
    let ids = jobs.into_iter().map(|it| it.id);
    ids.filter(|id| successes.iter().all(|it| it.job != *id))
        .collect()
}

fn agents_in_use(world: &World) -> Vec<String> {
    let in_use = world
        .machines
        .iter()
        .filter(|it| world.is_attached(it) && it.alive().next().is_some());
    let should_be_empty = in_use.filter(|machine| {
        world.agent(machine).is_some_and(|agent| {
            let window = world.masters.state.unavailability_of(&agent.spec);
            let has_window_begun =
                window.is_some_and(|it| it.start_ns / 1_000_000 <= world.wall.0 as i64);
            agent.drain.is_some() || agent.evacuation == Some(Evacuation::Drain) || has_window_begun
        })
    });
    should_be_empty.map(|it| it.name.clone()).collect()
}
