//! The invariants of apps in the model test: capacity during deployments, and convergence. They are computed from the
//! clients' requests and the tasks in the state, and share no code with the engine.

use std::collections::BTreeMap;

use prost::Message as _;
use regency_services::engine::Round;
use regency_state::State;
use regency_state::model::Task;
use regency_testkit::Rng;
use regency_types::{AgentId, TaskState};
use regency_wire::v1::{TaskInfo, TaskStatus};
use regency_workload::Call;
use serde_json::{Value, json};

use crate::{CheckResult, Violation};

/// The time that an instance without health checks must run before it can replace another.
const WARM_UP_MS: u64 = 5_000;

/// The desired state of an app, as a client requested it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DesiredApp {
    instances: usize,
    release: u64,
    /// The minimum health capacity and the maximum over-capacity, in halves.
    minimum: usize,
    over: usize,
    is_single: bool,
}

impl DesiredApp {
    /// Another number of instances, or another app altogether.
    pub fn drawn(rng: &mut Rng, before: Option<&Self>) -> Self {
        let instances = rng.index(5);
        match before {
            Some(before) if rng.chance(30) => Self {
                instances: if before.is_single {
                    instances.min(1)
                } else {
                    instances
                },
                ..*before
            },
            _ if rng.chance(15) => Self {
                instances: 1,
                release: rng.number(),
                minimum: 0,
                over: 0,
                is_single: true,
            },
            _ => Self {
                instances,
                release: rng.number(),
                minimum: rng.index(3),
                over: rng.index(3),
                is_single: false,
            },
        }
    }

    /// Its definition.
    #[must_use]
    pub fn json(&self) -> Value {
        let minimum = self.minimum as f64 / 2.0;
        let over = self.over as f64 / 2.0;
        json!({
            "cmd": self.release.to_string(), "instances": self.instances, "cpus": 0.05, "mem": 2, "ports": [],
            "upgradeStrategy": {"minimumHealthCapacity": minimum, "maximumOverCapacity": over},
            "maxLaunchDelaySeconds": 5, "labels": {"MARATHON_SINGLE_INSTANCE_APP": self.is_single.to_string()},
        })
    }
}

/// The apps whose requests were committed, by name.
#[derive(Debug, Default)]
pub struct Rules {
    /// `None` if it was deleted.
    pub apps: BTreeMap<&'static str, Option<DesiredApp>>,
    /// Rounds that took an app down to exactly its minimum, to know that the rule was tried.
    pub n_at_minimum: u64,
}

fn info(task: &Task) -> TaskInfo {
    TaskInfo::decode(task.info.to_bytes()).expect("the engine encoded it")
}

fn is_healthy(task: &Task) -> bool {
    let passes = || TaskStatus::decode(task.status.clone()).is_ok_and(|it| it.healthy());
    task.state == TaskState::Running && (info(task).health_check.is_none() || passes())
}

fn is_warm(state: &State, task: &Task) -> bool {
    let started = task
        .statuses
        .iter()
        .find(|it| it.state == TaskState::Running);
    info(task).health_check.is_some()
        || started.is_some_and(|it| it.wall.0 + WARM_UP_MS <= state.wall().0)
}

/// Whether a task belongs to a release whose command fails immediately; a quarter of all releases do.
#[must_use]
pub fn is_broken(task: &Task) -> bool {
    let release = info(task)
        .command
        .and_then(|it| it.value().parse::<u64>().ok());
    release.is_some_and(|it| it.is_multiple_of(4))
}

