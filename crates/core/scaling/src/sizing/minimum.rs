//! The machines that an agent group needs even without any work: its minimum size, and its *spare* agents, the empty
//! ones that it keeps ready. After the scaler has planned machines for waiting work, it adds these machines, and
//! selects the failed machine requests that it can cancel because nothing needs them.
//!
//! The *members* of a group are its machines. A member is *leaving* if the scaler is removing its agent. It is
//! *staying* if it is booting (requested, but still without an agent), or has an agent that is not leaving.
//!
//! The scaler plans in a *trial*, a what-if copy of the cluster whose *nodes* include leaving agents and machines that
//! could be requested. Taking such a node into use makes the scaler keep that agent, or request that machine.

use regency_planner::{Node, NodeKind, PendingTasks, Trial};
use regency_resources::Quantities;

use super::guarantees::uncovered_resources_of;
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

    /// Returns the machine requests of a group that the scaler should cancel: those whose creation has failed, and that
    /// are needed neither for the minimum nor as spare agents. Nothing is cancelled while work waits for a machine, or
    /// while one of `tasks_without_room` would fit on a new machine of this group. The same holds for the
    /// `uncovered_guarantees`, which are those from before any machine was added for them.
    pub(super) fn needless_requests(
        &self,
        trial: &Trial<'_>,
        name: &GroupName,
        group: &Group,
        tasks_without_room: &[&PendingTasks<'_>],
        uncovered_guarantees: &Quantities,
    ) -> Vec<MachineName> {
        let members = self
            .snapshot
            .members_in(name)
            .filter(|member| member.is_staying());
        let (failed, not_failed): (Vec<_>, Vec<_>) =
            members.partition(|member| self.has_create_failed(member));
        if failed.is_empty() {
            return Vec::new();
        }
        // The failed requests are kept while work waits for a machine, even one of another group. Otherwise the group's
        // backoff would end with them, and that work would choose the failing group again.
        let is_awaited_by_work =
            |node: &Node<'_>| node.kind != NodeKind::Active && node.n_placed > 0;
        if trial.nodes().iter().any(is_awaited_by_work) {
            return Vec::new();
        }
        let (agent, host) = self.template_agent(name, group);
        let could_serve_waiting_work = tasks_without_room
            .iter()
            .any(|tasks| fits_empty_agent(tasks, &agent, &host));
        let could_cover_guarantees = uncovered_resources_of(&agent, uncovered_guarantees)
            .next()
            .is_some();
        if could_serve_waiting_work || could_cover_guarantees {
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
