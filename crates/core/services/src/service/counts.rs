//! The numbers of an app's instances by condition, which are updated with each change of an instance.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use imbl::OrdMap;
use regency_types::{TaskId, TaskState};

use super::Service;
use crate::{Instance, Version};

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
    pub live_and_reachable: usize,
    /// Active on agents that are being drained.
    pub on_draining_agents: usize,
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
        let add_delta_if = |count: &mut usize, applies: bool| {
            *count = count.strict_add_signed(delta * isize::from(applies));
        };
        add_delta_if(&mut self.staged, is_staged);
        add_delta_if(&mut self.running, runs);
        add_delta_if(&mut self.healthy, runs && instance.healthy == Some(true));
        add_delta_if(&mut self.unhealthy, runs && instance.healthy == Some(false));
        add_delta_if(&mut self.serving, instance.is_serving());
        add_delta_if(
            &mut self.live_and_reachable,
            instance.is_live_and_reachable(),
        );
        add_delta_if(
            &mut self.on_draining_agents,
            instance.is_on_draining_agent && instance.is_active(),
        );
    }
}

/// The instances of an app, with counts that follow each change.
#[derive(Debug, Clone, Default)]
pub(crate) struct InstanceMap {
    by_task: OrdMap<TaskId, Arc<Instance>>,
    /// Its `up_to_date` stays 0. `Service::counts` looks that up in `serving_by_config`.
    pub(super) counts: Counts,
    pub(super) serving_by_config: BTreeMap<Version, usize>,
    /// The number of all instances of each configuration.
    pub(crate) by_config: BTreeMap<Version, usize>,
    /// The number of those that a restored backup lacks.
    pub(crate) n_adopted: usize,
}

impl InstanceMap {
    pub(crate) fn insert(&mut self, id: TaskId, instance: Arc<Instance>) -> Option<Arc<Instance>> {
        self.adjust(&instance, 1);
        let replaced = self.by_task.insert(id, instance)?;
        self.adjust(&replaced, -1);
        Some(replaced)
    }

    pub(crate) fn remove(&mut self, id: &TaskId) -> Option<Arc<Instance>> {
        let removed = self.by_task.remove(id)?;
        self.adjust(&removed, -1);
        Some(removed)
    }

    fn adjust(&mut self, instance: &Instance, delta: isize) {
        self.counts.adjust(instance, delta);
        self.n_adopted = self
            .n_adopted
            .strict_add_signed(delta * isize::from(instance.task.is_adopted()));
        let serving = instance.is_serving().then_some(&mut self.serving_by_config);
        for counts in serving.into_iter().chain([&mut self.by_config]) {
            let count = counts.entry(instance.labels.config).or_default();
            *count = count.strict_add_signed(delta);
            counts.retain(|_, count| *count > 0);
        }
    }
}

impl Deref for InstanceMap {
    type Target = OrdMap<TaskId, Arc<Instance>>;

    fn deref(&self) -> &Self::Target {
        &self.by_task
    }
}

impl Service {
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

    /// Whether an instance of this configuration serves.
    pub(crate) fn has_serving_instance_of(&self, config: Version) -> bool {
        self.instances.serving_by_config.contains_key(&config)
    }
}
