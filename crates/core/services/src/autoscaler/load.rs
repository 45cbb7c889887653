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
    /// The reason why an instance could not be read after its warm-up, so that `total` may be too low.
    pub(super) failure: Option<String>,
    /// Above 0 if an instance does not serve or lacks two usable readings, so that `total` may be too low. An instance
    /// to which both apply counts twice.
    pub(super) n_warming: usize,
}

/// The cpu counters of one app's instances at the last round.
#[derive(Debug, Default)]
pub(super) struct CpuMeter {
    instances: BTreeMap<TaskId, MeteredInstance>,
}

#[derive(Debug, Clone, Copy)]
struct MeteredInstance {
    /// When this leader first saw it serve.
    serving_since: ClusterTime,
    last_reading: Option<CpuReading>,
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
            let previous = before.get(instance.id()).copied();
            if !instance.is_serving() {
                load.n_warming += 1;
            }
            // An instance that has served before is still measured: its load may be why it fails its checks.
            let has_ever_served = instance.is_serving() || previous.is_some();
            if !has_ever_served {
                continue;
            }
            let mut metered = previous.unwrap_or(MeteredInstance {
                serving_since: now,
                last_reading: None,
            });
            if now.since(metered.serving_since) < warm_up {
                metered.last_reading = None;
                load.n_warming += 1;
            } else {
                metered.read_into(&mut load, instance, readings);
            }
            self.instances.insert(instance.id().clone(), metered);
        }
        load
    }
}

impl MeteredInstance {
    /// Takes the next reading, and adds to `load` the use since the last one, or the reason why there is no reading.
    fn read_into(&mut self, load: &mut Load, instance: &Instance, readings: &AgentReadings) {
        match reading(instance, readings) {
            Ok(new) => {
                load.add_instance(self.last_reading, new);
                self.last_reading = Some(new);
            }
            Err(reason) => {
                let host = instance.hostname();
                load.failure = Some(format!("no cpu statistics from {host}: {reason}"));
            }
        }
    }
}

impl Load {
    /// Adds the cpus that an instance used between two readings. Without a usable pair, it counts as warming up.
    fn add_instance(&mut self, old: Option<CpuReading>, new: CpuReading) {
        // On an agent without control groups, the counter falls when a process ends that no parent waits for.
        if let Some(old) = old
            && new.timestamp > old.timestamp
            && new.used >= old.used
        {
            let cpus = (new.used - old.used) / (new.timestamp - old.timestamp);
            *self.total.get_or_insert_default() += cpus;
            self.n_instances += 1;
        } else {
            self.n_warming += 1;
        }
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
