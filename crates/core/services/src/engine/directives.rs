//! Orders of running deployments to the engine, beyond the definitions of their apps: which apps wait for others,
//! which tasks are killed, and which persistent volumes are *wiped* (destroyed on a user's order).
//!
//! A *deployment* carries out one request to change apps, in the order of their dependencies.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::TaskId;

use crate::deployment::DependencyWait;
use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{Catalog, PathId, Service};

/// The instructions of all running deployments.
#[derive(Debug, Default)]
pub(super) struct DeploymentDirectives<'a> {
    /// Apps whose turn has not come, each with its change in the deployment, and an app that it waits for.
    pub(super) waiting: BTreeMap<&'a PathId, DependencyWait<'a>>,
    /// The tasks that deployments kill, by app.
    pub(super) kills: BTreeMap<&'a PathId, BTreeSet<&'a TaskId>>,
    /// The instances whose volumes a user has ordered to be destroyed.
    pub(super) wiped: WipedInstances<'a>,
    /// Whether all deployments wait, because the cluster was restored and has not heard from its agents.
    pub(super) awaits_agents: bool,
}

impl<'a> DeploymentDirectives<'a> {
    pub(super) fn from_catalog(catalog: &'a Catalog) -> Self {
        let mut directives = Self {
            wiped: catalog.wiped_instances(),
            awaits_agents: regency_workload::restore::awaits_agents(&catalog.state),
            ..Self::default()
        };
        for deployment in catalog.running() {
            directives.waiting.extend(deployment.waiting_apps(catalog));
            for (app, tasks) in &deployment.kills {
                directives.kills.entry(app).or_default().extend(tasks);
            }
        }
        directives
    }

    /// The apps of which deployments kill instances.
    pub(super) fn apps_with_kills(&self) -> impl Iterator<Item = &'a PathId> {
        self.kills.keys().copied()
    }

    /// Whether a deployment kills instances of this app.
    pub(super) fn kills_in(&self, app: &PathId) -> bool {
        self.kills.contains_key(app)
    }

    /// Whether an instance's volumes may be destroyed now. They must be *obsolete*: wiped, deleted with their app,
    /// or only a leftover reservation.
    pub(super) fn may_destroy(&self, service: &Service, set: &VolumeSet) -> bool {
        if self.awaits_agents || service.ownership(set, &self.wiped) != Ownership::Obsolete {
            return false;
        }
        // An app is left as it is while the agents' reports contradict a restored backup.
        let is_held_after_restore = service.contradiction().is_some();
        let deletion_waits = service.deleted().is_some() && self.waiting.contains_key(&service.id);
        let is_deferred = is_held_after_restore || deletion_waits;
        // Wiped volumes are destroyed even in those two cases.
        !is_deferred || self.wiped.contains(set.instance.as_str())
    }
}
