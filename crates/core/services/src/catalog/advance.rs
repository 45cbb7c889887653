//! Incremental update of the [`Catalog`] from the differences between two states.
//!
//! Changed documents (the stored apps, groups and deployments) are applied first, then agents, then tasks, and last the
//! timers of instances. A `Service` is all that is known of one app id.

use std::sync::Arc;

use regency_state::model::Agent;
use regency_state::{Difference, State};
use regency_workload::document::SERVICES_PREFIX;

use super::{Catalog, EditToken};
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
}

impl Catalog {
    /// Makes this the catalog of a later state. It costs nothing in a cluster without services.
    pub fn advance(&mut self, state: &State) {
        self.newest_state = state.clone();
        self.feature_level = state.feature_level();
        self.term = state.term().map_or(0, |it| it.term.0);
        // A cluster has ancestors if it was restored from a backup. Its agents may run apps that the backup lacks.
        let may_have_orphans = state.ancestors().next().is_some();
        let has_nothing_to_index = !self.is_used()
            && !may_have_orphans
            && state.documents(SERVICES_PREFIX).next().is_none();
        if has_nothing_to_index {
            // Unlike `newest_state`, `self.state` stays behind, so the first app's difference includes all agents.
            return;
        }
        let before = std::mem::replace(&mut self.state, state.clone());
        self.apply_changed_documents(&before, state);
        state
            .agents_since(&before)
            .for_each(|it| self.agent_changed(it));
        self.record_completed(&before, state);
        state
            .tasks_since(&before)
            .for_each(|it| self.task_changed(it));
        self.end_warm_ups();
        self.expunge_due_instances(state.now());
    }

    fn apply_changed_documents(&mut self, earlier_state: &State, state: &State) {
        for Difference { before, after } in state.documents_since(earlier_state) {
            if let Some(document) = after
                .or(before)
                .filter(|it| it.key.starts_with(SERVICES_PREFIX))
            {
                self.store_usage.replace(before, after);
                self.document_changed(&document.key, after.map(|it| &**it));
            }
        }
    }

    /// Changes a service, which exists as long as anything is known of it.
    pub(super) fn edit_service(&mut self, id: &PathId, change: impl FnOnce(&mut Service)) {
        let entry = self.services.entry(id.clone());
        let service = Arc::make_mut(entry.or_insert_with(|| Arc::new(Service::new(id.clone()))));
        service.cache = ServiceCache::default();
        change(service);
        // The last failure is forgotten if the app has no definition, or was created again since.
        let created = service.definition().map(|it| it.created);
        if let Some(failed) = &service.last_failure
            && created.is_none_or(|created| failed.version() < created)
        {
            service.last_failure = None;
        }
        if is_nothing_known_of(service) {
            self.services.remove(id);
            self.edits.remove(id);
        } else {
            // Each token is unique, so comparing the tokens of two catalogs finds the changed services.
            self.edits.insert(id.clone(), EditToken::default());
        }
    }

    fn agent_changed(&mut self, change: Difference<'_, Agent>) {
        self.hosts.update(change);
        self.update_target_agent(change);
        let Difference { before, after } = change;
        // Each instance records whether its agent is being drained.
        if let (Some(old), Some(new)) = (before, after)
            && old.evacuation != new.evacuation
        {
            for key in &new.tasks {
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
