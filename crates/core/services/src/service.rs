//! A service: one app with its version history, instances, volumes and derived status.
//!
//! - A *configuration* is shared by the versions that need no restart between them, as after scaling.
//! - An instance *serves* when it passes its checks and has run for its minimum uptime, the *warm-up*.
//! - A *gate* is a step that a new configuration passes while the old one serves: dependencies, `beforeDeploy`,
//!   canary.
//! - An app is *held*, that is, frozen until a user decides, when the agents contradict a restored backup.
//!
//! An *orphan* is an instance whose app has no definition after a restore. The *fallback* is the old version, with
//! which failed old instances are launched again during an upgrade.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, OrdSet};
use regency_api::plan::VersionOutcome;
use regency_api::scaling::ScalingDecision;
use regency_types::{AgentId, DurationMs, TaskId, TaskState, WallTime};
use regency_wire::upstreams::BoundUpstreams;
use regency_workload::constraint::{Constraint, ConstraintError};
use serde::{Deserialize, Serialize};

use crate::app::App;
use crate::discovery::NameGrant;
use crate::instance::instance_of;
use crate::progress::Progress;
use crate::restore::RestoreReview;
use crate::revision::Revision;
use crate::volume::{VolumeLedger, VolumeSet, VolumeUse};
use crate::{Failures, Instance, PathId, RunAs, Version};

/// One version of an app.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Definition {
    /// The app as it was requested.
    pub app: App,
    /// The time of the change.
    pub version: Version,
    /// The version that introduced this configuration. Instances launched with another are replaced.
    /// Scaling keeps it, and a rollback returns to it, so that what still runs is not restarted.
    pub config: Version,
    /// The version that created the app.
    pub created: Version,
    /// See [`Service::version_number`]. Earlier releases lack and ignore this field and the next two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) number: Option<u32>,
    /// The outcome of the version that it replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) previous_outcome: Option<VersionOutcome>,
    /// Set if an automatic rollback wrote it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback_reason: Option<String>,
    /// The last version that was given whole while the app was held or ran as an orphan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) confirmed: Option<Version>,
    /// Its upstreams with their stable ports. Versions of one configuration have the same.
    #[serde(default, skip_serializing_if = "BoundUpstreams::is_empty")]
    pub upstreams: BoundUpstreams,
    /// The decision on its host names and routes. Absent if it has no labels for routes and no name was withheld, and
    /// in versions of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) names: Option<NameGrant>,
    /// The gates that it has yet to pass.
    #[serde(default, skip_serializing_if = "Progress::is_default")]
    pub(crate) progress: Progress,
    /// The principal that wrote it.
    #[serde(skip)]
    pub author: Option<String>,
    /// Size of its document.
    #[serde(skip)]
    pub(crate) bytes: usize,
    /// Its compiled constraints. This field and the next three are computed at their first use.
    #[serde(skip)]
    pub(crate) compiled: OnceLock<Result<Vec<Constraint>, ConstraintError>>,
    #[serde(skip)]
    pub(crate) selectors: OnceLock<Vec<Constraint>>,
    #[serde(skip)]
    pub(crate) digest: OnceLock<u64>,
    #[serde(skip)]
    pub(crate) abilities: OnceLock<BTreeSet<regency_wire::abilities::Ability>>,
}

impl Definition {
    pub(crate) fn config_digest(&self) -> u64 {
        *self.digest.get_or_init(|| self.app.config_digest())
    }

    /// Its constraints, compiled at the first use.
    pub(crate) fn constraints(&self) -> Result<&[Constraint], &ConstraintError> {
        let compile = || {
            self.app
                .constraints
                .iter()
                .map(|words| Constraint::new(words))
                .collect()
        };
        self.compiled.get_or_init(compile).as_deref()
    }

    /// Those of its constraints that select agents regardless of the tasks that are placed.
    pub(crate) fn selector_constraints(&self) -> &[Constraint] {
        self.selectors.get_or_init(|| {
            let all = self.constraints().unwrap_or_default();
            all.iter().filter(|it| it.is_selector()).cloned().collect()
        })
    }
}

