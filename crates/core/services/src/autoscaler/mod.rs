//! The autoscaler of apps: from samples of their load to the number of their instances (docs/adr/0071).
//!
//! Only changes of a count are written. Samples are leader memory, so a new leader waits a whole delay before it lowers
//! a count.
//!
//! Example: with a target of 0.5 cpus for each instance, a load of 3 cpus needs 6. An app of 2 grows to 6 immediately. It
//! shrinks only to the highest count that was needed within `scaleDownDelaySeconds`.

mod load;
mod query;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use regency_api::scaling::{AutoscaleStatus, LoadSample, ScalingDecision};
use regency_state::DocumentWrite;
use regency_types::{AgentId, ClusterTime, DurationMs, WallTime};

pub use self::load::{AgentReadings, CpuReading, StatisticsError};
use self::load::{CpuMeter, Load};
pub use self::query::{QueryError, QueryLoad, query_result};
use crate::app::{App, Autoscale};
use crate::document::Key;
use crate::service::ScaledCount;
use crate::{Catalog, Definition, PathId, Service};

/// A load within this fraction of the target changes nothing.
const TOLERANCE: f64 = 0.1;
/// One step up may double the count, or add this many if that is more.
const STEP_MIN: u32 = 4;
const DECISIONS_KEPT: usize = 20;
/// An hour at the default interval.
const SAMPLES_KEPT: usize = 240;

/// The measurements for one round.
#[derive(Debug, Default)]
pub struct Measurements {
    /// The result of each query.
    pub queries: BTreeMap<String, Result<QueryLoad, QueryError>>,
    /// The cpu counters of tasks.
    pub agents: AgentReadings,
}

/// The queries and the agents whose answers the next round needs.
#[must_use]
pub fn sources(catalog: &Catalog) -> (BTreeSet<String>, BTreeSet<AgentId>) {
    let mut queries = BTreeSet::new();
    let mut agents = BTreeSet::new();
    for service in catalog.services.values() {
        let Some((_, policy)) = policy(service) else {
            continue;
        };
        if let Some(query) = &policy.query {
            queries.insert(query.clone());
        } else {
            agents.extend(service.instances().map(|it| it.task.agent.clone()));
        }
    }
    (queries, agents)
}

fn policy(service: &Service) -> Option<(&Definition, &Autoscale)> {
    let definition = service.definition()?;
    Some((definition, definition.app.autoscale.as_ref()?))
}

/// The recorded changes of an app's count, without those of a deleted app that had the same id.
pub(crate) fn decisions(service: &Service, definition: &Definition) -> Vec<ScalingDecision> {
    let stored = service
        .scaled_count
        .as_ref()
        .filter(|it| it.version >= definition.created);
    stored.map(|it| it.decisions.clone()).unwrap_or_default()
}

/// The reason why a count does not follow the load.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScalingHold {
    /// The load, or a part of it, cannot be measured.
    Unmeasured(String),
    /// The load needs this many instances, which is more than the maximum.
    AtMaximum(u32),
    /// Instances are too young to be measured, or do not serve.
    WarmUp,
    /// A deployment runs.
    Deployment,
    /// A higher count was needed less than the delay ago; the seconds that are left of it.
    Delay(u64),
}

impl std::fmt::Display for ScalingHold {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Unmeasured(reason) => write!(
                f,
                "its load is unknown, so it does not shrink and may not grow: {reason}"
            ),
            Self::AtMaximum(needed) => write!(
                f,
                "it is at its maximum, and its load needs {needed} instances"
            ),
            Self::WarmUp => write!(
                f,
                "it does not shrink until all instances serve and are measured"
            ),
            Self::Deployment => write!(
                f,
                "it does not shrink during a deployment, while all its instances run"
            ),
            Self::Delay(seconds) => write!(f, "it shrinks in {seconds} s if the load stays low"),
        }
    }
}

/// The leader's memory of one app.
#[derive(Debug, Default)]
pub struct AppHistory {
    /// The last samples, the oldest first.
    pub samples: VecDeque<LoadSample>,
    /// The reason why the count does not follow the last of them.
    pub hold: Option<ScalingHold>,
    /// The counts that were needed within `scaleDownDelaySeconds`, each with the time at which it last was.
    needed: BTreeMap<u32, ClusterTime>,
    meter: CpuMeter,
}

impl AppHistory {
    /// The load from the app's query, or else from its cpu counters. `None` if the query was changed during the
    /// measurement.
    fn current_load(
        &mut self,
        service: &Service,
        policy: &Autoscale,
        measurements: &Measurements,
        now: ClusterTime,
    ) -> Option<Load> {
        let Some(query) = &policy.query else {
            let warm_up = DurationMs::from_secs(policy.warm_up_seconds.into());
            let readings = &measurements.agents;
            return Some(self.meter.measure(service, readings, warm_up, now));
        };
        let (total, failure) = match measurements.queries.get(query)? {
            Ok(load) => (Some(load.total), load.warning.clone()),
            Err(error) => (None, Some(error.to_string())),
        };
        Some(Load {
            total,
            failure,
            n_instances: service.counts().serving,
            n_warming: 0,
        })
    }

