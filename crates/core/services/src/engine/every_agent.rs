//! The rollout of an app with `everyAgent`: one instance on each target agent, upgraded in place.
//!
//! The *target agents* are those that should have an instance. An instance is *outdated* if it has another configuration
//! than the one that is rolled out.
//!
//! A serving instance stops only once the planner has found resources for its successor. So outdated instances stop one
//! after another, while as many successors may be starting as the upgrade strategy allows.

use std::sync::Arc;

use imbl::OrdSet;
use regency_types::AgentId;

use super::agent_coverage::AgentCoverage;
use super::reconcile::{AppDecision, Reconciler};
use super::{Demand, LaunchHold};
use crate::{Definition, Instance};

impl<'a> Reconciler<'_, 'a> {
    /// Decides the next step towards one instance of `definition` on each target agent. The result has the kills, and
    /// a *demand*: the request to the planner for instances to launch.
    pub(super) fn cover_agents(
        &self,
        definition: &Arc<Definition>,
        active: &[&'a Instance],
    ) -> AppDecision<'a> {
        let targets = self.target_agents(definition);
        let definition = &definition.with_instances(targets.len() as u32);
        let coverage = self.coverage(definition, &targets, active);
        let refusal = self.launch_refusal(definition);

        let mut kills = coverage.drained.clone();
        // If this definition may not be launched, nothing is killed to make way for it.
        if refusal.is_none() {
            kills.extend(self.dispensable_instances(definition, &coverage, targets.len()));
        }

        let has_other_steps = coverage.can_launch || !kills.is_empty();
        let unavailable_max = targets.len() - definition.app.upgrade_bounds().healthy_min;
        let may_stop = !has_other_steps && coverage.n_unavailable < unavailable_max;
        let demand = if may_stop && let Some(outdated) = coverage.replaceable.first() {
            Some(self.demand_to_stop(definition, outdated, refusal))
        } else {
            self.demand_on_agents(definition, coverage.lacking, refusal)
        };
        AppDecision {
            kills,
            demand,
            fallback: None,
        }
    }

    /// The instances that can all be killed at the same time: the outdated ones that do not serve, and surplus ones.
    ///
    /// A surplus instance, such as one on an agent that the constraints no longer match, may be all that serves. So it
    /// stays until the instances on the target agents serve.
    fn dispensable_instances(
        &self,
        definition: &Definition,
        coverage: &AgentCoverage<'a>,
        n_targets: usize,
    ) -> Vec<&'a Instance> {
        let mut instances = coverage.broken.clone();
        for &surplus in &coverage.surplus {
            // Without targets, only an agent that has changed loses its instance. An upgrade stops nothing.
            let is_unwanted = n_targets == 0
                && (surplus.runs_config_of(definition) || surplus.is_on_draining_agent);
            if is_unwanted
                || coverage.serves_on_targets(n_targets)
                || self.is_known_to_be_down(surplus)
            {
                instances.push(surplus);
            }
        }
        instances
    }

    /// Asks the planner to find resources for the successor of `outdated`, and then to allow its stop. The successor is
    /// launched by a later demand, once its agent lacks an instance.
    fn demand_to_stop(
        &self,
        definition: &Arc<Definition>,
        outdated: &Instance,
        hold: Option<LaunchHold>,
    ) -> Demand {
        let n_launches = 0;
        Demand {
            only_on_agents: Some(OrdSet::unit(outdated.task.agent.clone())),
            predecessor: Some(Arc::clone(&outdated.task)),
            ..self.new_demand(definition, n_launches, hold)
        }
    }

    /// Asks for one instance on each of `agents`; `None` if there are none.
    fn demand_on_agents(
        &self,
        definition: &Arc<Definition>,
        agents: OrdSet<AgentId>,
        hold: Option<LaunchHold>,
    ) -> Option<Demand> {
        let demand = self.demand_if_any(definition, agents.len(), hold)?;
        Some(Demand {
            only_on_agents: Some(agents),
            ..demand
        })
    }

    /// The target agents of a definition. Those of the newest version are reused if its constraints are the same.
    fn target_agents(&self, definition: &Definition) -> OrdSet<AgentId> {
        let has_same_targets = self.service.definition().is_some_and(|newest| {
            newest.app.every_agent && newest.app.constraints == definition.app.constraints
        });
        if has_same_targets {
            self.service.target_agents.clone()
        } else {
            self.inputs.catalog.target_agents(definition)
        }
    }
}
