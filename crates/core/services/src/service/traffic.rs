//! The choice of the instances that get connections, by any name, port or list.
//!
//! An instance is *serving*, *doubtful* or *gone*. A doubtful one may well answer, but the masters do not know: its agent
//! is out of contact, or it has begun to fail its health check. It gets traffic only while the doubtful outnumber the
//! serving. So traffic leaves one machine that goes down, and goes on when the masters lose sight of most.
//!
//! The *warm-up* of an instance lasts until it has run for its minimum uptime.

use std::collections::BTreeSet;
use std::sync::Arc;

use regency_types::{ClusterTime, DurationMs, TaskId, TaskState};

use super::Service;
use crate::app::App;
use crate::instance::{Contact, instance_id_of_task};
use crate::revision::Revision;
use crate::{Definition, Instance, Version};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TrafficState {
    Serving,
    /// With the time of the last contact.
    Doubtful(ClusterTime),
    Gone,
}

impl Service {
    /// Whether an instance gets new connections.
    #[must_use]
    pub fn takes_traffic(&self, instance: &Instance) -> bool {
        match self.traffic_state(instance) {
            TrafficState::Serving => true,
            TrafficState::Doubtful(_) => self.doubtful_in_use().contains(instance.id()),
            TrafficState::Gone => false,
        }
    }

    /// Whether an instance gets connections although it is doubtful.
    #[must_use]
    pub fn is_doubtful_in_use(&self, instance: &Instance) -> bool {
        self.traffic_state(instance) != TrafficState::Serving && self.takes_traffic(instance)
    }

    /// The instances that get new connections, including unreachable ones.
    pub fn instances_in_traffic(&self) -> impl Iterator<Item = &Arc<Instance>> {
        self.instances.values().filter(|it| self.takes_traffic(it))
    }

    /// Whether instances of `config` get connections, and whether others do.
    pub(crate) fn traffic_by_config(&self, config: Version) -> [bool; 2] {
        [true, false].map(|is_own| {
            let mut instances = self.instances_in_traffic();
            instances.any(|it| (it.labels.config == config) == is_own)
        })
    }

    fn traffic_state(&self, instance: &Instance) -> TrafficState {
        let task = &instance.task;
        let is_unreachable = task.state == TaskState::Unreachable;
        let last_state = task.state_before_unreachable.filter(|_| is_unreachable);
        let runs = last_state.unwrap_or(task.state) == TaskState::Running && task.kill.is_none();
        let is_healthy = instance
            .healthy
            .unwrap_or(!instance.labels.has_health_check);
        if !runs || !instance.ready || !(is_healthy || instance.has_relapsed()) {
            return TrafficState::Gone;
        }
        if !is_unreachable && self.awaits_warm_up(instance) {
            return TrafficState::Gone;
        }
        match instance.contact {
            Contact::Attached if is_healthy => TrafficState::Serving,
            _ if self.was_deleted_after_version_of(instance) => TrafficState::Gone,
            Contact::Attached => TrafficState::Doubtful(ClusterTime(u64::MAX)),
            Contact::Lost(since) if !self.has_exclusive_successor(instance) => {
                TrafficState::Doubtful(since)
            }
            Contact::Lost(_) | Contact::Uncertain => TrafficState::Gone,
        }
    }

    /// The doubtful instances that get traffic. Those of machines that died long ago stay on record although they were
    /// replaced, so only as many count as the app lacks, the most recently heard of first.
    fn doubtful_in_use(&self) -> &BTreeSet<TaskId> {
        self.cache.doubtful_in_use.get_or_init(|| {
            let mut n_serving = 0;
            let mut doubtful = Vec::new();
            for instance in self.instances.values() {
                match self.traffic_state(instance) {
                    TrafficState::Serving => n_serving += 1,
                    TrafficState::Doubtful(since) => {
                        doubtful.push((since, instance.task.generation, instance.id()))
                    }
                    TrafficState::Gone => {}
                }
            }
            doubtful.sort_unstable();
            let n_lacking = self.n_meant_to_serve(n_serving).saturating_sub(n_serving);
            let counted = &doubtful[doubtful.len().saturating_sub(n_lacking)..];
            let in_use = counted.iter().filter(|_| counted.len() > n_serving);
            Arc::new(in_use.map(|(.., id)| (*id).clone()).collect())
        })
    }

    /// It has no limit where the definition does not tell: after a restore, or with no agent left for `everyAgent`.
    fn n_meant_to_serve(&self, n_serving: usize) -> usize {
        let is_known = |it: &&Arc<Definition>| {
            self.backup_contradiction().is_none() && !(it.app.every_agent && n_serving == 0)
        };
        self.definition()
            .filter(is_known)
            .map_or(usize::MAX, |newest| {
                let old = self.fallback().map_or(0, |it| it.app.instances);
                newest.app.instances.max(old) as usize
            })
    }

    /// Whether another instance was launched in place of one that must not answer beside it, since it has data or is single.
    fn has_exclusive_successor(&self, instance: &Instance) -> bool {
        let is_exclusive = |app: &&App| app.is_single_instance() || app.has_persistent_volumes();
        let Some(app) = self.definition().map(|it| &it.app).filter(is_exclusive) else {
            return false;
        };
        let known = || self.instances.values().chain(&self.last_failure);
        let is_later = |it: &Arc<Instance>| it.task.generation > instance.task.generation;
        let counted = known().filter(|it| is_later(it) || it.is_active());
        let ids: BTreeSet<_> = counted.map(|it| instance_id_of_task(it.id())).collect();
        ids.len() > app.instances as usize && known().any(is_later)
    }

    /// An instance without checks may not listen yet. So it gets no connections during its warm-up, as long as the instances
    /// that it replaces still serve. This applies only with a shutdown delay: otherwise those would be killed at the end of
    /// the warm-up, before a proxy has learned of the new instance.
    pub(crate) fn awaits_warm_up(&self, instance: &Instance) -> bool {
        !instance.is_warm
            && !instance.labels.has_checks()
            && self.shutdown_delay().is_some()
            && self.has_serving_predecessors(instance)
    }

    /// Whether instances that `instance` may replace still serve, during an upgrade or a move off draining agents. Those
    /// out of contact may not.
    fn has_serving_predecessors(&self, instance: &Instance) -> bool {
        let mut serving_configs = self.instances.serving_by_config.keys();
        let is_upgrading = serving_configs.any(|config| *config != instance.labels.config);
        let counts = self.instances.counts;
        let is_moving = counts.on_draining_agents > 0 && counts.serving > 0;
        let is_attached = |it: &Arc<Instance>| it.is_serving() && it.contact == Contact::Attached;
        let has_attached = || self.instances.values().any(is_attached);
        (is_upgrading || is_moving) && *self.cache.serves_in_contact.get_or_init(has_attached)
    }

    /// The time between taking an instance out of traffic and signalling it to stop. It also applies to a deleted
    /// app.
    pub(crate) fn shutdown_delay(&self) -> Option<DurationMs> {
        let last = self.history.values().rev().find_map(Revision::definition)?;
        let seconds = last
            .app
            .shutdown_delay_seconds
            .filter(|seconds| *seconds > 0)?;
        Some(DurationMs::from_secs(seconds.into()))
    }
}
