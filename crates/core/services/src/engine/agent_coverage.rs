//! The comparison of an `everyAgent` app's instances with the agents that should run them.
//!
//! Such an app should have exactly one instance on each of its *target agents*. When the service engine reconciles the
//! app, it uses this comparison to decide where to launch instances and which instances to stop.
//!
//! The comparison covers the *active* instances, which have not ended and are not being killed. An instance is
//! *outdated* if its configuration differs from the one that is being rolled out.
//!
//! An instance *serves* if it passes its checks and its warm-up is over. It *may serve* if it passes its checks, even
//! during the warm-up, or if it runs but has no status yet, as after a restore from a backup.
//!
//! An upgrade may leave only a limited number of agents without a serving instance. So it is careful with an instance
//! whose condition is uncertain: it neither relies on that instance (see `is_known_to_serve`), nor kills it as broken
//! (see `is_known_to_be_down`).

use std::collections::BTreeMap;

use imbl::OrdSet;
use regency_types::AgentId;
use regency_workload::every_agent::has_ordinary_tasks;

use super::reconcile::Reconciler;
use super::unreachable::agent_just_returned;
use crate::{Definition, Instance, shape};

/// The instances of an app, compared with its target agents.
#[derive(Default)]
pub(super) struct AgentCoverage<'a> {
    /// The target agents without an active instance.
    pub(super) lacking: OrdSet<AgentId>,
    /// Whether an agent in `lacking` has room for an instance now, or will have once this app's previous instance
    /// there has ended. No task of another app, job or framework has to end for that.
    pub(super) can_launch: bool,
    /// The number of target agents on which no instance is known to serve, although one should soon.
    pub(super) n_unavailable: usize,
    /// The candidates for the next step of an upgrade. These are only those outdated instances that may still serve,
    /// and whose successors would fit in their place.
    pub(super) outdated: Vec<&'a Instance>,
    /// The instances that are not wanted: their agent has a better instance or does not match the constraints of the
    /// app, or they would block a drain.
    pub(super) surplus: Vec<&'a Instance>,
    /// The outdated instances that do not serve.
    pub(super) broken: Vec<&'a Instance>,
    /// The instances on draining agents that have no other work left.
    pub(super) drained: Vec<&'a Instance>,
}

