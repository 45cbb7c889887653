//! The comparison of an `everyAgent` app's instances with the agents that should run them.
//!
//! Such an app should have exactly one instance on each of its *target agents*. When the service engine reconciles the
//! app, it uses this comparison to decide where to launch instances and which instances to stop.
//!
//! The comparison covers the *active* instances, which have not ended and are not being killed. An instance is
//! *outdated* if its configuration differs from the one that is being rolled out.

use std::collections::BTreeMap;

use imbl::OrdSet;
use regency_planner::Shape;
use regency_types::AgentId;
use regency_workload::every_agent::has_ordinary_tasks;

use super::reconcile::Reconciler;
use crate::{Catalog, Definition, Instance, shape};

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
    /// The outdated instances that may still serve, and whose successors would fit in their place.
    pub(super) replaceable: Vec<&'a Instance>,
    /// The instances that are not wanted: their agent has a better instance or does not match the constraints of the
    /// app, or they would block a drain.
    pub(super) surplus: Vec<&'a Instance>,
    /// The outdated instances that do not serve.
    pub(super) broken: Vec<&'a Instance>,
    /// The instances on draining agents that have no other work left.
    pub(super) drained: Vec<&'a Instance>,
}

impl<'a> Reconciler<'_, 'a> {
    /// Compares the active instances with the target agents.
    pub(super) fn coverage(
        &self,
        definition: &Definition,
        targets: &OrdSet<AgentId>,
        active: &[&'a Instance],
    ) -> AgentCoverage<'a> {
        let catalog = self.inputs.catalog;
        // The shape is what a new instance needs from an agent, such as resources and ports.
        let shape = shape::ignoring_other_instances(catalog, definition, self.inputs.default_roles);
        // Unlike `active`, this includes the instances that are being killed.
        let live_by_agent = self.service.instances_by_agent();
        let exceeds_pool_limit = catalog.exceeds_pool_limit_test(&shape);
        let has_room = |agent: &AgentId| {
            // An instance that is still ending here will leave its resources to the next.
            live_by_agent.contains_key(agent)
                || (!exceeds_pool_limit(None) && catalog.fit_on_agent(&shape, agent, None).is_ok())
        };
        let is_new_version_crashing =
            self.service.failures().is_some() && !self.service.is_served_by(definition);

        let mut coverage = AgentCoverage::default();
        let kept = self.one_on_each_agent(definition, targets, active, &mut coverage);
        for agent in targets {
            let Some(instance) = kept.get(agent).copied() else {
                coverage.add_lacking_agent(agent, has_room(agent), is_new_version_crashing);
                continue;
            };
            if !self.is_known_to_serve(instance) {
                coverage.n_unavailable += 1;
            }
            if instance.runs_config_of(definition) {
                continue;
            }
            if self.is_known_to_be_down(instance) {
                coverage.broken.push(instance);
            } else if self.can_replace_in_place(instance, &shape, &live_by_agent) {
                coverage.replaceable.push(instance);
            }
        }
        coverage
    }

    /// The quota is left to the planner, which checks it before it allows the old instance to stop.
    fn can_replace_in_place(
        &self,
        old: &Instance,
        successor: &Shape<'_>,
        live_by_agent: &BTreeMap<&AgentId, Vec<&Instance>>,
    ) -> bool {
        let catalog = self.inputs.catalog;
        let agent = &old.task.agent;
        (self.inputs.is_attached)(agent)
            && live_by_agent[agent].len() == 1
            && catalog.fit_on_agent(successor, agent, Some(old)).is_ok()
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
            // An agent that takes no new instances, such as a draining one, is not a target. It still keeps the
            // instance that it has, as long as it matches the app's constraints.
            let agent_matches = || {
                targets.contains(id)
                    || catalog
                        .hosts
                        .get(id)
                        .is_some_and(|host| definition.matches(host))
            };
            if is_on_emptied_agent(catalog, instance) {
                coverage.drained.push(instance);
            } else if would_block_drain(instance) || kept.contains_key(id) || !agent_matches() {
                coverage.surplus.push(instance);
            } else {
                kept.insert(id, instance);
            }
        }
        kept
    }
}

impl AgentCoverage<'_> {
    /// An upgrade stops old instances only while `n_unavailable` is low. An agent without room normally does not count,
    /// since it could block the upgrade forever.
    ///
    /// It does count if the new version is crashing. After each crash, other work may take the freed resources, so the
    /// upgrade would otherwise go on until it had stopped every old instance.
    fn add_lacking_agent(
        &mut self,
        agent: &AgentId,
        has_room: bool,
        is_new_version_crashing: bool,
    ) {
        self.lacking.insert(agent.clone());
        self.can_launch |= has_room;
        if has_room || is_new_version_crashing {
            self.n_unavailable += 1;
        }
    }

    /// Whether the app serves on its target agents. `n_unavailable` alone does not show that, since it can also be 0 if
    /// none of them has room.
    pub(super) fn serves_on_targets(&self, n_targets: usize) -> bool {
        self.n_unavailable == 0 && self.lacking.len() < n_targets
    }
}

/// Whether the agent of an instance is draining, and has no other work left.
fn is_on_emptied_agent(catalog: &Catalog, instance: &Instance) -> bool {
    instance.is_on_draining_agent
        && catalog
            .state
            .agent(&instance.task.agent)
            .is_some_and(|agent| !has_ordinary_tasks(agent))
}

/// A drain stops `everyAgent` instances after all other tasks, and recognizes them by a suffix of their task id. An
/// instance from before the app had `everyAgent` lacks that suffix, so it would wait for itself.
fn would_block_drain(instance: &Instance) -> bool {
    let has_suffix = regency_workload::every_agent::is_instance(&instance.task.key);
    instance.is_on_draining_agent && !has_suffix
}
