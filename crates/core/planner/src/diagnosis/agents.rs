//! The explanation that users get when their tasks wait because too few agents have room for them.
//!
//! The planner reports how many of the tasks would fit, and what the most suitable agents lack. A *shape* is what one
//! task needs. A *miss* is an agent on which such a task does not fit, and its *mismatch* is the reason. The *nearest*
//! miss comes closest to fitting. A *horizon* is the time at which room is counted: `Soon` is after pending kills and
//! the return of offers, and `AfterJobs` is after all running tasks of jobs have ended too.

use std::collections::BTreeSet;

use regency_resources::Resources;
use regency_workload::explain::{agent_count_with_verb, nearest_miss};
use regency_workload::fit::Mismatch;

use crate::cause::Cause;
use crate::cluster::{Cluster, Horizon, Node};
use crate::placement::PlacementRequest;
use crate::room_rules::RoomRules;
use crate::shape::Shape;

impl<'a> Cluster<'a> {
    /// The cause for a request that too few agents have room for, with what the best of them lack.
    pub(super) fn agents_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        rules: RoomRules<'_>,
    ) -> Cause {
        let shape = request.shape;
        let n_fitting = |horizon| {
            let rules = RoomRules { horizon, ..rules };
            // The tasks are placed independently. Otherwise tasks that must start together would count as all or none.
            let as_many_as_fit = PlacementRequest::up_to(request.required, shape);
            self.place(as_many_as_fit, rules).map_or(0, |it| it.len())
        };
        Cause::Agents {
            nearest: self.describe_nearest_miss(shape, rules),
            n_fitting: n_fitting(Horizon::Soon),
            n_fitting_after_jobs: n_fitting(Horizon::AfterJobs),
        }
    }

    fn describe_nearest_miss(&self, shape: &Shape<'_>, rules: RoomRules<'_>) -> String {
        let misses = self.misses_with(shape, rules);
        // An instance that must return to its persistent volumes can use only the agent that has them. Every other
        // agent reports `Mismatch::Volumes`, which would not help the user. A nearer miss, such as too little memory on
        // the agent of the volumes, does help.
        let has_helpful_miss = !matches!(misses.first(), None | Some((Mismatch::Volumes, ..)));
        if !has_helpful_miss && let Some(text) = self.describe_missing_volumes(shape, &misses) {
            return text;
        }
        let mismatches_with_hosts: Vec<_> = misses
            .iter()
            .map(|(mismatch, node, _)| (mismatch.clone(), node.host))
            .collect();
        let nearest = nearest_miss(
            &shape.needs.demand,
            shape.amounts_with_new_volumes(),
            &mismatches_with_hosts,
        );
        match self.describe_unfit_agents() {
            Some(unfit) if misses.is_empty() => unfit,
            Some(unfit) => format!("{nearest}; {unfit}"),
            None => nearest,
        }
    }

    /// The agents that are left out for their faults, if there are any.
    fn describe_unfit_agents(&self) -> Option<String> {
        let agents = self.state.agents().filter(|it| it.is_active());
        let unfit: Vec<_> = agents.filter(|it| !it.spec.is_fit()).collect();
        let faults: BTreeSet<&str> = unfit.iter().flat_map(|it| it.spec.faults()).collect();
        let agents_are = agent_count_with_verb(unfit.len(), "is", "are");
        (!unfit.is_empty())
            .then(|| format!("{agents_are} unfit: {}", Vec::from_iter(faults).join(", ")))
    }

    /// Says where the volumes are that an instance must return to, and why it cannot. `None` without such volumes.
    fn describe_missing_volumes(
        &self,
        shape: &Shape<'_>,
        misses: &[(Mismatch, &Node<'_>, Resources)],
    ) -> Option<String> {
        let volume = shape.volumes.as_ref()?.idle.first()?;
        let agent = self.state.agent(&volume.agent)?;
        // `misses` lists only available agents. If this one is among them, something still holds the volumes.
        let is_agent_available = misses.iter().any(|(_, node, _)| node.agent.id == agent.id);
        let obstacle = if is_agent_available {
            "and are in use"
        } else if agent.is_registered() && !agent.is_active() {
            "which is drained or deactivated; see 'regency agents list'"
        } else {
            "which is not available"
        };
        let hostname = &agent.spec.hostname;
        Some(format!(
            "its persistent volumes are on {hostname}, {obstacle}"
        ))
    }

    /// The available agents on which one task does not fit, even if claims and quotas are ignored.
    /// Each comes with its mismatch and its room, and the nearest miss is first.
    #[must_use]
    pub fn misses(&self, shape: &Shape<'_>) -> Vec<(Mismatch, &Node<'a>, Resources)> {
        self.misses_with(shape, RoomRules::default())
    }

    fn misses_with(
        &self,
        shape: &Shape<'_>,
        rules: RoomRules<'_>,
    ) -> Vec<(Mismatch, &Node<'a>, Resources)> {
        let nodes = self.nodes.iter();
        let nodes =
            nodes.filter(|it| it.is_in_use && (it.is_attached || rules.includes_detached_agents));
        let misses = nodes.filter_map(|node| {
            // `room_with_claims` is the free resources plus those that are kept (claimed) for waiting apps and runs.
            let room = node.room_with_claims(Horizon::Soon);
            // The seed only chooses among the free ports, so any value will do.
            let port_seed = 0;
            let mismatch = shape.fit(node.agent, node.host, &room, port_seed).err()?;
            Some((mismatch, node, room))
        });
        let mut misses: Vec<_> = misses.collect();
        // A greater `Mismatch` is closer to fitting, so descending order puts the nearest miss first.
        misses.sort_by(|(left, ..), (right, ..)| right.cmp(left));
        misses
    }
}