impl<'a> Reconciler<'_, 'a> {
    /// Compares the active instances with the target agents. It first chooses the instance to keep on each agent. Then
    /// it records for each target agent whether an instance is missing there, or has to be replaced.
    pub(super) fn coverage(
        &self,
        definition: &Definition,
        targets: &OrdSet<AgentId>,
        active: &[&'a Instance],
    ) -> AgentCoverage<'a> {
        let catalog = self.inputs.catalog;
        // The shape is what a new instance needs from an agent, such as resources and ports.
        let shape = shape::ignoring_other_instances(catalog, definition, self.inputs.default_roles);
        // This closure checks whether a new instance would exceed the quota limit of its pool.
        let exceeds_pool_limit = catalog.exceeds_pool_limit_test(&shape);
        let fits_additional_instance = |agent: &AgentId| {
            let replaced_instance = None;
            !exceeds_pool_limit(replaced_instance)
                && catalog
                    .fit_on_agent(&shape, agent, replaced_instance)
                    .is_ok()
        };
        // Unlike `active`, this includes the instances that are being killed.
        let live_by_agent = self.service.instances_by_agent();
        let mut coverage = AgentCoverage::default();
        let kept = self.one_on_each_agent(definition, targets, active, &mut coverage);
        // An upgrade stops old instances only while `n_unavailable` is low. An agent that has no room for an instance
        // normally does not count, since it could block the upgrade forever.
        //
        // The exception is a new version that keeps crashing. After each crash, other work may take the freed
        // resources, which leaves one more agent without room. Those agents must count. Otherwise the upgrade would go
        // on until it had stopped every old instance.
        //
        // The new version counts as crashing if the app has failures and no instance with the new configuration serves.
        let is_new_version_crashing =
            self.service.failures().is_some() && !self.service.is_served_by(definition);
        for agent in targets {
            let Some(instance) = kept.get(agent).copied() else {
                // An instance that is still ending here will leave its resources to the next.
                let has_ending_instance = live_by_agent.contains_key(agent);
                let has_room = has_ending_instance || fits_additional_instance(agent);
                coverage.lacking.insert(agent.clone());
                coverage.can_launch |= has_room;
                coverage.n_unavailable += usize::from(has_room || is_new_version_crashing);
                continue;
            };
            coverage.n_unavailable += usize::from(!self.is_known_to_serve(instance));
            let is_outdated = !instance.runs_config_of(definition);
            // The agent must be connected, and must have no second instance of the app, such as one that is still
            // ending. The quota is left to the planner, which checks it before it allows the old instance to stop.
            let can_replace_in_place = || {
                (self.inputs.is_attached)(agent)
                    && live_by_agent[agent].len() == 1
                    && catalog.fit_on_agent(&shape, agent, Some(instance)).is_ok()
            };
            // An outdated instance that may serve, and cannot be replaced in place now, keeps running.
            if is_outdated && self.is_known_to_be_down(instance) {
                coverage.broken.push(instance);
            } else if is_outdated && can_replace_in_place() {
                coverage.outdated.push(instance);
            }
        }
        coverage
    }

    /// The instance that stays on each agent. The others are added to `coverage` as drained or surplus.
    fn one_on_each_agent(
        &self,
        definition: &Definition,
        targets: &OrdSet<AgentId>,
        active: &[&'a Instance],
        coverage: &mut AgentCoverage<'a>,
    ) -> BTreeMap<&'a AgentId, &'a Instance> {
        let catalog = self.inputs.catalog;
        let mut best_first: Vec<&Instance> = active
            .iter()
            .copied()
            .filter(|it| it.is_live_and_reachable())
            .collect();
        // Instances that may be serving come first, then those that are up to date, then the oldest.
        best_first.sort_by_key(|instance| {
            let is_outdated = !instance.runs_config_of(definition);
            (!instance.may_serve(), is_outdated, instance.task.generation)
        });
        let mut kept = BTreeMap::new();
        for instance in best_first {
            let id = &instance.task.agent;
            let is_agent_emptied = || {
                catalog
                    .state
                    .agent(id)
                    .is_some_and(|agent| !has_ordinary_tasks(agent))
            };
            // A drain stops `everyAgent` instances after all other tasks, and recognizes them by a suffix of their task
            // id. An instance from before the app had `everyAgent` lacks that suffix, so it would wait for itself.
            let is_unmarked = !regency_workload::every_agent::is_instance(&instance.task.key);
            let blocks_drain = instance.is_on_draining_agent && is_unmarked;
            // An agent that takes no new instances, such as a draining one, is not a target. It still keeps the
            // instance that it has, as long as it matches the app's constraints.
            let agent_matches = || {
                targets.contains(id)
                    || catalog
                        .hosts
                        .get(id)
                        .is_some_and(|host| definition.matches(host))
            };
            if instance.is_on_draining_agent && is_agent_emptied() {
                coverage.drained.push(instance);
            } else if blocks_drain || kept.contains_key(id) || !agent_matches() {
                coverage.surplus.push(instance);
            } else {
                kept.insert(id, instance);
            }
        }
        kept
    }

    /// Whether an instance serves. Its status may be stale if its agent is disconnected, or has only just returned.
    fn is_known_to_serve(&self, instance: &Instance) -> bool {
        instance.is_serving()
            && (self.has_trusted_status)(instance)
            && !agent_just_returned(self.inputs, instance)
    }

    /// Whether an instance does not serve. If its agent has just returned from a partition, that is not known yet.
    pub(super) fn is_known_to_be_down(&self, instance: &Instance) -> bool {
        !instance.may_serve() && !agent_just_returned(self.inputs, instance)
    }
}
