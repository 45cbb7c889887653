//! The construction of a `Demand`, an app's request to launch instances, with the persistent volumes that they may use.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_types::Generation;

use super::demand::InstanceScope;
use super::reconcile::Reconciler;
use super::{Demand, LaunchHold};
use crate::instance::instance_id_of_task;
use crate::volume::{Ownership, VolumeSet};
use crate::{Definition, Service};

impl Reconciler<'_, '_> {
    /// A demand for `count` instances; `None` if that is 0.
    pub(super) fn demand_if_any(
        &self,
        definition: &Arc<Definition>,
        count: usize,
        hold: Option<LaunchHold>,
    ) -> Option<Demand> {
        (count > 0).then(|| self.new_demand(definition, count, hold))
    }

    /// A demand for `count` instances. Later steps of the engine fill in the fields that are left empty here.
    pub(super) fn new_demand(
        &self,
        definition: &Arc<Definition>,
        count: usize,
        hold: Option<LaunchHold>,
    ) -> Demand {
        let service = self.service;
        let usable = |set: &&Arc<VolumeSet>| {
            service.ownership(set, &self.directives.wiped_instances) == Ownership::Owned
        };
        let n_volumes = service.volumes.values().filter(usable).count();
        Demand {
            definition: Arc::clone(definition),
            count,
            since: self.inputs.wall,
            hold,
            is_fallback: false,
            inherits_resources_of: InstanceScope::All,
            only_on_agents: None,
            default_roles: self.inputs.default_roles,
            idle_volumes: resumable_volumes(service, definition, usable),
            n_new_volumes: (definition.app.instances as usize).saturating_sub(n_volumes),
            returning_volumes: Vec::new(),
            n_lacking: count,
            vacancies: Vec::new(),
            predecessor: None,
            failed_on: None,
            awaits_document_writes: false,
            shape_digest: 0,
            // The number of the cluster's latest launch. Later launches of these instances reduce the demand.
            generation_when_counted: Generation(self.inputs.catalog.state.counters().generation),
        }
    }

    /// The reason why no instance of a definition may be launched, if any.
    pub(super) fn launch_refusal(&self, definition: &Definition) -> Option<LaunchHold> {
        if let Err(error) = definition.constraints() {
            return Some(LaunchHold::Refused(error.to_string()));
        }
        if let Some(reason) = definition.app.unsupported_reason() {
            return Some(LaunchHold::Refused(reason.to_owned()));
        }
        if let Err(denial) = (self.inputs.authorize)(definition) {
            return Some(LaunchHold::Refused(denial.to_string()));
        }
        definition
            .awaits_dependencies_or_before_deploy()
            .then_some(LaunchHold::BeforeDeploy)
    }
}

/// The idle volumes on which new instances start. An app of 3 instances with 1 volume in use and 4 idle ones gets the
/// first 2 by `resumption_rank`. A volume is in use until the end of its task is acknowledged.
fn resumable_volumes(
    service: &Service,
    definition: &Definition,
    usable: impl Fn(&&Arc<VolumeSet>) -> bool,
) -> Vec<Arc<VolumeSet>> {
    let instance_ids: BTreeSet<&str> = service.instances.keys().map(instance_id_of_task).collect();
    let sets = service.volumes.values().filter(usable).cloned();
    let (used, mut idle): (Vec<_>, Vec<_>) =
        sets.partition(|it| instance_ids.contains(it.instance.as_str()));
    idle.sort_by_cached_key(|it| service.resumption_rank(it));
    let n_lacking = (definition.app.instances as usize).saturating_sub(used.len());
    idle.truncate(n_lacking);
    idle
}
