//! The update of the catalog's instances from the tasks in the replicated state.
//!
//! An *instance* is a task of an app. The catalog stores each instance twice: by its task id, and in the `Service` of
//! its app. When an instance ends, the `Service` also records its failure and the last use of its volumes.
//!
//! The catalog keeps three indexes of the times at which instances change:
//!
//! * `warm_up_ends`: a new instance has run for its minimum uptime.
//! * `kill_signal_times`: the shutdown delay of an instance ends, and it gets the signal to stop.
//! * `expunge_times`: an instance has been unreachable for `expungeAfterSeconds`, and is *expunged* (no longer listed).

use std::sync::Arc;

use regency_state::model::Task;
use regency_state::{Difference, State};
use regency_types::{AgentId, TaskId};
use regency_workload::framework;

use super::Catalog;
use crate::instance::Contact;
use crate::outcomes::EndCause;
use crate::{Instance, PathId, Service};

impl Catalog {
    /// Updates the instance and the indexes for a task that was added, changed or removed. Tasks of other frameworks
    /// are ignored.
    pub(super) fn task_changed(&mut self, Difference { before, after }: Difference<'_, Task>) {
        let key = after.or(before).map(|task| &task.key);
        let Some(key) = key.filter(|key| framework::SERVICES.has_id(key.framework.as_str())) else {
            return;
        };
        let has_unacknowledged_update = after.is_some_and(|task| task.unacked.is_some());
        if has_unacknowledged_update {
            self.unacknowledged.insert(key.clone());
        } else {
            self.unacknowledged.remove(key);
        }
        let id = &key.task;
        if let Some(due) = before.and_then(|task| task.signal_at()) {
            self.kill_signal_times.remove(&(due, id.clone()));
        }
        if let Some(due) = after.and_then(|task| task.signal_at()) {
            self.kill_signal_times.insert((due, id.clone()));
        }
        // `put_instance` adds the new end of the warm-up, if there is one. An old expunge time can stay in its index:
        // when it is due, the instance is only refreshed.
        if let Some(end) = self.instances.get(id).and_then(|it| it.warm_up_end()) {
            self.warm_up_ends.remove(&(end, id.clone()));
        }
        if let Some(instance) = after.and_then(|task| self.instance_from_task(task)) {
            self.put_instance(instance);
        } else if let Some(instance) = self.instances.remove(id) {
            if !instance.labels.external_volumes.is_empty() {
                self.instances_with_external_volumes.remove(id);
            }
            self.edit_service(instance.app(), |service| drop(service.instances.remove(id)));
        }
    }

    /// Stores an instance in the catalog and in its service, and schedules its changes that come with time.
    pub(super) fn put_instance(&mut self, instance: Arc<Instance>) {
        let id = instance.id().clone();
        // New app versions must be later than all launched versions, including those that a restored backup lacks.
        self.newest_launched = self.newest_launched.max(instance.version());
        if let Some(due) = self.expunge_time(&instance)
            && !instance.is_expunged
        {
            self.expunge_times.insert((due, id.clone()));
        }
        if let Some(end) = instance.warm_up_end() {
            self.warm_up_ends.insert((end, id.clone()));
        }
        if !instance.labels.external_volumes.is_empty() {
            self.instances_with_external_volumes.insert(id.clone());
        }
        self.edit_service(instance.app(), |service| {
            service.instances.insert(id.clone(), Arc::clone(&instance));
        });
        self.instances.insert(id, instance);
    }

    pub(crate) fn instance_from_task(&self, task: &Arc<Task>) -> Option<Arc<Instance>> {
        let instance = match self.instances.get(&task.key.task) {
            Some(known) => known.updated(task),
            None => self.new_instance(task)?,
        };
        let is_on_draining_agent = self
            .state
            .agent(&task.agent)
            .is_some_and(|it| it.evacuation.is_some());
        Some(Arc::new(Instance {
            is_on_draining_agent,
            contact: self.contact(&task.agent),
            is_expunged: self
                .expunge_time(&instance)
                .is_some_and(|due| due <= self.state.now()),
            ..instance
        }))
    }

