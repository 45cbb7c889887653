//! The conversion of what apps are waiting for into the input of the planner, which finds room for them on agents.
//!
//! The service engine works in rounds. Each round yields the volumes to destroy and a list of *demands*, each of which
//! stands for instances that one app lacks. The planner receives each demand as a queue, called a *lane*.
//!
//! The cluster may have changed since the last round, so the input also lets the planner keep room for instances that
//! the engine has not requested yet.

use std::cell::LazyCell;

use imbl::ordset::DiffItem;
use regency_planner::{AppDemands, NewAgentDemand, Owner, VolumeDemand};
use regency_types::ClusterTime;

use super::waiting::WaitingApps;
use crate::{Catalog, shape};

/// The planner's input for all apps. `region` is that of the masters.
///
/// Before the engine's first round, `waiting` is `None`. The demands are then unknown, and the result is `None` too,
/// unless the cluster has never had apps.
#[must_use]
pub fn demands<'a>(
    catalog: &'a Catalog,
    waiting: Option<&'a WaitingApps>,
    region: Option<&'a str>,
    now: ClusterTime,
) -> Option<AppDemands<'a>> {
    if !catalog.is_used() {
        return Some(AppDemands::default());
    }
    let waiting = waiting?;
    let lanes = waiting
        .demands
        .iter()
        .filter_map(|it| it.lane(catalog, region, now));
    let volumes = waiting.volumes_to_destroy.iter().map(|set| VolumeDemand {
        owner: Owner::app(set.app.as_str()),
        role: &set.role,
        agent: &set.agent,
        resources: &set.resources,
    });
    Some(AppDemands {
        hosts: Some(&catalog.hosts),
        lanes: lanes.collect(),
        volumes: volumes.collect(),
        new_agents: waiting.on_new_agents(catalog),
        // By comparing this with the current state, the planner finds the instances that have ended since the round.
        state_seen_by_engine: Some(&waiting.seen.state),
        is_outdated: waiting.is_outdated_in(catalog),
    })
}

impl WaitingApps {
    /// An app with `everyAgent` runs one instance on each matching agent. Returns the instances that the engine will
    /// request in its next round, on agents that have joined or begun to match since its last one.
    /// The planner withholds their resources; otherwise other work could fill such an agent first.
    fn on_new_agents<'a>(&self, catalog: &'a Catalog) -> Vec<NewAgentDemand<'a>> {
        let mut demands = Vec::new();
        for (id, earlier_targets) in &self.target_agents {
            let Some(service) = catalog.service(id) else {
                continue;
            };
            let launched = match service.rollout.is_blocked() {
                true => service.definition_behind_gate(),
                false => service.definition(),
            };
            let Some(definition) = launched else {
                continue;
            };
            // The shape is what an instance needs of an agent: resources, constraints, ports and volumes. With
            // `everyAgent`, it does not depend on where the app's other instances run.
            let shape = LazyCell::new(|| {
                shape::ignoring_other_instances(catalog, definition, self.default_roles)
            });
            // An agent that returns may still have its instance.
            let by_agent = LazyCell::new(|| service.instances_by_agent());
            let has_instance = |agent| {
                by_agent
                    .get(agent)
                    .is_some_and(|all| all.iter().any(|it| it.is_active()))
            };
            let replaced_instance = None;
            for change in earlier_targets.diff(&service.target_agents) {
                if let DiffItem::Add(agent) = change
                    && !has_instance(agent)
                    && let Ok(resources) = catalog.fit_on_agent(&shape, agent, replaced_instance)
                {
                    demands.push(NewAgentDemand {
                        role: &definition.app.role,
                        agent,
                        resources,
                    });
                }
            }
        }
        demands
    }
}
