//! Incremental update of the agents on which the apps with `everyAgent` should run.
//!
//! The *target agents* of such an app match its constraints and take new instances. Their number is the app's number of
//! instances.

use regency_state::Difference;
use regency_state::model::Agent;

use super::Catalog;
use crate::PathId;
use crate::every_agent::takes_new_instances;

impl Catalog {
    /// Computes the target agents of an app again, after its versions have changed.
    pub(super) fn recompute_target_agents(&mut self, id: &PathId) {
        let definition = self.definition(id).filter(|it| it.app.every_agent);
        let agents = definition.map(|it| self.target_agents(it));
        if agents.is_some() {
            self.every_agent_apps.insert(id.clone());
        } else {
            let had_every_agent = self.every_agent_apps.contains(id);
            if !had_every_agent {
                return;
            }
            self.every_agent_apps.remove(id);
        }
        self.edit_service(id, |service| {
            service.target_agents = agents.unwrap_or_default();
            service.refresh_scaled_definition();
        });
    }

    /// Adds a changed agent to the target agents of each app, or removes it. `self.hosts` must be updated first.
    pub(super) fn update_target_agent(
        &mut self,
        Difference { before, after }: Difference<'_, Agent>,
    ) {
        if self.every_agent_apps.is_empty() {
            return;
        }
        let Some(agent) = after.or(before) else {
            return;
        };
        if let (Some(old), Some(new)) = (before, after)
            && takes_new_instances(old) == takes_new_instances(new)
            && old.spec == new.spec
        {
            return;
        }
        let eligible_host = self
            .hosts
            .get(&agent.id)
            .filter(|_| takes_new_instances(agent))
            .cloned();
        for id in self.every_agent_apps.clone() {
            self.edit_service(&id, |service| {
                let is_target = match (service.definition(), &eligible_host) {
                    (Some(definition), Some(host)) => definition.matches(host),
                    _ => false,
                };
                if is_target {
                    service.target_agents.insert(agent.id.clone());
                } else {
                    service.target_agents.remove(&agent.id);
                }
                service.refresh_scaled_definition();
            });
        }
    }
}
