//! The load of an app, from the cpu counters of its instances.
//!
//! Example: a counter that rises by 6 cpu seconds between readings 15 s apart is a load of 0.4 cpus. An instance is
//! not read during its *warm-up*, the first `warmUpSeconds` in which it serves.

use std::collections::BTreeMap;

use regency_types::{AgentId, ClusterTime, DurationMs, TaskId};

use crate::{Instance, Service};

/// The cpu counter of a task, as its agent reports it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CpuReading {
    /// The agent's clock, in seconds.
    pub timestamp: f64,
    /// The cpu time that the task has used, in seconds.
    pub used: f64,
}

/// A failure to read an agent's statistics. The text is shown in the status of its apps.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StatisticsError(pub String);

/// The readings of each agent by task id, or the reason why it gave none.
pub type AgentReadings = BTreeMap<AgentId, Result<BTreeMap<String, CpuReading>, StatisticsError>>;

/// The measured load of an app.
#[derive(Debug, Default)]
pub(super) struct Load {
    /// The sum over the instances that were measured.
    pub(super) total: Option<f64>,
    /// The instances that share it.
    pub(super) n_instances: usize,
    /// The reason why a part is missing that should be there.
    pub(super) failure: Option<String>,
    /// The instances that are too young to be measured, or do not serve.
    pub(super) n_warming: usize,
}

/// The cpu counters of one app's instances at the last round.
#[derive(Debug, Default)]
pub(super) struct CpuMeter {
    /// For each instance, since when this leader has seen it serve, and its last reading after the warm-up.
    instances: BTreeMap<TaskId, (ClusterTime, Option<CpuReading>)>,
}

impl CpuMeter {
    /// The cpus used since the last call.
    pub(super) fn measure(
        &mut self,
        service: &Service,
        readings: &AgentReadings,
        warm_up: DurationMs,
        now: ClusterTime,
    ) -> Load {
        let before = std::mem::take(&mut self.instances);
        let mut load = Load::default();
        for instance in service.instances().filter(|it| it.is_active()) {
            if !instance.is_serving() {
                load.n_warming += 1;
                // An instance that has served before is still measured: its load may be why it fails its checks.
                if !before.contains_key(instance.id()) {
                    continue;
                }
            }
            let (since, last) = before.get(instance.id()).copied().unwrap_or((now, None));
            let is_warm = now.since(since) >= warm_up;
            let reading = if is_warm {
                reading(instance, readings).map(Some)
            } else {
                Ok(None)
            };
            match (last, &reading) {
                (_, Err(reason)) => {
                    load.failure = Some(format!(
                        "no cpu statistics from {}: {reason}",
                        instance.hostname()
                    ))
                }
                // Without control groups, a counter falls when a process ends that no parent waits for.
                (Some(old), Ok(Some(new)))
                    if new.timestamp > old.timestamp && new.used >= old.used =>
                {
                    let cpus = (new.used - old.used) / (new.timestamp - old.timestamp);
                    *load.total.get_or_insert_default() += cpus;
                    load.n_instances += 1;
                }
                _ => load.n_warming += 1,
            }
            self.instances
                .insert(instance.id().clone(), (since, reading.unwrap_or(last)));
        }
        load
    }
}

fn reading<'a>(instance: &Instance, readings: &'a AgentReadings) -> Result<CpuReading, &'a str> {
    let tasks = readings
        .get(&instance.task.agent)
        .ok_or("it was not queried")?
        .as_ref()
        .map_err(|error| error.0.as_str())?;
    tasks
        .get(instance.id().as_str())
        .copied()
        .ok_or("it does not list the task")
}
