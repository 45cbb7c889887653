//! Incremental update of the [`Catalog`] from the differences between two states.
//!
//! The catalog is the decoded and indexed view of all apps. It has one `Service` for each app id, with all that is
//! known about that id. Changed documents (the stored apps, groups and deployments) are applied first, then agents,
//! then tasks, and last the timers of instances.
//!
//! The catalog keeps two states: `newest_state` is the last one that it was given, and `state` is the last one that it
//! indexed. They differ only in a cluster that has never used services, where indexing is skipped.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_state::model::Agent;
use regency_state::{Difference, State};
use regency_workload::document::SERVICES_PREFIX;

use super::{Catalog, EditToken};
use crate::document::FAILURES_PREFIX;
use crate::service::ServiceCache;
use crate::volume::VolumeSet;
use crate::{PathId, Service};

fn is_nothing_known_of(service: &Service) -> bool {
    service.history.is_empty()
        && service.scaled_count.is_none()
        && service.instances.is_empty()
        && service.volumes.is_empty()
        && service.ledger.is_empty()
        && service.review.is_none()
        && service.failure_history.is_none()
        && service.ended_guard().is_none()
}

impl Catalog {
    /// Makes this the catalog of a later state. It costs nothing in a cluster without services.
    pub fn advance(&mut self, state: &State) {
        self.newest_state = state.clone();
        self.term = state.term().map_or(0, |it| it.term.0);
        // A cluster has ancestors if it was restored from a backup. Its agents may run apps that the backup lacks.
        let may_have_orphans = state.ancestors().next().is_some();
        let has_nothing_to_index = !self.is_used()
            && !may_have_orphans
            && state.documents(SERVICES_PREFIX).next().is_none();
        if has_nothing_to_index {
            // `self.state` is not updated, so the first call that does index finds all agents in the difference.
            return;
        }
        self.awaited_apps = Arc::default();
        let before = std::mem::replace(&mut self.state, state.clone());
        self.apply_changed_documents(&before, state);
        state
            .agents_since(&before)
            .for_each(|it| self.agent_changed(it));
        // Record the failures and the use of volumes of the tasks that have completed since the earlier state.
        self.record_completed(&before, state);
        state
            .tasks_since(&before)
            .for_each(|it| self.task_changed(it));
        // Mark the instances that have now run long enough to serve, and stop listing those that have been unreachable
        // for too long.
        self.end_warm_ups();
        self.expunge_due_instances(state.now());
    }

    fn apply_changed_documents(&mut self, earlier_state: &State, state: &State) {
        for Difference { before, after } in state.documents_since(earlier_state) {
            if let Some(document) = after
                .or(before)
                .filter(|it| it.key.starts_with(SERVICES_PREFIX))
            {
                match document.key.starts_with(FAILURES_PREFIX) {
                    true => self.failure_store_usage.replace(before, after),
                    false => self.store_usage.replace(before, after),
                }
                self.document_changed(&document.key, after.map(|it| &**it));
            }
        }
    }

    /// Applies `change` to a service, which is created if necessary, and keeps the catalog consistent with the result.
    /// It clears the service's cached values, forgets a failure that no longer applies, and removes the service if
    /// nothing is known of it any more.
    pub(super) fn edit_service(&mut self, id: &PathId, change: impl FnOnce(&mut Service)) {
        let entry = self.services.entry(id.clone());
        let service = Arc::make_mut(entry.or_insert_with(|| Arc::new(Service::new(id.clone()))));
        service.cache = ServiceCache::default();
        let was_reported = service.may_have_reported_labels();
        let earlier = service.definition().cloned();
        change(service);
        service.update_open_faults(earlier.as_deref(), &self.state);
        if was_reported || service.may_have_reported_labels() {
            self.names_in_force = Arc::default();
        }
        // The change may have deleted the app, or created a new app with the same id. The last failure then belongs to
        // an app that no longer exists.
        let created = service.definition().map(|it| it.created);
        if let Some(failed) = &service.last_failure
            && created.is_none_or(|created| failed.version() < created)
        {
            service.last_failure = None;
        }
        if let Some(ended) = &service.last_adopted
            && service.definition().is_none()
            && service.review.is_none()
            && service.was_deleted_after_version_of(ended)
        {
            service.last_adopted = None;
        }
        if is_nothing_known_of(service) {
            self.services.remove(id);
            self.edits.remove(id);
        } else {
            // `default` allocates a new token, which equals only its own clones. `apps_changed_since` finds the changed
            // services by comparing the tokens of two catalogs.
            self.edits.insert(id.clone(), EditToken::default());
        }
    }

    fn agent_changed(&mut self, change: Difference<'_, Agent>) {
        self.hosts.update(change);
        // An app with `everyAgent` keeps a set of the agents that it should run on. This agent may join or leave it.
        self.update_target_agent(change);
        let Difference { before, after } = change;
        // Each instance records whether its agent is being drained, is in contact, or has lost its address to another.
        fn condition(agent: &Arc<Agent>) -> impl PartialEq {
            (
                agent.evacuation,
                agent.out_of_contact_since(),
                agent.awaits_inventory,
                &agent.spec.address,
            )
        }
        if before.map(condition) != after.map(condition) {
            let state = self.state.clone();
            let addresses: BTreeSet<_> = before
                .into_iter()
                .chain(after)
                .map(|it| &it.spec.address)
                .collect();
            let agents = addresses.into_iter().flat_map(|it| state.agents_at(it));
            for key in agents.flat_map(|it| &it.tasks) {
                self.refresh_instance(&key.task);
            }
        }
        self.update_volumes(change);
    }

    fn update_volumes(&mut self, Difference { before, after }: Difference<'_, Agent>) {
        // The persistent volumes of apps are among the checkpointed resources.
        if before.map(|it| &it.checkpointed) == after.map(|it| &it.checkpointed) {
            return;
        }
        for set in before
            .into_iter()
            .flat_map(|agent| VolumeSet::all_on(agent))
        {
            self.edit_service(&set.app, |service| {
                // If the agent has got a new id, the entry may already describe the volumes under that id.
                if service
                    .volumes
                    .get(&set.key())
                    .is_some_and(|it| it.agent == set.agent)
                {
                    service.volumes.remove(&set.key());
                }
            });
        }
        for set in after.into_iter().flat_map(|agent| VolumeSet::all_on(agent)) {
            self.edit_service(&set.app.clone(), |service| {
                service.volumes.insert(set.key(), Arc::new(set));
            });
        }
    }
}