/// The count that the autoscaler has chosen for an app.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ScaledCount {
    /// The version whose `instances` it overrides. A later version has taken the count over.
    pub(crate) version: Version,
    pub(crate) count: u32,
    /// The oldest first.
    pub(crate) decisions: Vec<ScalingDecision>,
}

/// The numbers of an app's instances by condition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Launched, and not yet running.
    pub staged: usize,
    /// Running, and not being killed.
    pub running: usize,
    /// Running, with a health check that passes.
    pub healthy: usize,
    /// Running, with a health check that fails.
    pub unhealthy: usize,
    /// See [`Instance::is_serving`].
    pub serving: usize,
    /// Serving, with the newest configuration.
    pub up_to_date: usize,
    /// Not ended, on agents that are not unreachable.
    pub present: usize,
    /// Active on agents that are evacuated.
    pub displaced: usize,
}

impl Counts {
    pub(crate) fn from_instances<'a>(
        instances: impl Iterator<Item = &'a Arc<Instance>>,
        config: Option<Version>,
    ) -> Self {
        let mut counts = Self::default();
        for it in instances {
            counts.adjust(it, 1);
            counts.up_to_date += usize::from(it.is_serving() && Some(it.labels.config) == config);
        }
        counts
    }

    /// Adds `delta` to each count that includes the instance, except `up_to_date`, which depends on its app.
    fn adjust(&mut self, instance: &Instance, delta: isize) {
        let is_staged = matches!(instance.state(), TaskState::Staging | TaskState::Starting);
        let runs = instance.state() == TaskState::Running;
        let adjust = |count: &mut usize, applies: bool| {
            *count = count.strict_add_signed(delta * isize::from(applies));
        };
        adjust(&mut self.staged, is_staged);
        adjust(&mut self.running, runs);
        adjust(&mut self.healthy, runs && instance.healthy == Some(true));
        adjust(&mut self.unhealthy, runs && instance.healthy == Some(false));
        adjust(&mut self.serving, instance.is_serving());
        adjust(&mut self.present, instance.is_present());
        adjust(
            &mut self.displaced,
            instance.is_displaced && instance.is_active(),
        );
    }
}

/// The instances of an app, with counts that follow each change.
#[derive(Debug, Clone, Default)]
pub(crate) struct InstanceMap {
    by_task: OrdMap<TaskId, Arc<Instance>>,
    counts: Counts,
    serving_by_config: BTreeMap<Version, usize>,
}

impl InstanceMap {
    pub(crate) fn insert(&mut self, id: TaskId, instance: Arc<Instance>) -> Option<Arc<Instance>> {
        self.adjust(&instance, 1);
        self.by_task
            .insert(id, instance)
            .inspect(|old| self.adjust(old, -1))
    }

    pub(crate) fn remove(&mut self, id: &TaskId) -> Option<Arc<Instance>> {
        self.by_task.remove(id).inspect(|old| self.adjust(old, -1))
    }

    fn adjust(&mut self, instance: &Instance, delta: isize) {
        self.counts.adjust(instance, delta);
        if instance.is_serving() {
            let count = self
                .serving_by_config
                .entry(instance.labels.config)
                .or_default();
            *count = count.strict_add_signed(delta);
            self.serving_by_config.retain(|_, count| *count > 0);
        }
    }
}

impl Deref for InstanceMap {
    type Target = OrdMap<TaskId, Arc<Instance>>;

    fn deref(&self) -> &Self::Target {
        &self.by_task
    }
}

/// The overall status of an app.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The agents contradict what a restore brought back.
    Held,
    /// Its instances fail again and again, or its `beforeDeploy` has failed.
    Failing,
    /// A deployment changes it.
    Deploying,
    /// It is scaled to 0.
    Suspended,
    /// An instance fails its health check.
    Unhealthy,
    /// Fewer instances serve than should.
    Waiting,
    /// All instances serve.
    Running,
}

