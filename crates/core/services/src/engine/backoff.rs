//! Launch backoff for failing apps. It lives only in the leader's memory: a new leader launches immediately.
//!
//! The first failure delays launches by `backoffSeconds`. Each further one multiplies the delay by `backoffFactor`, up to
//! `maxLaunchDelaySeconds`. With the values 1, 2 and 5, the delays are 1, 2, 4, 5 and 5 seconds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use regency_planner::FailedAgents;
use regency_state::model::Framework;
use regency_types::{AgentId, ClusterTime, DurationMs, TaskId, TaskState};

use super::LaunchHold;
use crate::{Catalog, Definition, Instance, PathId, Service, Version};

#[derive(Debug, Default)]
struct Backoff {
    failures: u32,
    /// The end of the current delay.
    until: ClusterTime,
    /// The failure count is reset if there is no further failure until then.
    reset_at: ClusterTime,
    last_cause: String,
    agents: FailureAgents,
}

/// The agents on which instances of a configuration have failed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct FailureAgents {
    last: Option<AgentId>,
    /// The failures in a row that came before the command.
    before_command: BTreeMap<AgentId, FailedLaunches>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct FailedLaunches {
    count: u32,
    /// When the last was seen. Instances that were launched before then have met the same cause.
    last_at: ClusterTime,
}

impl FailureAgents {
    /// Notes the result of a launch, if it is known.
    fn record_launch(&mut self, instance: &Instance, now: ClusterTime) {
        let agent = &instance.task.agent;
        let earlier = self.before_command.get(agent);
        if earlier.is_some_and(|it| instance.task.launched <= it.last_at) {
            return;
        }
        if instance.time_of_state(TaskState::Running).is_some() {
            self.before_command.remove(agent);
        } else if instance.has_failed() && instance.has_failed_to_launch() {
            let count = earlier.map_or(1, |it| it.count.saturating_add(1));
            self.before_command.insert(
                agent.clone(),
                FailedLaunches {
                    count,
                    last_at: now,
                },
            );
        }
    }

