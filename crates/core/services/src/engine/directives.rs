//! The orders of running deployments beyond the newest definitions.

use std::collections::{BTreeMap, BTreeSet};

use regency_types::TaskId;

use crate::volume::{Ownership, VolumeSet, WipedInstances};
use crate::{Catalog, Change, PathId, Service};

/// The order of apps, kills, and volume wipes.
#[derive(Debug, Default)]
pub(super) struct DeploymentDirectives<'a> {
    /// Apps whose turn has not come, each with an app that it waits for.
    pub(super) waiting: BTreeMap<&'a PathId, (&'a Change, &'a PathId)>,
    pub(super) kills: BTreeMap<&'a PathId, BTreeSet<&'a TaskId>>,
    pub(super) wiped: WipedInstances<'a>,
    /// Whether all of them wait, because the cluster was restored and has not heard from its agents.
    pub(super) awaits_agents: bool,
}

impl<'a> DeploymentDirectives<'a> {
    pub(super) fn from_catalog(catalog: &'a Catalog) -> Self {
        let mut orders = Self {
            wiped: catalog.wiped_instances(),
            awaits_agents: regency_workload::restore::awaits_agents(&catalog.state),
            ..Self::default()
        };
        for deployment in catalog.running() {
            orders.waiting.extend(deployment.waiting_apps(catalog));
            for (app, tasks) in &deployment.kills {
                orders.kills.entry(app).or_default().extend(tasks);
            }
        }
        orders
    }

    /// The apps of which deployments kill instances.
    pub(super) fn apps_with_kills(&self) -> impl Iterator<Item = &'a PathId> {
        self.kills.keys().copied()
    }

    pub(super) fn kills_in(&self, app: &PathId) -> bool {
        self.kills.contains_key(app)
    }

    /// Whether an order names a volume, and its time has come.
    pub(super) fn may_destroy(&self, service: &Service, set: &VolumeSet) -> bool {
        let is_deferred = service.contradiction().is_some()
            || (service.deleted().is_some() && self.waiting.contains_key(&service.id));
        !self.awaits_agents
            && service.ownership(set, &self.wiped) == Ownership::Obsolete
            && (!is_deferred || self.wiped.contains(set.instance.as_str()))
    }
}
