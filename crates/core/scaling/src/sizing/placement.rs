//! The placement of waiting work in a *trial*, a what-if copy of the cluster, to learn which machines the work needs.
//!
//! The nodes of the trial are the agents in use, booting machines, leaving agents, and machines that could be
//! requested. Machines are requested for an agent *group*, whose *template* describes the agent of a new machine.
//!
//! A *claim* keeps room on agents for its owner, which is an app or one run of a job. A claim is *assured* if that room
//! is free or being freed. Otherwise the claim waits, and blocks other work from using the room. A waiting claim is
//! *stuck* if its tasks find no room even with new machines.
//!
//! Only a trial can show which claims are stuck, so the sizer uses this module in up to three steps:
//!
//! 1. `place_pending` places the work as if there were no waiting claims.
//! 2. `owners_of_stuck_claims` finds the stuck claims from the work that was left over, and `agents_to_keep_for_claims`
//!    finds the agents that must not leave because of those claims.
//! 3. If any claim is stuck, `place_pending` places the work again, with the room of the stuck claims blocked.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use regency_planner::{
    Cluster, LeaderKnowledge, Node, NodeKind, Obstacle, Owner, PendingTasks, Trial,
};
use regency_types::AgentId;
use regency_workload::every_agent;
use regency_workload::framework::SERVICES;

use super::potential_agents::PotentialAgent;
use super::{GroupSizer, fits_empty_agent, has_gpus};

/// Waiting work of which some has no room even with further machines.
pub(super) struct UnplacedWork<'a> {
    pub(super) tasks: &'a PendingTasks<'a>,
    pub(super) obstacle: Obstacle,
}

