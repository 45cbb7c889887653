//! The autoscaler of apps: from samples of their load to the number of their instances (docs/adr/0071).
//!
//! Only changes of a count are written. Samples are leader memory, so a new leader waits a whole delay before it lowers
//! a count.
//!
//! Example: with a target of 0.5 cpus for each instance, a load of 3 cpus needs 6. An app of 2 grows to 6 immediately. It
//! shrinks only to the highest count that was needed within `scaleDownDelaySeconds`.

mod app_history;
mod load;
mod query;

use std::collections::{BTreeMap, BTreeSet};

use regency_api::scaling::{AutoscaleStatus, LoadSample, ScalingDecision};
use regency_state::DocumentWrite;
use regency_types::{AgentId, ClusterTime, WallTime};

pub use self::app_history::{AppHistory, ScalingHold};
pub use self::load::{AgentReadings, CpuReading, StatisticsError};
pub use self::query::{QueryError, QueryLoad, query_result};
use crate::app::Autoscale;
use crate::document::DocumentKey;
use crate::service::ScaledCount;
use crate::{Catalog, Definition, PathId, Service};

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

/// The document with the app's new count and its last decisions.
fn scaled_count_after(
    service: &Service,
    definition: &Definition,
    decision: ScalingDecision,
) -> ScaledCount {
    let mut decisions = decisions(service, definition);
    decisions.push(decision);
    decisions.drain(..decisions.len().saturating_sub(DECISIONS_KEPT));
    ScaledCount {
        version: definition.version,
        count: decision.to,
        decisions,
    }
}

/// The count below which an app does not shrink: during a deployment, its running instances. Instances that have yet to
/// start may be given up, since the deployment may be waiting for room that they never get.
fn deployment_floor(service: &Service) -> u32 {
    match service.deployment {
        Some(_) => service.counts().running as u32,
        None => 0,
    }
}

fn add_sample(history: &mut AppHistory, sample: LoadSample) {
    history.samples.push_back(sample);
    history
        .samples
        .drain(..history.samples.len().saturating_sub(SAMPLES_KEPT));
}

/// The leader's memory between rounds. No guarantee depends on it.
#[derive(Debug, Default)]
pub struct Autoscaler {
    apps: BTreeMap<PathId, AppHistory>,
}

impl Autoscaler {
    /// Decides the instance count of each autoscaled app, and returns the writes that store the changes. The writes
    /// are independent, so they may be committed in separate log entries. The caller must block requests that change
    /// apps until they are committed; otherwise a request could replace an app whose count is being decided.
    pub fn round(
        &mut self,
        catalog: &Catalog,
        measurements: &Measurements,
        now: ClusterTime,
        wall: WallTime,
    ) -> Vec<DocumentWrite> {
        // After a restore from a backup, nothing is scaled until the agents have reported what they run.
        if regency_workload::restore::awaits_agents(&catalog.state) {
            return Vec::new();
        }
        // Only the histories of the apps that are handled below are kept.
        let mut old_histories = std::mem::take(&mut self.apps);
        let mut writes = Vec::new();
        // If the agents' reports about an app differ from the backup, that app is left as it is.
        for service in catalog
            .services
            .values()
            .filter(|it| it.backup_contradiction().is_none())
        {
            let key = || DocumentKey::Count(service.id.clone());
            let Some((definition, policy)) = policy(service) else {
                // The app no longer autoscales, so its stored count is removed.
                if service.scaled_count.is_some() {
                    writes.push(key().remove(&catalog.state));
                }
                continue;
            };
            let app = &definition.app;
            let history = self
                .apps
                .entry(service.id.clone())
                .or_insert(old_histories.remove(&service.id).unwrap_or_default());
            // An app whose query was changed during the measurement has no result, and waits for the next round.
            let Some(load) = history.current_load(service, policy, measurements, now) else {
                continue;
            };
            let sample = LoadSample {
                at_ms: wall.0,
                load: load.total,
                count: app.instances,
            };
            let new_count = history.next_count(app, policy, load, deployment_floor(service), now);
            add_sample(history, sample);
            // The sample has no load if the measurement failed, and then the count is not changed.
            if new_count != app.instances
                && let Some(total_load) = sample.load
            {
                let decision = ScalingDecision {
                    at_ms: wall.0,
                    from: app.instances,
                    to: new_count,
                    load: total_load,
                    target: policy.target(app),
                };
                let scaled = scaled_count_after(service, definition, decision);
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
