//! The rollout of an app with `everyAgent`: one instance on each target agent, upgraded in place.
//!
//! The *target agents* are those that should have an instance. An instance is *outdated* if it has another configuration
//! than the one that is rolled out.
//!
//! Each step starts from the app's *coverage*, which compares its instances with the target agents:
//!
//! | field | meaning |
//! |---|---|
//! | `lacking` | the target agents without an instance |
//! | `can_launch` | whether one of those agents has room for an instance |
//! | `n_unavailable` | the number of target agents on which no instance serves, although one should soon |
//! | `outdated` | the outdated instances that may be serving, and can be replaced in place |
//! | `broken` | the outdated instances that do not serve |
//! | `surplus` | the unwanted instances, such as a second one on an agent |
//! | `drained` | the instances on draining agents that have no other work left |
//!
//! A serving instance stops only once the planner has found resources for its successor. So outdated instances stop one
//! after another, while as many successors may be starting as the upgrade strategy allows.

use std::sync::Arc;

use imbl::OrdSet;
use regency_types::AgentId;

use super::Demand;
use super::reconcile::{AppDecision, Reconciler};
use crate::{Definition, Instance};

/// The changes that a rollout on every agent may make.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CoverMode {
    /// Launch on the agents that lack an instance, and kill the instances on drained agents that have no other work.
    FillOnly,
    /// Also replace outdated instances, and kill surplus ones.
    FillAndReplace,
}

impl<'a> Reconciler<'_, 'a> {
    /// Decides the next step towards one instance of `definition` on each target agent. The result has the kills, and
    /// a *demand*: the request to the planner for instances to launch.
    pub(super) fn cover_agents(
        &self,
        definition: &Arc<Definition>,
        active: &[&'a Instance],
        mode: CoverMode,
    ) -> AppDecision<'a> {
        let may_replace = mode == CoverMode::FillAndReplace;
        let targets = self.target_agents(definition);
        let definition = &definition.with_instances(targets.len() as u32);
        let coverage = self.coverage(definition, &targets, active);
        // If this definition may not be launched, nothing is killed to make way for it.
        let refusal = self.launch_refusal(definition);

        // First choose the instances that are killed immediately.
        let mut kills = coverage.drained;
        if may_replace && refusal.is_none() {
            // Outdated instances that do not serve can all go at the same time.
            kills.extend(coverage.broken);
            // A surplus instance, such as one on an agent that the constraints no longer match, may be all that
            // serves. So it stays until the instances on the target agents serve. `n_unavailable` alone does not show
            // that: it normally leaves out agents that are too full for an instance, so it is also 0 if all are full.
            let has_instance_on_target = coverage.lacking.len() < targets.len();
            let do_targets_serve =
                coverage.n_unavailable == 0 && (has_instance_on_target || targets.is_empty());
            kills.extend(
                coverage
                    .surplus
                    .into_iter()
                    .filter(|it| do_targets_serve || self.is_known_to_be_down(it)),
            );
        }

        // Then choose the demand: either to stop the next outdated instance, or to launch the missing ones. The stop
        // waits until no launch or kill is possible.
        let has_other_steps = coverage.can_launch || !kills.is_empty();
        let unavailable_max = targets.len() - definition.app.upgrade_bounds().healthy_min;
        let may_stop = may_replace && !has_other_steps && coverage.n_unavailable < unavailable_max;
        let demand = if may_stop && let Some(outdated) = coverage.outdated.first() {
            // This asks the planner to find resources for a successor, and then to allow the stop. The successor is
            // launched by a later demand, once its agent lacks an instance.
            let n_launches = 0;
            Some(Demand {
                only_on_agents: Some(OrdSet::unit(outdated.task.agent.clone())),
                predecessor: Some(Arc::clone(&outdated.task)),
                ..self.new_demand(definition, n_launches, refusal)
            })
        } else {
            let agents_without_instance = coverage.lacking;
            self.demand_if_any(definition, agents_without_instance.len(), refusal)
                .map(|demand| Demand {
                    only_on_agents: Some(agents_without_instance),
                    ..demand
                })
        };
        AppDecision {
            kills,
            demand,
            fallback: None,
        }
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
