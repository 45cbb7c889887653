//! The machines that hold the unused guarantees of pools, whether or not work waits in those pools.
//!
//! The scaler plans in a *trial*, a what-if copy of the cluster whose *nodes* include leaving agents and machines that
//! could be requested. Taking such a node into use makes the scaler keep that agent, or request that machine. A
//! guarantee is *uncovered* as far as the nodes in use have no room for it. `removal_trial` lets no agent leave that
//! would uncover one, so what is added here is not given back.

use std::collections::BTreeSet;

use regency_planner::Trial;
use regency_resources::Quantities;
use regency_state::model::Agent;

use super::{GroupSizer, has_gpus};

impl GroupSizer<'_, '_> {
    /// Takes leaving agents, and then new machines, into use until all guarantees are covered or no node helps.
    pub(super) fn add_machines_for_guarantees(&self, trial: &mut Trial<'_>) {
        let mut uncovered = trial.uncovered_guarantees();
        if uncovered.is_empty() {
            return;
        }
        let available_without_gpus = self.resources_of_templates_without_gpus();
        let mut node_indexes: Vec<usize> = (0..trial.nodes().len()).collect();
        // The sort is stable, so new machines stay in the order in which their groups are preferred.
        node_indexes.sort_by_key(|node_index| trial.nodes()[*node_index].kind);
        let mut added = Vec::new();
        for node_index in node_indexes {
            let node = &trial.nodes()[node_index];
            if !node.is_in_use && may_cover(node.agent, &uncovered, &available_without_gpus) {
                trial.set_in_use(node_index, true);
                added.push(node_index);
                uncovered = trial.uncovered_guarantees();
            }
        }
        // A node may have no room to give, or a later and larger one may have made it needless.
        for node_index in added.into_iter().rev() {
            trial.set_in_use(node_index, false);
            if !uncovered.contains(&trial.uncovered_guarantees()) {
                trial.set_in_use(node_index, true);
            }
        }
    }

    /// The nodes that must not let `agent` go: those with GPUs, which would not stay for the guarantees that it covers.
    pub(super) fn nodes_that_hold_no_guarantee(
        &self,
        trial: &Trial<'_>,
        agent: &Agent,
    ) -> Vec<usize> {
        let mut configs = self.inputs.state.role_configs();
        let are_gpus_guaranteed = configs.any(|config| config.quota.guarantees.has("gpus"));
        if has_gpus(agent) || are_gpus_guaranteed || !self.has_guarantees() {
            return Vec::new();
        }
        let nodes = trial.nodes().iter().enumerate();
        nodes
            .filter(|(_, node)| node.is_in_use && node.group.is_some() && has_gpus(node.agent))
            .map(|(node_index, _)| node_index)
            .collect()
    }

    /// Whether an agent, which the trial has just taken out of use, must stay for a guarantee.
    pub(super) fn is_needed_for_guarantees(
        &self,
        trial: &Trial<'_>,
        agent: &Agent,
        uncovered_before: &Quantities,
    ) -> bool {
        let newly_uncovered = trial
            .uncovered_guarantees_without(agent)
            .less(uncovered_before);
        let available_without_gpus = || self.resources_of_templates_without_gpus();
        !newly_uncovered.is_empty()
            && (!has_gpus(agent) || may_cover(agent, &newly_uncovered, &available_without_gpus()))
    }

    /// The names of the resources that groups without GPUs have, unless their maximum is 0.
    fn resources_of_templates_without_gpus(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (name, group) in &self.snapshot.groups {
            let (agent, _) = self.template_agent(name, group);
            if group.max > 0 && !has_gpus(&agent) {
                let amounts = Quantities::from(&agent.total);
                names.extend(amounts.iter().map(|(resource, _)| resource.to_owned()));
            }
        }
        names
    }

    pub(super) fn has_guarantees(&self) -> bool {
        let mut configs = self.inputs.state.role_configs();
        configs.any(|config| !config.quota.guarantees.is_empty())
    }
}

/// Reads the trial as it would be without these nodes, which are in use.
pub(super) fn without_nodes<T>(
    trial: &mut Trial<'_>,
    node_indexes: &[usize],
    read: impl FnOnce(&Trial<'_>) -> T,
) -> T {
    for node_index in node_indexes {
        trial.set_in_use(*node_index, false);
    }
    let result = read(trial);
    for node_index in node_indexes {
        trial.set_in_use(*node_index, true);
    }
    result
}

/// As for waiting work, no machine with GPUs is requested or kept for what a group without GPUs has.
fn may_cover(
    agent: &Agent,
    uncovered: &Quantities,
    available_without_gpus: &BTreeSet<String>,
) -> bool {
    uncovered_resources_of(agent, uncovered)
        .any(|name| !has_gpus(agent) || !available_without_gpus.contains(name))
}

/// The names of the `uncovered` resources of which an agent has some.
pub(super) fn uncovered_resources_of<'r>(
    agent: &'r Agent,
    uncovered: &'r Quantities,
) -> impl Iterator<Item = &'r str> {
    let names = uncovered.iter().map(|(name, _)| name);
    names.filter(move |name| !agent.total.scalar(name).is_zero())
}
