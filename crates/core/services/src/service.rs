//! A service: one app with its stored versions, its instances and its persistent volumes.

mod counts;
mod definition;
mod status;
mod traffic;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, OrdSet};
use regency_api::scaling::ScalingDecision;
use regency_types::{AgentId, TaskId};
use serde::{Deserialize, Serialize};

pub use self::counts::Counts;
use self::counts::InstanceMap;
pub use self::definition::Definition;
pub use self::status::Status;
use crate::failure_history::{FailureHistory, FailureRecord};
use crate::instance::instance_id_of_task;
use crate::open_faults::OpenFaults;
use crate::restore::RestoreReview;
use crate::revision::Revision;
use crate::rollout::Rollout;
use crate::volume::{VolumeLedger, VolumeSet, VolumeUse};
use crate::{AppChange, Failures, Instance, PathId, RunAs, Version};

/// The count that the autoscaler has chosen for an app.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ScaledCount {
    /// The version whose `instances` it overrides. It does not apply to later versions, which contain their own count.
    pub(crate) version: Version,
    pub(crate) count: u32,
    /// The oldest first.
    pub(crate) decisions: Vec<ScalingDecision>,
}

/// Values that are computed at most once between two changes of a service.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServiceCache {
    /// The app's JSON. A request may include or omit each of three parts (tasks, readiness and last failure), so there
    /// are eight variants.
    pub(crate) json: [OnceLock<Arc<str>>; 8],
    /// Whether exactly its `target_agents` have instances.
    pub(crate) covers_its_agents: OnceLock<bool>,
    /// The doubtful instances that get traffic.
    doubtful_in_use: OnceLock<Arc<BTreeSet<TaskId>>>,
    /// Whether an instance serves on an agent that is attached.
    serves_in_contact: OnceLock<bool>,
}

/// All state kept under the id of an app, even after its deletion.
#[derive(Debug, Clone)]
pub struct Service {
    /// The id of the app.
    pub id: PathId,
    /// The id of the running deployment that changes the app, and locks it against other deployments.
    pub deployment: Option<String>,
    /// Its part of that deployment.
    pub(crate) change: Option<AppChange>,
    pub(crate) rollout: Arc<Rollout>,
    /// The instance that failed last.
    pub last_failure: Option<Arc<Instance>>,
    /// The newest ended instance that a restored backup lacked.
    pub(crate) last_adopted: Option<Arc<Instance>>,
    pub(crate) failures: Failures,
    /// Those of the fallback, unless `failures` still has them.
    pub(crate) fallback_failures: Failures,
    pub(crate) open_faults: OpenFaults,
    /// The last failures among the tasks that the state had since this master started.
    pub(crate) seen_failures: Vec<Arc<FailureRecord>>,
    pub(crate) failure_history: Option<Arc<FailureHistory>>,
    /// The versions that are kept, including deletions.
    pub(crate) history: OrdMap<Version, Revision>,
    /// The autoscaler's stored choice of the number of instances.
    pub(crate) scaled_count: Option<Arc<ScaledCount>>,
    /// With `everyAgent`, the agents that should have an instance.
    pub(crate) target_agents: OrdSet<AgentId>,
    /// The definition in effect, if `scaled_count` or `target_agents` overrides the number of instances that the user
    /// gave. It is a copy of the newest version with that number.
    pub(crate) scaled: Option<Arc<Definition>>,
    /// All its instances, including ended ones whose last update is not acknowledged. The method of the same name
    /// returns only those that have not ended and were not given up.
    pub(crate) instances: InstanceMap,
    /// Its volumes by role and instance. The role is in the key so that a reservation for another role cannot replace
    /// an entry by copying its labels.
    pub(crate) volumes: OrdMap<(String, String), Arc<VolumeSet>>,
    /// The order in which those volumes were last used, as far as completed tasks show it.
    pub(crate) use_order: VolumeUse,
    /// The stored list of the volumes that its instances return to, and of those that were lost.
    pub(crate) ledger: Arc<VolumeLedger>,
    /// After the cluster was restored from a backup: how the app in the backup compares with what the agents run.
    pub(crate) review: Option<Arc<RestoreReview>>,
    pub(crate) cache: ServiceCache,
}

