//! The machines that a group needs without any work: its minimum, and its *spare* agents, the empty ones that it
//! keeps ready.
//!
//! They are counted in a *trial*, a what-if copy of the cluster whose *nodes* include leaving agents and new
//! machines. Taking such a node into use makes the scaler keep that agent, or request that machine.

use regency_planner::{Node, NodeKind, PendingTasks, Trial};

use super::{GroupSizer, count_spare_nodes, fits_empty_agent};
use crate::document::Group;
use crate::name::{GroupName, MachineName};

impl GroupSizer<'_, '_> {
    /// Takes nodes of a group into use until it has its minimum and its spare agents.
    pub(super) fn add_minimum_and_spares(
        &self,
        trial: &mut Trial<'_>,
        name: &GroupName,
        group: &Group,
    ) {
        // Booting machines are left out, because they already count as staying.
        let is_addable = |node: &Node<'_>| {
            node.group == Some(name.as_str())
                && matches!(node.kind, NodeKind::Leaving | NodeKind::New)
        };
        let n_added = trial
            .nodes()
            .iter()
            .filter(|node| is_addable(node) && node.is_in_use)
            .count();
        let mut size = self.n_staying(name) + n_added;
        let mut n_spares = count_spare_nodes(trial, name);
        for node_index in 0..trial.nodes().len() {
            let node = &trial.nodes()[node_index];
            let is_below_minimum = size < group.min as usize;
            let lacks_spares = n_spares < group.spare as usize;
            let is_needed = is_below_minimum || (lacks_spares && node.is_empty());
            if is_needed && is_addable(node) && !node.is_in_use {
                size += 1;
                if node.is_empty() {
                    n_spares += 1;
                }
                trial.set_in_use(node_index, true);
            }
        }
    }

    /// The failed machine requests of a group that neither its minimum nor its spare agents need.
    pub(super) fn needless_requests(
        &self,
        trial: &Trial<'_>,
        name: &GroupName,
        group: &Group,
        tasks_without_room: &[&PendingTasks<'_>],
    ) -> Vec<MachineName> {
        let members = self
            .snapshot
            .members_in(name)
            .filter(|member| member.is_staying());
        let (failed, not_failed): (Vec<_>, Vec<_>) =
            members.partition(|member| self.has_create_failed(member));
        let is_awaited_by_work =
            |node: &Node<'_>| node.kind != NodeKind::Active && node.n_placed > 0;
        if failed.is_empty() {
            return Vec::new();
        }
        // Cancelling the failed requests ends the group's backoff. Work that waits for a machine, even of another
        // group, would then choose the failing group again.
        if trial.nodes().iter().any(is_awaited_by_work) {
            return Vec::new();
        }
        let (agent, host) = self.template_agent(name, group);
        let could_serve_waiting_work = tasks_without_room
            .iter()
            .any(|tasks| fits_empty_agent(tasks, &agent, &host));
        if could_serve_waiting_work {
            return Vec::new();
        }
        let n_below_minimum = (group.min as usize).saturating_sub(not_failed.len());
        let n_missing_spares =
            (group.spare as usize).saturating_sub(count_spare_nodes(trial, name));
        let n_needed = n_below_minimum.max(n_missing_spares);
        let needless = failed.iter().skip(n_needed);
        needless.map(|member| member.name.clone()).collect()
    }
}
