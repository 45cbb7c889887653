//! The *shape* of a demand: what the next instance of an app needs of an agent, such as resources, ports and volumes.
//!
//! A `Demand` is an app's request to launch instances. Its `predecessor` is an instance that must stop before its own
//! successor starts. It *blocks* the app if there is no other instance to launch meanwhile.
//!
//! The planner uses the shape to place the instance, or to explain why it cannot. The parameter `region` is always the
//! region of the masters, in which instances are placed by default.

use regency_planner::{Cluster, RestartNeeds, Shape};
use regency_resources::Milli;
use xxhash_rust::xxh3::Xxh3;

use super::Demand;
use crate::shape::idle_volume;
use crate::{Catalog, Instance, Service, shape};

impl Demand {
    /// The shape of an instance that can be launched now.
    pub(super) fn launch_shape<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
    ) -> Shape<'a> {
        // Constraints count the existing instances, except the predecessor that the new one replaces.
        let stays = |instance: &Instance| !self.is_predecessor(instance);
        let mut shape =
            shape::beside_instances(catalog, &self.definition, self.default_roles, region, stays);
        // An app with `everyAgent` runs one instance per agent. Its slots are the agents that still need theirs.
        if let Some(agents) = &self.only_on_agents
            && let Some(service) = catalog.service(&self.definition.app.id)
        {
            shape.slots = Some(shape::slots(service, agents, stays));
        }
        if let Some(volumes) = &mut shape.volumes {
            volumes.idle = self.idle_volumes.iter().map(|it| idle_volume(it)).collect();
            volumes.n_new = self.n_new_volumes;
        }
        shape
    }

    fn is_predecessor(&self, instance: &Instance) -> bool {
        let predecessor = self.predecessor.as_ref();
        predecessor.is_some_and(|task| task.key == instance.task.key)
    }

    /// Like `launch_shape`, but for planning ahead: the volumes of instances that are still stopping count as idle, and
    /// the shape also has the constraints as they are once those instances have ended.
    pub(crate) fn shape<'a>(&'a self, catalog: &'a Catalog, region: Option<&'a str>) -> Shape<'a> {
        let mut shape = self.launch_shape(catalog, region);
        if let Some(volumes) = &mut shape.volumes {
            volumes
                .idle
                .extend(self.returning_volumes.iter().map(|it| idle_volume(it)));
        }
        if !self.vacancies.is_empty() && !self.definition.app.constraints.is_empty() {
            let stays =
                |instance: &Instance| instance.is_active() && !self.is_predecessor(instance);
            let after_kills = shape::beside_instances(
                catalog,
                &self.definition,
                self.default_roles,
                region,
                stays,
            );
            shape.needs_after_kills = Some(Box::new(after_kills.needs));
        }
        shape
    }

    /// The resources of one instance, in the order cpus, mem, disk, gpus.
    pub(super) fn amounts(&self) -> [Milli; 4] {
        let app = &self.definition.app;
        let amounts = app.instance_amounts();
        amounts.map(|it| Milli::from_f64(it).unwrap_or(Milli::INPUT_MAX))
    }

    /// The planner's explanation of why the next instance cannot be placed.
    pub(crate) fn diagnose<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
        cluster: &mut Cluster<'a>,
    ) -> regency_planner::Diagnosis {
        let demand = regency_planner::Demand {
            owner: self.owner(),
            count: 1,
            restart: RestartNeeds {
                // The diagnosis counts the predecessor's room as free, which is right only for its own successor.
                predecessor: self.blocking_predecessor(),
                ..RestartNeeds::default()
            },
            ..regency_planner::Demand::default()
        };
        // Only the runs of jobs have a priority within their pool.
        let run_priority = None;
        cluster.diagnose(&self.shape(catalog, region), &demand, run_priority)
    }

    /// A hash of the inputs of the shape, by which the planner notices that it has changed.
    pub(super) fn compute_shape_digest(&self, service: &Service) -> u128 {
        let app = &self.definition.app;
        let mut digest = Xxh3::new();
        digest.update(
            format!(
                "{} {} {}",
                app.id, self.definition.version, self.n_new_volumes
            )
            .as_bytes(),
        );
        for set in self.idle_volumes.iter().chain(&self.returning_volumes) {
            digest.update(set.instance.as_bytes());
        }
        for agent in self.only_on_agents.iter().flatten() {
            digest.update(agent.as_str().as_bytes());
        }
        if !app.constraints.is_empty() {
            hash_constraint_inputs(service, &mut digest);
        }
        digest.digest128()
    }
}

/// Hashes what placement constraints, such as "one per host", count: the app's volumes and its other instances.
fn hash_constraint_inputs(service: &Service, digest: &mut Xxh3) {
    digest.update(&service.volumes.len().to_le_bytes());
    for instance in service.instances.values() {
        let is_leaving_drained_agent = instance.is_on_draining_agent && !instance.is_active();
        let counts_for_constraints = instance.is_live_and_reachable() && !is_leaving_drained_agent;
        if counts_for_constraints {
            // A generation identifies one launch, and so also its agent.
            digest.update(&instance.task.generation.0.to_le_bytes());
        }
    }
}
