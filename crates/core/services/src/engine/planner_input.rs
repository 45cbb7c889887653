//! The input of the planner for all apps: the instances to launch, in one queue (*lane*) for each demand, and the
//! volumes to destroy.
//!
//! It is made from the service engine's last round, and from a catalog that may be newer than that round.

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
        state_seen_by_engine: Some(&waiting.state_seen_by_engine),
    })
}

impl WaitingApps {
    /// An app with `everyAgent` runs one instance on each matching agent. Returns the instances that the engine will
    /// request in its next round, on agents that have joined or begun to match since its last one.
    fn on_new_agents<'a>(&self, catalog: &'a Catalog) -> Vec<NewAgentDemand<'a>> {
        let mut demands = Vec::new();
        for (id, earlier_targets) in &self.target_agents {
            let Some(service) = catalog.service(id) else {
                continue;
            };
            let Some(definition) = service.definition() else {
                continue;
            };
            let shape = LazyCell::new(|| {
                shape::ignoring_other_instances(catalog, definition, self.default_roles)
            });
            let replaced_instance = None;
            for change in earlier_targets.diff(&service.target_agents) {
                if let DiffItem::Add(agent) = change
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