    /// The next count. During a deployment it does not fall below `deployment_floor`.
    ///
    /// `count` is the present one, `needed` is what the load calls for, and `wanted` is `needed` limited to one step up
    /// and to the policy's bounds. An app of 2 whose load needs 20 wants 6.
    fn decide(
        &mut self,
        app: &App,
        policy: &Autoscale,
        load: Load,
        deployment_floor: u32,
        now: ClusterTime,
    ) -> u32 {
        let count = app.instances;
        let needed = load.total.map_or(count, |total| {
            needed_count(total / policy.target(app), count, load.n_instances)
        });
        let is_warming = load.n_warming > 0 || load.total.is_none();
        let measurement_hold = load
            .failure
            .map(ScalingHold::Unmeasured)
            .or(is_warming.then_some(ScalingHold::WarmUp));
        let step_max = count.max(STEP_MIN);
        let wanted = policy.bounded(needed.min(count.saturating_add(step_max)));
        let delay = DurationMs::from_secs(policy.scale_down_delay_seconds.into());
        self.needed.retain(|_, at| now.since(*at) < delay);
        self.needed.insert(wanted, now);
        // Without a full measurement, or in the first round, the present count is taken as needed. That restarts the
        // delay.
        if measurement_hold.is_some() || self.samples.is_empty() {
            self.needed.insert(count, now);
        }
        // The delay runs from the last time at which at least the present count was needed.
        let last_needed = self.needed.range(count..).map(|(_, at)| *at).max();
        let is_at_maximum = needed > policy.max && wanted == policy.max && policy.min < policy.max;
        self.hold = match measurement_hold {
            Some(ScalingHold::Unmeasured(_)) => measurement_hold,
            _ if is_at_maximum => Some(ScalingHold::AtMaximum(needed)),
            Some(_) => measurement_hold,
            None if wanted >= count => None,
            None if deployment_floor >= count => Some(ScalingHold::Deployment),
            None => {
                last_needed.map(|at| ScalingHold::Delay((at + delay).since(now).0.div_ceil(1000)))
            }
        };
        if wanted >= count || self.hold.is_some() {
            return wanted.max(count);
        }
        // Shrink to the highest count that was needed within the delay.
        self.needed.keys().copied().fold(deployment_floor, u32::max)
    }
}

/// The count below which an app does not shrink: during a deployment, its running instances. The others do not count,
/// since the deployment may be waiting for room that they never get.
fn deployment_floor(service: &Service) -> u32 {
    match service.deployment {
        Some(_) => service.counts().running as u32,
        None => 0,
    }
}

/// The number of instances for a load. `targets` is the load divided by the target of one instance, and `n_sharing`
/// instances carry it now. With 10 instances, `targets` from 9 to 11 keeps the `count`, and 11.2 gives 12.
fn needed_count(targets: f64, count: u32, n_sharing: usize) -> u32 {
    // The extra instances of a rolling update use something even when idle. That is no reason to grow.
    let capacity = f64::from(count).max(n_sharing as f64);
    let tolerated = f64::from(count) * (1.0 - TOLERANCE)..=capacity * (1.0 + TOLERANCE);
    match tolerated.contains(&targets) {
        true => count,
        // In floating point, 0.07 / 0.01 is slightly more than 7, and must not be rounded up to 8.
        false => (targets * (1.0 - 1e-9)).ceil() as u32,
    }
}

/// The leader's memory between rounds. No guarantee depends on it.
#[derive(Debug, Default)]
pub struct Autoscaler {
    apps: BTreeMap<PathId, AppHistory>,
}

impl Autoscaler {
    /// Decides one round. The writes are independent of each other; no request may be planned until they are committed.
    pub fn round(
        &mut self,
        catalog: &Catalog,
        measurements: &Measurements,
        now: ClusterTime,
        wall: WallTime,
    ) -> Vec<DocumentWrite> {
        if regency_workload::restore::awaits_agents(&catalog.state) {
            return Vec::new();
        }
        let mut before = std::mem::take(&mut self.apps);
        let mut writes = Vec::new();
        // An app whose agents contradict a restored backup is left as it is.
        for service in catalog
            .services
            .values()
            .filter(|it| it.contradiction().is_none())
        {
            let key = || Key::Count(service.id.clone());
            let Some((definition @ Definition { app, .. }, policy)) = policy(service) else {
                // The app no longer autoscales, so its stored count is removed.
                if service.scaled_count.is_some() {
                    writes.push(key().remove(&catalog.state));
                }
                continue;
            };
            let history = self
                .apps
                .entry(service.id.clone())
                .or_insert(before.remove(&service.id).unwrap_or_default());
            let Some(load) = history.current_load(service, policy, measurements, now) else {
                continue;
            };
            let sample = LoadSample {
                at_ms: wall.0,
                load: load.total,
                count: app.instances,
            };
            let count = history.decide(app, policy, load, deployment_floor(service), now);
            history.samples.push_back(sample);
            history
                .samples
                .drain(..history.samples.len().saturating_sub(SAMPLES_KEPT));
            if let Some(load) = sample.load.filter(|_| count != app.instances) {
                let mut decisions = decisions(service, definition);
                decisions.push(ScalingDecision {
                    at_ms: wall.0,
                    from: app.instances,
                    to: count,
                    load,
                    target: policy.target(app),
                });
                decisions.drain(..decisions.len().saturating_sub(DECISIONS_KEPT));
                let scaled = ScaledCount {
                    version: definition.version,
                    count,
                    decisions,
                };
                writes.push(key().put(&catalog.state, &scaled, None));
            }
        }
        writes
    }

    /// The apps of the last round.
    pub fn apps(&self) -> impl Iterator<Item = (&PathId, &AppHistory)> {
        self.apps.iter()
    }

    /// The status of an app; `None` if it has no `autoscale`.
    #[must_use]
    pub fn status(&self, service: &Service) -> Option<AutoscaleStatus> {
        let (definition, policy) = policy(service)?;
        let history = self.apps.get(&service.id);
        Some(AutoscaleStatus {
            policy: policy.to_string(),
            target: policy.target(&definition.app),
            count: definition.app.instances,
            hold: history
                .and_then(|it| it.hold.as_ref())
                .map(ToString::to_string),
            decisions: decisions(service, definition),
            samples: history.iter().flat_map(|it| &it.samples).copied().collect(),
        })
    }
}
