//! The size of each agent group: the machines that waiting work needs, and the agents that nothing needs.
//!
//! The sizer works on a [`Trial`], a what-if copy of the cluster in which each agent is a *node*:
//!
//! 1. It adds nodes for booting machines, leaving agents, and the new machines that each group's maximum allows
//!    (`potential_agents`).
//! 2. It places the waiting tasks (`placement`), and says why some get no machine (`unserved`).
//! 3. It fills each group up to its minimum and its *spare* agents, which are kept empty and ready (`minimum`).
//! 4. It adds the machines that the unused guarantees of pools need (`guarantees`).
//!    New machines that the trial now uses are requested, and leaving agents that it uses stay.
//! 5. It takes each underused agent out. If its app instances and the guarantees fit elsewhere, the agent may leave
//!    (`removal`).
//!
//! A *claim* keeps room on agents for one app or job, which may still be waiting for that room to become free.
//! A waiting claim is *stuck* if its tasks find no room even with new machines.

mod guarantees;
mod minimum;
mod placement;
mod potential_agents;
mod removal;
mod removal_trial;
mod unserved;
mod utilization;

use std::collections::{BTreeMap, BTreeSet};

use regency_planner::{Node, NodeKind, Obstacle, PendingTasks, Trial};
use regency_state::model::Agent;
use regency_types::{AgentId, ClusterTime};
use regency_workload::constraint::Host;

use self::placement::UnplacedWork;
pub(crate) use self::utilization::is_underused;
use crate::ScalerInputs;
use crate::call_log::CallLog;
use crate::host_samples::HostSamples;
use crate::name::{GroupName, MachineName};
use crate::program::Operation;
use crate::snapshot::{GroupMember, GroupSnapshot};

/// Most reasons that are reported for work that gets no machine.
const UNSERVED_MAX: usize = 20;

/// The changes that one round wants.
#[derive(Debug, Default)]
pub(crate) struct SizingPlan {
    pub(crate) machines_to_request: BTreeMap<GroupName, usize>,
    /// Requests whose `create` fails, and whose machines nothing needs any more.
    pub(crate) requests_to_cancel: BTreeSet<MachineName>,
    pub(crate) leaving_agents_to_keep: BTreeSet<AgentId>,
    /// Agents that must stay while claims wait that no new machine would satisfy.
    agents_kept_for_claims: BTreeSet<AgentId>,
    /// Agents that may begin to leave.
    pub(crate) agents_to_evacuate: BTreeSet<AgentId>,
    pub(crate) reasons_to_stay: BTreeMap<AgentId, String>,
    /// The groups whose maximum keeps waiting work from getting a machine.
    pub(crate) at_maximum: BTreeSet<GroupName>,
    /// The reasons why waiting work gets no machine.
    pub(crate) unserved: Vec<String>,
}

impl SizingPlan {
    /// Requests the new machines that the trial uses, and keeps the leaving agents that it uses.
    fn add_growth(&mut self, trial: &Trial<'_>) {
        for node in trial.nodes().iter().filter(|it| it.is_in_use) {
            match (node.kind, node.group) {
                (NodeKind::New, Some(group)) => {
                    *self.machines_to_request.entry(group.into()).or_default() += 1
                }
                (NodeKind::Leaving, _) => {
                    self.leaving_agents_to_keep.insert(node.agent.id.clone());
                }
                _ => {}
            }
        }
    }
}

/// The inputs of a plan.
pub(crate) struct GroupSizer<'a, 'm> {
    pub(crate) inputs: &'m ScalerInputs<'a>,
    pub(crate) snapshot: &'a GroupSnapshot<'a>,
    pub(crate) calls: &'m CallLog,
    pub(crate) host_samples: &'m HostSamples,
    /// Since when each agent has been [underused](is_underused).
    pub(crate) underused_since: &'m BTreeMap<AgentId, ClusterTime>,
}

impl GroupSizer<'_, '_> {
    pub(crate) fn plan(&self) -> SizingPlan {
        let mut plan = SizingPlan::default();
        let potential_agents = self.potential_agents();
        // The first trial assumes that no claim is stuck. It ignores the claims of waiting work, because it places
        // that work itself and would otherwise count it twice.
        let no_stuck_claim_owners = BTreeSet::new();
        let (mut trial, mut unplaced_work) =
            self.place_pending(&potential_agents, &no_stuck_claim_owners);
        let stuck_claim_owners = self.owners_of_stuck_claims(&unplaced_work);
        if !stuck_claim_owners.is_empty() {
            plan.agents_kept_for_claims =
                self.agents_to_keep_for_claims(&trial, &stuck_claim_owners);
            // Stuck claims will continue to keep other work out, so the trial is repeated with their room blocked.
            (trial, unplaced_work) = self.place_pending(&potential_agents, &stuck_claim_owners);
        }
        for UnplacedWork { tasks, obstacle } in unplaced_work.iter().take(UNSERVED_MAX) {
            let reason = self.explain_unserved(tasks, *obstacle, &mut plan.at_maximum);
            plan.unserved.push(format!("{}: {reason}", tasks.owner));
        }
        let tasks_without_room: Vec<_> = unplaced_work
            .iter()
            .filter(|work| work.obstacle == Obstacle::NoRoom)
            .map(|work| work.tasks)
            .collect();
        for (name, group) in &self.snapshot.groups {
            self.add_minimum_and_spares(&mut trial, name, group);
        }
        let uncovered_guarantees = trial.uncovered_guarantees();
        self.add_machines_for_guarantees(&mut trial);
        for (name, group) in &self.snapshot.groups {
            plan.requests_to_cancel.extend(self.needless_requests(
                &trial,
                name,
                group,
                &tasks_without_room,
                &uncovered_guarantees,
            ));
        }
        plan.add_growth(&trial);
        for (name, group) in &self.snapshot.groups {
            self.choose_agents_to_evacuate(&mut trial, name, group, &mut plan);
        }
        plan
    }

    /// The number of machines of a group that are booting, or have an agent that is not leaving.
    fn n_staying(&self, name: &GroupName) -> usize {
        self.snapshot
            .members_in(name)
            .filter(|member| member.is_staying())
            .count()
    }

    /// Whether a machine is requested, and the last call of the operator's program to `create` it failed.
    fn has_create_failed(&self, member: &GroupMember<'_>) -> bool {
        member.is_booting()
            && self
                .calls
                .failure(&Operation::Create(member.name.clone()))
                .is_some()
    }
}

fn has_gpus(agent: &Agent) -> bool {
    !agent.total.scalar("gpus").is_zero()
}

/// Whether one of these tasks fits an empty machine.
fn fits_empty_agent(tasks: &PendingTasks<'_>, agent: &Agent, host: &Host) -> bool {
    let node = Node::new(NodeKind::New, agent, host, None);
    tasks.shapes.iter().any(|shape| node.check(shape).is_ok())
}

/// The number of a group's spare nodes: those that the trial keeps (`is_in_use`) although they are empty.
fn count_spare_nodes(trial: &Trial<'_>, group: &GroupName) -> usize {
    trial
        .nodes()
        .iter()
        .filter(|node| node.group == Some(group.as_str()) && node.is_in_use && node.is_empty())
        .count()
}