impl Service {
    pub(crate) fn new(id: PathId) -> Self {
        Self {
            id,
            deployment: None,
            change: None,
            rollout: Arc::default(),
            last_failure: None,
            last_adopted: None,
            failures: Failures::default(),
            fallback_failures: Failures::default(),
            open_faults: OpenFaults::default(),
            seen_failures: Vec::new(),
            failure_history: None,
            history: OrdMap::new(),
            scaled_count: None,
            target_agents: OrdSet::new(),
            scaled: None,
            instances: InstanceMap::default(),
            volumes: OrdMap::new(),
            use_order: VolumeUse::default(),
            ledger: Arc::default(),
            review: None,
            cache: ServiceCache::default(),
        }
    }

    /// The newest version, with the count of the autoscaler or of its agents as its `instances`; `None` if the app is deleted.
    #[must_use]
    pub fn definition(&self) -> Option<&Arc<Definition>> {
        self.scaled
            .as_ref()
            .or_else(|| self.history.get_max()?.1.definition())
    }

    /// Updates `scaled` and `rollout`. Call it after each change of the history, the scaled count or the target agents.
    pub(crate) fn refresh_scaled_definition(&mut self) {
        self.scaled = self.scaled_definition();
        self.refresh_rollout();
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

    /// The instances that still count for the app. Unlike the field `instances`, this leaves out those that have ended,
    /// and those that were given up because their agent is unreachable.
    pub fn instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        let waits_for_unreachable = self
            .definition()
            .is_some_and(|it| it.app.waits_for_unreachable());
        self.instances.values().filter(move |instance| {
            if waits_for_unreachable {
                // This app must never have two instances running, and has no timeout for unreachable agents. So its
                // instance counts until it is known to have ended.
                return !instance.task.is_terminal();
            }
            // A reachable instance counts until it has ended. An unreachable one counts only while it is active
            // (neither ended nor being killed), and until it is expunged for being unreachable too long.
            let is_expected_back = || instance.is_active() && !instance.is_expunged;
            instance.is_live_and_reachable() || is_expected_back()
        })
    }

    /// All instances that the state has, also ended ones and those that were given up.
    pub fn all_instances(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.instances.values()
    }

    /// The failures of its newest configuration, if it had any.
    #[must_use]
    pub fn failures(&self) -> Option<&Failures> {
        (self.definition()?.config == self.failures.config).then_some(&self.failures)
    }

    /// Returns the version at which the app was deleted, if it is deleted.
    pub(crate) fn deletion_version(&self) -> Option<Version> {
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

    pub(crate) fn volumes_of(&self, task: &TaskId) -> Option<&Arc<VolumeSet>> {
        if self.volumes.is_empty() {
            return None;
        }
        let role = self.definition()?.app.role.clone();
        self.volumes
            .get(&(role, instance_id_of_task(task).to_owned()))
    }

    /// Whether an instance has volumes in any role, or is listed as having lost them.
    pub(crate) fn knows_volume(&self, instance: &str) -> bool {
        self.volumes.values().any(|it| it.instance == instance)
            || self.ledger.lost.iter().any(|it| it.instance == instance)
    }

    /// The volumes that no task uses.
    pub(crate) fn idle_volumes(&self) -> impl Iterator<Item = &Arc<VolumeSet>> {
        let users = self.instances.values().filter(|it| !it.task.is_terminal());
        // An app without volumes is spared the walk over its instances.
        let used: BTreeSet<&str> = if self.volumes.is_empty() {
            BTreeSet::new()
        } else {
            users.map(|it| instance_id_of_task(it.id())).collect()
        };
        self.volumes
            .values()
            .filter(move |it| !used.contains(it.instance.as_str()))
    }
}