impl Status {
    /// As pages and commands show it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Failing => "failing",
            Self::Deploying => "deploying",
            Self::Suspended => "suspended",
            Self::Unhealthy => "unhealthy",
            Self::Waiting => "waiting",
            Self::Running => "running",
        }
    }
}

/// Values that are computed at most once between two changes of a service.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cache {
    /// Its JSON, for each choice of what is embedded.
    pub(crate) json: [OnceLock<Arc<str>>; 8],
    pub(crate) covers_its_agents: OnceLock<bool>,
}

/// All state kept under the id of an app, even after its deletion.
#[derive(Debug, Clone)]
pub struct Service {
    /// The id of the app.
    pub id: PathId,
    /// The running deployment that changes it, which is its lock.
    pub deployment: Option<String>,
    /// The version that a rollback of that deployment returns to.
    pub(crate) rollback_target: Option<Version>,
    /// The instance that failed last.
    pub last_failure: Option<Arc<Instance>>,
    pub(crate) failures: Failures,
    /// The versions that are kept, including deletions.
    pub(crate) history: OrdMap<Version, Revision>,
    pub(crate) scaled_count: Option<Arc<ScaledCount>>,
    /// With `everyAgent`, the agents that should have an instance.
    pub(crate) target_agents: OrdSet<AgentId>,
    /// A copy of the newest version whose `instances` comes from `scaled_count` or `target_agents`, if one applies.
    pub(crate) scaled: Option<Arc<Definition>>,
    /// Its instances, including ended ones whose last update is not acknowledged.
    pub(crate) instances: InstanceMap,
    /// Its volumes by role and instance. The role is in the key so that a reservation for another role cannot replace
    /// an entry by copying its labels.
    pub(crate) volumes: OrdMap<(String, String), Arc<VolumeSet>>,
    /// The order in which those volumes were last used, as far as completed tasks show it.
    pub(crate) use_order: VolumeUse,
    /// The stored list of the volumes that its instances return to, and of those that were lost.
    pub(crate) ledger: Arc<VolumeLedger>,
    /// Its comparison with the agents' reports after a restore.
    pub(crate) review: Option<Arc<RestoreReview>>,
    pub(crate) cache: Cache,
}

impl Service {
    pub(crate) fn new(id: PathId) -> Self {
        Self {
            id,
            deployment: None,
            rollback_target: None,
            last_failure: None,
            failures: Failures::default(),
            history: OrdMap::new(),
            scaled_count: None,
            target_agents: OrdSet::new(),
            scaled: None,
            instances: InstanceMap::default(),
            volumes: OrdMap::new(),
            use_order: VolumeUse::default(),
            ledger: Arc::default(),
            review: None,
            cache: Cache::default(),
        }
    }

    /// The newest version, with the count of the autoscaler or of its agents as its `instances`; `None` if the app is deleted.
    #[must_use]
    pub fn definition(&self) -> Option<&Arc<Definition>> {
        self.scaled
            .as_ref()
            .or_else(|| self.history.get_max()?.1.definition())
    }

    /// Updates `scaled`. Call it after each change of the history, the scaled count or the target agents.
    pub(crate) fn apply_scaled_count(&mut self) {
        self.scaled = self.scaled_definition();
    }

    fn scaled_definition(&self) -> Option<Arc<Definition>> {
        let newest = self.versions().next()?;
        if newest.app.every_agent {
            return Some(newest.with_instances(self.target_agents.len() as u32));
        }
        let scaled_count = self.scaled_count.as_ref()?;
        if scaled_count.version != newest.version {
            return None;
        }
        let mut scaled = Definition::clone(newest);
        scaled.app.instances = scaled_count.count;
        if let Some(fallback) = &mut scaled.progress.fallback {
            fallback.instances = scaled_count.count;
        }
        Some(Arc::new(scaled))
    }

