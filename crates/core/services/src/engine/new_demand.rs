//! The construction of a `Demand`, which is an app's request to launch instances, and the check whether the app may
//! launch them.
//!
//! The service engine builds a demand when it finds that an app lacks instances. The demand may carry a *hold*, which
//! is a reason why the launches have to wait. It also lists the existing volumes that the new instances can reuse. A
//! *volume set* consists of all persistent volumes of one instance.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_types::Generation;
use regency_workload::Denial;

use super::reconcile::Reconciler;
use super::{Demand, LaunchHold};
use crate::instance::instance_id_of_task;
use crate::rollout::InstanceScope;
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
        // New instances can use only the volume sets that the app still owns. That excludes the sets of wiped
        // instances, whose volumes a user has ordered to be destroyed.
        let is_owned_by_app = |set: &&Arc<VolumeSet>| {
            service.ownership(set, &self.directives.wiped_instances) == Ownership::Owned
        };
        let hold = hold.or_else(|| {
            let app = (count > 0).then_some(&definition.app)?;
            self.inputs
                .catalog
                .external_volume_obstacle(app)
                .map(LaunchHold::Refused)
        });
        let n_owned_sets = service.volumes.values().filter(is_owned_by_app).count();
        Demand {
            definition: Arc::clone(definition),
            count,
            since: self.inputs.wall,
            hold,
            is_fallback: false,
            inherits_resources_of: InstanceScope::All,
            only_on_agents: None,
            default_roles: self.inputs.default_roles,
            idle_volumes: resumable_volumes(service, definition, is_owned_by_app),
            n_new_volumes: (definition.app.instances as usize).saturating_sub(n_owned_sets),
            returning_volumes: Vec::new(),
            n_lacking: count,
            vacancies: Vec::new(),
            predecessor: None,
            failed_on: Default::default(),
            awaits_document_writes: false,
            shape_digest: 0,
            // The number of the cluster's latest launch. Later launches of these instances reduce the demand.
            generation_when_counted: Generation(self.inputs.catalog.state.counters().generation),
        }
    }

    /// The hold of a definition that is invalid, unsupported or not authorized.
    pub(super) fn launch_refusal(&self, definition: &Definition) -> Option<LaunchHold> {
        if let Err(error) = definition.constraints() {
            return Some(LaunchHold::Refused(error.to_string()));
        }
        if let Some(reason) = definition.app.unsupported_reason() {
            return Some(LaunchHold::Refused(reason.to_owned()));
        }
        let denial = self.authorize_launch(definition).err()?;
        Some(LaunchHold::Refused(denial.to_string()))
    }

    /// Checks that the author of a definition may run it. So must the author of the newest version, who decides how
    /// many instances of an older one are launched, and for how long.
    fn authorize_launch(&self, definition: &Definition) -> Result<(), Denial> {
        (self.inputs.authorize)(definition)?;
        match self.service.definition() {
            Some(newest) if newest.author != definition.author => {
                (self.inputs.authorize)(&Definition {
                    author: newest.author.clone(),
                    ..definition.clone()
                })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the idle volume sets on which new instances start. For example, if an app of 3 instances has 1 set in use
/// and 4 idle sets, these are the first 2 idle sets in the order of `resumption_rank`. A set is in use until the end of
/// its task is acknowledged.
fn resumable_volumes(
    service: &Service,
    definition: &Definition,
    is_owned_by_app: impl Fn(&&Arc<VolumeSet>) -> bool,
) -> Vec<Arc<VolumeSet>> {
    let instance_ids: BTreeSet<&str> = service.instances.keys().map(instance_id_of_task).collect();
    let sets = service.volumes.values().filter(is_owned_by_app).cloned();
    let (used, mut idle): (Vec<_>, Vec<_>) =
        sets.partition(|it| instance_ids.contains(it.instance.as_str()));
    idle.sort_by_cached_key(|it| service.resumption_rank(it));
    let n_sets_needed = (definition.app.instances as usize).saturating_sub(used.len());
    idle.truncate(n_sets_needed);
    idle
}
