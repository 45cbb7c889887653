//! Orders of running deployments to the engine, beyond the definitions of their apps:
//! which tasks are killed, and which persistent volumes are *wiped* (destroyed on a user's order).
//!
//! A *deployment* carries out one request to change apps, in the order of their dependencies.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::TaskId;

use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{Catalog, PathId, Service};

/// The instructions of all running deployments.
#[derive(Debug, Default)]
pub(super) struct DeploymentDirectives<'a> {
    /// The tasks that deployments kill, by app.
    pub(super) kills: BTreeMap<&'a PathId, BTreeSet<&'a TaskId>>,
    /// The instances whose volumes a user has ordered to be destroyed.
    pub(super) wiped_instances: WipedInstances<'a>,
    /// Whether all deployments wait, because the cluster was restored and its agents have not reported their tasks yet.
    pub(super) awaits_agents_after_restore: bool,
}

impl<'a> DeploymentDirectives<'a> {
    pub(super) fn from_catalog(catalog: &'a Catalog) -> Self {
        let mut directives = Self {
            wiped_instances: catalog.wiped_instances(),
            awaits_agents_after_restore: regency_workload::restore::awaits_agents(&catalog.state),
            ..Self::default()
        };
        for deployment in catalog.running_deployments() {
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
    pub(super) fn has_kills_in(&self, app: &PathId) -> bool {
        self.kills.contains_key(app)
    }

    /// Whether an instance's volumes may be destroyed now.
    pub(super) fn may_destroy(
        &self,
        catalog: &Catalog,
        service: &Service,
        set: &VolumeSet,
    ) -> bool {
        if self.awaits_agents_after_restore
            || service.ownership(set, &self.wiped_instances) != Ownership::ToBeDestroyed
        {
            return false;
        }
        if self.wiped_instances.contains(set.instance.as_str()) {
            return true;
        }
        // Without a user's order, the data stays while the app's definition may be from an outdated backup, and while the
        // app's deletion waits for its turn.
        let is_backup_outdated = service.backup_contradiction().is_some();
        let deletion_waits = service.deletion_version().is_some() && service.awaits_turn(catalog);
        !is_backup_outdated && !deletion_waits
    }
}