impl Rules {
    /// Checks a round for whichever part of it may be committed.
    ///
    /// # Errors
    /// If its kills leave too few healthy instances, or its launches make too many.
    pub fn round(
        &mut self,
        state: &State,
        is_attached: &dyn Fn(&AgentId) -> bool,
        round: &Round,
    ) -> CheckResult {
        for (name, wanted) in self
            .apps
            .iter()
            .filter_map(|(name, it)| Some((*name, (*it)?)))
        {
            let is_alive = |task: &Task| {
                matches!(
                    task.state,
                    TaskState::Staging | TaskState::Starting | TaskState::Running
                )
            };
            let alive: Vec<_> = state
                .tasks()
                .filter(|it| it.name == name && it.kill.is_none() && is_alive(it))
                .collect();
            let healthy = alive.iter().copied().filter(|it| is_healthy(it));
            let (killed, left): (Vec<_>, Vec<_>) =
                healthy.partition(|it| round.calls.contains(&Call::Kill(it.key.task.clone())));
            let is_substitute = |task: &Task| is_attached(&task.agent) && is_warm(state, task);
            let n_left = left.iter().filter(|it| is_substitute(it)).count();
            let minimum = (wanted.instances * wanted.minimum).div_ceil(2);
            if !killed.is_empty() && n_left < minimum {
                return Err(Violation::new(
                    "capacity",
                    format!("kills leave {name} {n_left} healthy instances: {wanted:?}"),
                ));
            }
            self.n_at_minimum += u64::from(!killed.is_empty() && n_left == minimum && minimum > 0);

            let launched = round.calls.iter().flat_map(|call| match call {
                Call::Accept(accept) => &accept.tasks[..],
                _ => &[],
            });
            let is_desired = |task: &&TaskInfo| {
                task.command
                    .as_ref()
                    .is_some_and(|it| it.value() == wanted.release.to_string())
            };
            let (desired, replacements): (Vec<_>, Vec<_>) =
                launched.filter(|it| it.name == name).partition(is_desired);
            let n_new = desired.len() + replacements.len();
            let n_current = alive
                .iter()
                .filter(|it| has_desired_release(it, wanted))
                .count();
            let maximum = (wanted.instances + wanted.instances * wanted.over / 2).max(minimum + 1);
            // Those being killed take room, and for a single instance also those that may run behind a partition.
            let exists = |task: &Task| {
                !task.is_terminal() && (wanted.is_single || task.state != TaskState::Unreachable)
            };
            let n_existing = state
                .tasks()
                .filter(|it| it.name == name && exists(it))
                .count();
            // Until a new instance has served, the old version is kept at the minimum.
            let n_old = alive
                .iter()
                .filter(|it| {
                    !has_desired_release(it, wanted)
                        && !round.calls.contains(&Call::Kill(it.key.task.clone()))
                })
                .count();
            let exceeds = |n_launches: usize, n_before: usize, limit: usize| {
                n_launches > 0 && n_before + n_launches > limit
            };
            if exceeds(n_new, n_existing, maximum)
                || exceeds(desired.len(), n_current, wanted.instances)
                || exceeds(replacements.len(), n_old, minimum)
            {
                let what =
                    format!("{n_new} launches beside {n_existing} instances of {name}: {wanted:?}");
                return Err(Violation::new("no instance twice", what));
            }
        }
        Ok(())
    }

    /// Whether an app may have one instance only, and that is on an unreachable agent.
    #[must_use]
    pub fn waits_for_agent(&self, state: &State, name: &str) -> bool {
        self.apps
            .get(name)
            .copied()
            .flatten()
            .is_some_and(|it| it.is_single)
            && state
                .tasks()
                .any(|it| it.name == name && it.state == TaskState::Unreachable)
    }

    /// Checks that each app has exactly the tasks that it should have.
    ///
    /// # Errors
    /// The first app that has not.
    pub fn converged(&self, state: &State) -> CheckResult {
        for (name, wanted) in self
            .apps
            .iter()
            .filter(|it| !self.waits_for_agent(state, it.0))
        {
            let tasks: Vec<_> = state
                .tasks()
                .filter(|it| it.name == *name && it.state != TaskState::Unreachable)
                .collect();
            let is_right = |task: &Task| {
                is_healthy(task) && wanted.is_some_and(|it| has_desired_release(task, it))
            };
            if tasks.len() != wanted.map_or(0, |it| it.instances)
                || !tasks.iter().all(|it| is_right(it))
            {
                let states: Vec<_> = tasks.iter().map(|it| it.state).collect();
                return Err(Violation::new(
                    "no app forgotten",
                    format!("{name} has {states:?}: {wanted:?}"),
                ));
            }
        }
        Ok(())
    }
}

fn has_desired_release(task: &Task, wanted: DesiredApp) -> bool {
    info(task)
        .command
        .is_some_and(|it| it.value() == wanted.release.to_string())
}