    /// The versions that are kept since the app was created, the newest first.
    pub fn versions(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.history.values().rev().map_while(Revision::definition)
    }

    /// One version, if it is kept.
    #[must_use]
    pub fn version(&self, version: Version) -> Option<&Arc<Definition>> {
        self.history.get(&version)?.definition()
    }

    /// The instances that have not ended and were not given up with their agent.
    pub fn instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        let waits_for_unreachable = self
            .definition()
            .is_some_and(|it| it.app.waits_for_unreachable());
        // An unreachable instance is not `present`. It is listed until it is being killed or is `expunged`, that is,
        // unreachable for too long; or until it ends, if the app waits for it.
        self.instances.values().filter(move |instance| {
            instance.is_present()
                || (instance.is_active() && !instance.is_expunged)
                || (waits_for_unreachable && !instance.task.is_terminal())
        })
    }

    /// Returns why too few instances are serving, if a hold, a gate or the existing instances are the cause.
    #[must_use]
    pub fn obstacle(&self) -> Option<String> {
        if let Some(reason) = self.hold_reason().or_else(|| self.gate_message()) {
            return Some(reason);
        }
        let definition = self.definition()?;
        if definition.app.every_agent && self.target_agents.is_empty() {
            return Some("no agent in use matches its constraints".to_owned());
        }
        if self.counts().up_to_date >= definition.app.instances as usize {
            return None;
        }
        if let Some(unreachable) = self.instances().find(|it| !it.is_present()) {
            let host = unreachable.hostname();
            return Some(format!(
                "waits for the unreachable agent {host}; if that is lost, run 'regency agents gone {host}'"
            ));
        }
        self.failing_check(definition.config)
    }

    /// Describes a check that a running instance of `config` fails. A failure with a reported cause is preferred.
    fn failing_check(&self, config: Version) -> Option<String> {
        let running = || {
            self.instances()
                .filter(move |it| it.labels.config == config && it.state() == TaskState::Running)
        };
        for instance in running() {
            if let Some(cause) = instance.health_failure() {
                let host = instance.hostname();
                return Some(format!("its health check fails on {host}: {cause}"));
            }
        }
        if let Some(unhealthy) = running().find(|it| it.healthy == Some(false)) {
            let host = unhealthy.hostname();
            return Some(format!("its health check fails on {host}"));
        }
        let host = running().find(|it| !it.ready)?.hostname();
        Some(format!("its readiness check does not pass on {host}"))
    }

    /// Returns the number of instances in each condition.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let serving = &self.instances.serving_by_config;
        let up_to_date = self.definition().and_then(|it| serving.get(&it.config));
        Counts {
            up_to_date: up_to_date.copied().unwrap_or(0),
            ..self.instances.counts
        }
    }

    /// Whether an instance gets new connections, by any name, port or list.
    ///
    /// An instance without checks may not listen yet. So it gets none during its warm-up, as long as the instances that
    /// it replaces still serve. This applies only with a shutdown delay: otherwise those would be killed at the end of
    /// the warm-up, before a proxy has learned of the new instance.
    #[must_use]
    pub fn takes_traffic(&self, instance: &Instance) -> bool {
        let has_predecessors = || {
            let mut configs = self.instances.serving_by_config.keys();
            let counts = self.instances.counts;
            configs.any(|config| *config != instance.labels.config)
                || (counts.displaced > 0 && counts.serving > 0)
        };
        let awaits_warm_up = || {
            !instance.is_warm
                && !instance.labels.has_checks()
                && self.shutdown_delay().is_some()
                && has_predecessors()
        };
        instance.passes_checks() && !awaits_warm_up()
    }

    /// The time between taking an instance out of traffic and signalling it to stop. It also applies to a deleted
    /// app.
    pub(crate) fn shutdown_delay(&self) -> Option<DurationMs> {
        let last = self.history.values().rev().find_map(Revision::definition)?;
        let seconds = last
            .app
            .shutdown_delay_seconds
            .filter(|seconds| *seconds > 0)?;
        Some(DurationMs::from_secs(seconds.into()))
    }

    /// The failures of its newest configuration, if it had any.
    #[must_use]
    pub fn failures(&self) -> Option<&Failures> {
        (self.definition()?.config == self.failures.config).then_some(&self.failures)
    }

    /// Returns the service's status at `now`.
    #[must_use]
    pub fn status(&self, now: WallTime) -> Status {
        let wanted = self.definition().map_or(0, |it| it.app.instances as usize);
        // An app with `everyAgent` wants 0 instances if no agent matches. It is then waiting, hence the `max(1)`.
        if self.hold_reason().is_some() {
            Status::Held
        } else if self.has_failed_gate()
            || (wanted > 0 && self.failures().is_some_and(|it| it.is_crash_loop(now)))
        {
            Status::Failing
        } else if self.deployment.is_some() {
            Status::Deploying
        } else if wanted == 0 && !self.is_on_every_agent() {
            Status::Suspended
        } else if self.counts().unhealthy > 0 {
            Status::Unhealthy
        } else if self.counts().serving < wanted.max(1) {
            Status::Waiting
        } else {
            Status::Running
        }
    }

    /// Returns the version at which the app was deleted, if it is deleted.
    pub(crate) fn deleted(&self) -> Option<Version> {
        match self.history.get_max()? {
            (version, Revision::Deleted(_)) => Some(*version),
            _ => None,
        }
    }

    /// Returns the identity that the app runs as, or last ran as.
    pub(crate) fn run_as(&self) -> Option<RunAs> {
        let last = self.history.values().rev().find_map(Revision::definition);
        last.map(|it| it.app.run_as())
            .or_else(|| Some(self.instances.get_min()?.1.run_as()))
    }

    /// Whether it has the instances that it should have and no others, and neither a gate nor a fallback is left.
    pub(crate) fn is_steady(&self) -> bool {
        let wanted = self.definition().map_or(0, |it| it.app.instances as usize);
        self.instances.len() == wanted
            && self.counts().up_to_date == wanted
            && self.counts().displaced == 0
            && self.definition().is_none_or(|it| !it.progress.is_open())
            && (!self.is_on_every_agent() || self.covers_its_agents())
    }

    /// Whether all wanted instances run, in an app that has neither checks nor an uptime of its own to wait for.
    pub(crate) fn lacks_only_default_uptime(&self) -> bool {
        self.definition().is_some_and(|definition| {
            let app = &definition.app;
            let running = self
                .instances()
                .filter(|it| it.labels.config == definition.config && it.passes_checks());
            !definition.progress.is_gated()
                && app.health_checks.is_empty()
                && app.readiness_checks.is_empty()
                && app.min_uptime_seconds().is_none()
                && running.count() >= app.instances as usize
        })
    }

    pub(crate) fn volumes_of(&self, task: &TaskId) -> Option<&Arc<VolumeSet>> {
        let role = self.definition()?.app.role.clone();
        self.volumes.get(&(role, instance_of(task).to_owned()))
    }

    /// Whether an instance has volumes in any role, or is listed as having lost them.
    pub(crate) fn knows_volume(&self, instance: &str) -> bool {
        self.volumes.values().any(|it| it.instance == instance)
            || self.ledger.lost.iter().any(|it| it.instance == instance)
    }

    /// The volumes that no task uses.
    pub(crate) fn idle_volumes(&self) -> impl Iterator<Item = &Arc<VolumeSet>> {
        let users = self.instances.values().filter(|it| !it.task.is_terminal());
        let used: BTreeSet<&str> = match self.volumes.is_empty() {
            true => BTreeSet::new(),
            false => users.map(|it| instance_of(it.id())).collect(),
        };
        self.volumes
            .values()
            .filter(move |it| !used.contains(it.instance.as_str()))
    }
}