    fn contact(&self, agent: &AgentId) -> Contact {
        let Some(agent) = self.state.agent(agent) else {
            return Contact::Attached;
        };
        let Some(since) = agent.out_of_contact_since() else {
            return Contact::Attached;
        };
        let mut at_address = self.state.agents_at(&agent.spec.address);
        match agent.awaits_inventory
            || at_address.any(|it| it.out_of_contact_since().is_none_or(|other| other > since))
        {
            true => Contact::Uncertain,
            false => Contact::Lost(since),
        }
    }

    /// Parses a task that the catalog does not have yet.
    ///
    /// After a restore, an agent may report a task whose version the backup lacks; the state *adopts* it. If the user has
    /// applied the same settings again since, the instance counts as one of that new version, and is not restarted.
    fn new_instance(&self, task: &Arc<Task>) -> Option<Instance> {
        let mut instance = Instance::new(task, self.host(&task.agent))?;
        if task.is_adopted()
            && let Some(service) = self.services.get(instance.app())
            && let Some(config) = service.reapplied_config(&instance)
        {
            Arc::make_mut(&mut instance.labels).config = config;
        }
        Some(instance)
    }

    /// Derives again what an instance takes from its agent, its app and the time.
    pub(super) fn refresh_instance(&mut self, id: &TaskId) {
        if let Some(instance) = self
            .instances
            .get(id)
            .and_then(|it| self.instance_from_task(&it.task))
        {
            self.put_instance(instance);
        }
    }

    /// Refreshes an app's unreachable and ended instances. A new definition may change when the former are expunged.
    pub(super) fn refresh_absent_instances(&mut self, id: &PathId) {
        // `instances` also has the unreachable and ended ones. Comparing the counts saves a walk over all of them.
        let has_unreachable_or_ended =
            |service: &&Arc<Service>| service.counts().live_and_reachable < service.instances.len();
        let Some(service) = self
            .services
            .get(id)
            .filter(has_unreachable_or_ended)
            .cloned()
        else {
            return;
        };
        for instance in service
            .instances
            .values()
            .filter(|it| !it.is_live_and_reachable())
        {
            self.refresh_instance(instance.id());
        }
    }

    /// Records the failures and volume use of the tasks that completed between two states.
    pub(super) fn record_completed(&mut self, before: &State, after: &State) {
        let completed = framework::SERVICES.completed_since(before, after);
        let ended = Vec::from_iter(completed.filter_map(|task| self.instance_from_task(task)));
        for ended in ended {
            self.edit_service(ended.app(), |service| record_end(service, &ended));
        }
    }
}

/// Records the last use of an ended instance's volumes, and its failure, if it failed.
fn record_end(service: &mut Service, ended: &Arc<Instance>) {
    // An app that was scaled down has more volumes than instances, and those used last have its current data. So
    // `use_order` records the order in which instances stopped using their volumes.
    if let Some(volume_set) = service.volumes_of(ended.id()).cloned() {
        // Volumes are stored by role and instance. `note_end` also forgets the instances whose volumes are gone.
        let still_has_volumes = |instance_id: &str| {
            let key = (volume_set.role.clone(), instance_id.to_owned());
            service.volumes.contains_key(&key)
        };
        service.use_order.note_end(ended, still_has_volumes);
    }
    let is_newer = service
        .last_adopted
        .as_ref()
        .is_none_or(|it| it.version() <= ended.version());
    let may_be_unpromoted = ended.labels.is_canary && service.definition().is_some();
    if ended.task.is_adopted() && !may_be_unpromoted && is_newer {
        service.last_adopted = Some(Arc::clone(ended));
    }
    // Users see the last failure whatever its cause, even if the instance was lost with its agent.
    if ended.has_failed() {
        service.last_failure = Some(Arc::clone(ended));
    }
    if ended.has_failed() || ended.has_crashed() || ended.end_cause() == EndCause::Lost {
        service.note_failure(ended);
    }
    service.close_faults_outlived_by(ended);
    service.count_end(ended);
}
