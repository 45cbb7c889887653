//! The reasons why the scaler requests no new machine for waiting tasks, in words for operators.
//!
//! A *group* is a set of machines that the scaler can grow, and its *template* describes the agent that a new machine
//! would have. The *shape* of a task is what it needs of an agent. If the shape fits some templates, the reason is what
//! keeps those groups from growing. Otherwise it is the *nearest miss*: the check that failed for the template which
//! passed the most checks.

use std::collections::BTreeSet;

use regency_planner::{Node, NodeKind, Obstacle, PendingTasks, PoolName, Shape};
use regency_workload::explain::nearest_miss;

use super::potential_agents::NEW_MACHINES_PER_ROUND_MAX;
use super::{GroupSizer, has_gpus};
use crate::document::Group;
use crate::name::GroupName;

impl GroupSizer<'_, '_> {
    /// The reason why tasks get no machine. Groups whose maximum is that reason are added to `at_maximum`.
    pub(super) fn explain_unserved(
        &self,
        tasks: &PendingTasks<'_>,
        obstacle: Obstacle,
        at_maximum: &mut BTreeSet<GroupName>,
    ) -> String {
        let at_limit_of =
            |role: &str| format!("waits at the limit of pool '{}'", PoolName::from_role(role));
        match (obstacle, tasks.shapes.first()) {
            (Obstacle::Budget, _) => "was not tried, because too much else waits".to_owned(),
            (Obstacle::NoRoom, Some(shape)) => self.explain_lack_of_room(tasks, shape, at_maximum),
            (Obstacle::PoolLimit, Some(shape)) => at_limit_of(shape.role()),
            // Tasks have one shape for each role that they may run in. Without any, the planner tries no agent and
            // reports its default obstacle, `PoolLimit`. There is then no pool to name.
            (Obstacle::PoolLimit | Obstacle::NoRoom, None) => at_limit_of(""),
        }
    }

    fn explain_lack_of_room(
        &self,
        tasks: &PendingTasks<'_>,
        shape: &Shape<'_>,
        at_maximum: &mut BTreeSet<GroupName>,
    ) -> String {
        let avoids_gpus = self.fits_template_without_gpus(tasks);
        let groups = self.snapshot.groups.iter();
        let template_agents: Vec<_> = groups
            .map(|(name, group)| {
                let agent_and_host = self.template_agent(name, group);
                (name, group, agent_and_host)
            })
            .collect();
        // A constraint on host names, for example, can be judged only by the real agents that a group has had.
        let excluded = self.host_samples.excluded_groups(tasks);
        let mut reasons = Vec::new();
        let mut misses = Vec::new();
        for (name, group, (agent, host)) in &template_agents {
            if let Err(miss) = Node::new(NodeKind::New, agent, host, None).check(shape) {
                misses.push((miss, host));
                continue;
            }
            // A machine with GPUs is not requested for tasks that fit a machine without.
            if avoids_gpus && has_gpus(agent) {
                continue;
            }
            if excluded.contains(&name.as_str()) {
                reasons.push(format!(
                    "its constraints exclude the agents that {name} has had"
                ));
            } else {
                reasons.push(self.explain_limited_growth(name, group, at_maximum));
            }
        }
        if !reasons.is_empty() {
            return reasons.join("; ");
        }
        // A miss is greater the more checks the agent has passed, so the nearest goes first.
        misses.sort_by(|(left, _), (right, _)| right.cmp(left));
        let nearest = nearest_miss(
            &shape.needs.demand,
            shape.amounts_with_new_volumes(),
            &misses,
        );
        format!("fits no template; with one agent of each, {nearest}")
    }

    /// The reason why a group whose template suits the tasks does not get enough machines for them.
    fn explain_limited_growth(
        &self,
        name: &GroupName,
        group: &Group,
        at_maximum: &mut BTreeSet<GroupName>,
    ) -> String {
        if self.is_backing_off(name, group) {
            return format!("the machines of {name} do not come");
        }
        // If the group's maximum allows more machines than one round may add, later rounds continue.
        if self.snapshot.headroom(name) > NEW_MACHINES_PER_ROUND_MAX {
            return format!("{name} grows by {NEW_MACHINES_PER_ROUND_MAX} at a time");
        }
        let is_switched_off = group.max == 0;
        if !is_switched_off {
            at_maximum.insert(name.clone());
        }
        format!("needs more than the maximum of {name}, {}", group.max)
    }
}
