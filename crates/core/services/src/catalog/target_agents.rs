//! Incremental update of the agents on which the apps with `everyAgent` should run.

use regency_state::Difference;
use regency_state::model::Agent;

use super::Catalog;
use crate::PathId;
use crate::every_agent::is_open;

impl Catalog {
    /// Follows the change of an app's versions.
    pub(super) fn select_agents(&mut self, id: &PathId) {
        let definition = self.definition(id).filter(|it| it.app.every_agent);
        let agents = definition.map(|it| self.target_agents(it));
        if agents.is_some() {
            self.every_agent_apps.insert(id.clone());
        } else if self.every_agent_apps.remove(id).is_none() {
            return;
        }
        self.edit(id, |service| {
            service.target_agents = agents.unwrap_or_default();
            service.apply_scaled_count();
        });
    }

    /// Follows the change of an agent, after that of its host.
    pub(super) fn match_agent(&mut self, Difference { before, after }: Difference<'_, Agent>) {
        let Some(agent) = after
            .or(before)
            .filter(|_| !self.every_agent_apps.is_empty())
        else {
            return;
        };
        if before
            .zip(after)
            .is_some_and(|(old, new)| is_open(old) == is_open(new) && old.spec == new.spec)
        {
            return;
        }
        let host = self
            .hosts
            .get(&agent.id)
            .filter(|_| is_open(agent))
            .cloned();
        for id in self.every_agent_apps.clone() {
            self.edit(&id, |service| {
                let both = service.definition().zip(host.as_ref());
                match both.is_some_and(|(definition, host)| definition.matches(host)) {
                    true => service.target_agents.insert(agent.id.clone()),
                    false => service.target_agents.remove(&agent.id),
                };
                service.apply_scaled_count();
            });
        }
    }
}