    pub(super) fn for_planner(&self) -> FailedAgents<'_> {
        // One failure, such as of a download, must not cost an app its spread over the agents.
        let repeated = self.before_command.iter().filter(|(_, it)| it.count > 1);
        FailedAgents {
            last: self.last.as_ref().map(AgentId::as_str),
            before_command: repeated
                .map(|(agent, it)| (agent.as_str(), it.count))
                .collect(),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Backoffs {
    /// By app and the version of its configuration. Scaling keeps that version, and so the delay. A corrected command
    /// changes it, so the app launches immediately.
    delays: BTreeMap<(PathId, Version), Backoff>,
    /// Tasks whose end was counted and is not acknowledged yet.
    counted: BTreeSet<TaskId>,
    /// The launches of the service engine's last round, by task id. The master may have refused them.
    launched: BTreeMap<String, Arc<Definition>>,
}

impl Backoffs {
    /// Remembers a launch, so that `count_new_failures` can count its refusal as a failure.
    pub(super) fn record_launch(&mut self, task: String, definition: Arc<Definition>) {
        self.launched.insert(task, definition);
    }

    /// Counts the failures since the service engine's last round. `unsettled` are the apps for which the engine may
    /// have work in this round. They include every app with an ended instance, so the other apps need not be searched.
    pub(super) fn count_new_failures(
        &mut self,
        catalog: &Catalog,
        unsettled: &[&Service],
        framework: &Framework,
        now: ClusterTime,
    ) {
        self.delays.retain(|_, backoff| now < backoff.reset_at);
        self.counted
            .retain(|task| catalog.instances.contains_key(task));
        self.count_refused_launches(framework, now);
        for service in unsettled {
            // This check only saves a pass over the instances of an app when all of them are live.
            let may_have_ended_instances =
                service.counts().live_and_reachable < service.instances.len();
            if may_have_ended_instances {
                self.count_ended_instances(service, now);
            }
            self.record_launches(service, now);
        }
    }

    fn record_launches(&mut self, service: &Service, now: ClusterTime) {
        let of_app = self
            .delays
            .range_mut((service.id.clone(), Version::default())..);
        for ((_, config), backoff) in of_app.take_while(|((id, _), _)| *id == service.id) {
            for instance in service
                .instances
                .values()
                .filter(|it| it.labels.config == *config)
            {
                backoff.agents.record_launch(instance, now);
            }
        }
    }

    /// Counts the launches of the last round that the master answered with TASK_ERROR.
    fn count_refused_launches(&mut self, framework: &Framework, now: ClusterTime) {
        let launched = std::mem::take(&mut self.launched);
        // The state retains the statuses of refused launches with their framework.
        for (_, status) in framework
            .statuses_to_resend
            .iter()
            .filter(|(_, it)| it.state == TaskState::Error)
        {
            if let Some(definition) = launched.get(&status.task_id) {
                let backoff = self.count_failure(definition, now);
                backoff.last_cause = describe(status.state, &status.message);
            }
        }
    }

    /// Counts each instance that has failed or finished, once.
    fn count_ended_instances(&mut self, service: &Service, now: ClusterTime) {
        // A finished instance counts, or an app that exits with 0 would be launched in a tight loop.
        // `has_failed` includes kills by a health check, so that users see these in the launch queue. Marathon does not
        // count them (`limitWorthy` in `NotifyRateLimiterStepImpl`).
        let ended = service
            .instances
            .values()
            .filter(|it| it.has_failed() || it.state() == TaskState::Finished);
        for instance in ended {
            // Only a limited history of versions is kept. If the instance's configuration is no longer in it, that
            // configuration is not launched again and needs no delay.
            let Some(definition) = service
                .versions()
                .find(|it| it.config == instance.labels.config)
            else {
                continue;
            };
            let is_new_failure = self.counted.insert(instance.id().clone());
            if is_new_failure {
                self.count_failure(definition, now);
            }
            // Also for an instance that was counted before: its message may arrive later than its state.
            if let Some(backoff) = self.delays.get_mut(&key(definition)) {
                backoff.last_cause = describe(instance.state(), &instance.cause_of_end());
                backoff.agents.last = Some(instance.task.agent.clone());
            }
        }
    }

    /// Counts one failure and begins the next delay, unless a delay is still running.
    fn count_failure(&mut self, definition: &Definition, now: ClusterTime) -> &mut Backoff {
        let app = &definition.app;
        let duration = |seconds: f64| DurationMs((seconds * 1000.0) as u64);
        let backoff = self.delays.entry(key(definition)).or_default();
        if now < backoff.until {
            // Instances that fail together, as with their agent, are one failure.
            return backoff;
        }
        // The factor is kept finite, because a `backoffSeconds` of 0 times infinity would be NaN.
        let factor = app
            .backoff_factor
            .powf(backoff.failures.into())
            .min(f64::MAX);
        backoff.until =
            now + duration((app.backoff_seconds * factor).min(app.max_launch_delay_seconds));
        backoff.reset_at = backoff.until + duration(app.max_launch_delay_seconds);
        backoff.failures = backoff.failures.saturating_add(1);
        backoff
    }

    /// The backoff that keeps a definition from launching at `now`, if any.
    pub(super) fn hold(&self, definition: &Definition, now: ClusterTime) -> Option<LaunchHold> {
        let backoff = self
            .delays
            .get(&key(definition))
            .filter(|it| now < it.until)?;
        Some(LaunchHold::Backoff {
            until: backoff.until,
            failures: backoff.failures,
            last: backoff.last_cause.clone(),
        })
    }

    pub(super) fn failed_on(&self, definition: &Definition) -> FailureAgents {
        let backoff = self.delays.get(&key(definition));
        backoff.map(|it| it.agents.clone()).unwrap_or_default()
    }

    pub(super) fn reset(&mut self, app: &PathId) {
        self.delays.retain(|(id, _), _| id != app);
    }
}

fn key(definition: &Definition) -> (PathId, Version) {
    (definition.app.id.clone(), definition.config)
}

fn describe(state: TaskState, message: &str) -> String {
    match message {
        "" => state.name().to_owned(),
        _ => format!("{}: {message}", state.name()),
    }
}