impl<'a> GroupSizer<'a, '_> {
    /// Places all waiting work on the agents and the machines that could be added.
    ///
    /// The caller first passes no `stuck_claim_owners`. If the result shows that some claims will keep waiting, it
    /// places the work again with their room blocked.
    pub(super) fn place_pending<'t>(
        &self,
        potential_agents: &'t [PotentialAgent<'a>],
        stuck_claim_owners: &BTreeSet<&str>,
    ) -> (Trial<'t>, Vec<UnplacedWork<'a>>)
    where
        'a: 't,
    {
        let mut trial = self.current_cluster_trial(stuck_claim_owners);
        for PotentialAgent {
            kind,
            group,
            agent,
            host,
        } in potential_agents
        {
            trial.add_node(Node::new(*kind, agent, host, Some(group.as_str())));
        }
        let mut unplaced_work = Vec::new();
        for tasks in self.inputs.pending {
            if let Err(obstacle) = self.place_on_suitable_nodes(&mut trial, tasks) {
                unplaced_work.push(UnplacedWork { tasks, obstacle });
            }
        }
        (trial, unplaced_work)
    }

    /// Places tasks on the machines that exist, and on the new ones that are worth requesting for them.
    fn place_on_suitable_nodes<'t>(
        &self,
        trial: &mut Trial<'t>,
        tasks: &PendingTasks<'t>,
    ) -> Result<(), Obstacle> {
        let avoids_gpus = LazyCell::new(|| self.fits_template_without_gpus(tasks));
        // If the tasks' constraints rule out all sampled hosts of a group, a new host is unlikely to suit them.
        let excluded = self.host_samples.excluded_groups(tasks);
        let is_unsuitable = |node: &Node<'_>| {
            let is_excluded = node.group.is_some_and(|group| excluded.contains(&group));
            is_excluded || (has_gpus(node.agent) && *avoids_gpus)
        };
        let may_use = |node: &Node<'_>| match node.kind {
            NodeKind::New => !is_unsuitable(node),
            // A machine that exists may take any task that fits.
            NodeKind::Active | NodeKind::Booting | NodeKind::Leaving => true,
        };
        trial.place(tasks, may_use)
    }

    /// The owners of the claims that will keep waiting, because their tasks find no room even with new machines.
    /// Other work cannot count on the room of these claims.
    pub(super) fn owners_of_stuck_claims(
        &self,
        unplaced_work: &[UnplacedWork<'_>],
    ) -> BTreeSet<&'a str> {
        let unplaced_owners: BTreeSet<&Owner> =
            unplaced_work.iter().map(|work| &work.tasks.owner).collect();
        let waiting = self.inputs.state.claims().filter(|it| !it.is_assured);
        // A claim names a single run, whereas unplaced work names the whole job. `app_or_job` maps a run to its job.
        waiting
            .map(|claim| claim.owner.as_str())
            .filter(|owner| unplaced_owners.contains(&Owner::from_text(owner).app_or_job()))
            .collect()
    }

    /// Builds a trial of the current cluster. Most claims are left out, because the trial places their tasks itself,
    /// and would otherwise count their room twice. Two kinds of claims do block room in the trial:
    ///
    /// - A stuck claim, because the trial cannot place its tasks.
    /// - The assured claim of an app that has no task to place at present, for example while it backs off after a
    ///   crash. This applies only until the room is offered to the app, because the offer then accounts for it.
    fn current_cluster_trial<'t>(&self, stuck_claim_owners: &BTreeSet<&str>) -> Trial<'t>
    where
        'a: 't,
    {
        let inputs = self.inputs;
        let knowledge = LeaderKnowledge {
            is_attached: inputs.is_attached,
            is_idle: inputs.is_pool_idle,
        };
        let mut cluster =
            Cluster::for_status_queries(inputs.state, self.snapshot.hosts, knowledge, inputs.runs);
        let pending: BTreeSet<&str> = inputs.pending.iter().map(|it| it.owner.as_str()).collect();
        cluster.add_claims(|claim| {
            let is_stuck = stuck_claim_owners.contains(claim.owner.as_str());
            let is_of_app_with_nothing_to_place = SERVICES.has_id(claim.framework.as_str())
                && !pending.contains(claim.owner.as_str());
            let awaits_offer = claim.is_assured && claim.offers().next().is_none();
            is_stuck || (is_of_app_with_nothing_to_place && awaits_offer)
        });
        let members = self.snapshot.members.iter();
        let groups: BTreeMap<_, _> = members
            .filter_map(|member| Some((&member.agent?.id, member.record.group.as_str())))
            .collect();
        let mut trial = Trial::new(cluster);
        trial.set_groups(|node| groups.get(&node.agent.id).copied());
        trial
    }

    /// Whether a group without GPUs could run these tasks. Then no machine with GPUs is bought for them, even if that
    /// group is at its maximum.
    pub(super) fn fits_template_without_gpus(&self, tasks: &PendingTasks<'_>) -> bool {
        let groups = self
            .snapshot
            .groups
            .iter()
            .filter(|(_, group)| group.max > 0);
        groups
            .map(|(name, group)| self.template_agent(name, group))
            .any(|(agent, host)| !has_gpus(&agent) && fits_empty_agent(tasks, &agent, &host))
    }

    /// The agents that must stay while the claims of `stuck_claim_owners` wait.
    /// `trial` has placed the work without those claims.
    pub(super) fn agents_to_keep_for_claims(
        &self,
        trial: &Trial<'_>,
        stuck_claim_owners: &BTreeSet<&str>,
    ) -> BTreeSet<AgentId> {
        // First, keep every agent on which `trial` has placed waiting work. In the real cluster such an agent may look
        // idle, because a stuck claim keeps that work off it. Removing the agent would be pointless: a claim ends when
        // one of its agents begins to leave, and the unblocked work would then need the agent back.
        let used = trial.nodes().iter().filter(|node| node.n_placed > 0);
        let mut kept: BTreeSet<AgentId> = used.map(|node| node.agent.id.clone()).collect();

        // Second, keep every agent of a stuck claim that is not empty. Otherwise this claim, or one that it has held off,
        // would take room on another agent, which the moving instances or the waiting work need.
        let state = self.inputs.state;
        let stuck_claims = stuck_claim_owners
            .iter()
            .filter_map(|owner| state.claim(owner));
        for id in stuck_claims.flat_map(|claim| claim.parts.keys()) {
            if let Some(agent) = state.agent(id)
                && every_agent::has_ordinary_tasks(agent)
            {
                kept.insert(id.clone());
            }
        }
        kept
    }
}
