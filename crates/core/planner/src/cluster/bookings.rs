//! The bookkeeping of the planner, which decides where the instances of apps and the runs of jobs get resources.
//!
//! In one *pass*, the planner makes many decisions on a [`Cluster`], its in-memory model of the agents and quotas. It
//! *books* each decision with a method of this file, so that later decisions see it. A decision is a launch, an offer,
//! a kill, or a *claim*, which sets resources aside for one waiting app or run. Most bookings have an inverse, so that
//! a search can try a change and take it back.
//!
//! A booking updates up to three places: the *node*, which represents one agent; the account of the *pool*, which is a
//! top-level role with its quota; and the *headroom*, the unused resources of the whole cluster. The headroom covers
//! only the resources that are charged to quotas; `count_charged` adds or subtracts that part.
//!
//! The model distinguishes between *room* (unused resources) that is there now and room that will be there soon. A
//! node's `idle` and `headroom.now` can be offered immediately. A node's `free_soon` and `headroom.soon` also include
//! the resources of tasks that are being killed, and of offers that may return from *outside* frameworks. Those are all
//! frameworks but the two built-in *engines*, which run apps and jobs.

use regency_resources::{Milli, Quantities, Resources, Sign, role};
use regency_state::model::{Claim, Offer, Task};
use regency_state::quota_amounts;
use regency_types::AgentId;
use regency_workload::fit::SCALARS;
use regency_workload::framework::JOBS;

use super::headroom::count_charged;
use super::{Cluster, NodeIndex, PoolName, RoomByNode};

/// The pool and the kind of work that resources are booked to. The kind matters because runs give
/// their resources back when they end, and apps need not end.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QuotaConsumer<'a> {
    pub(crate) pool: PoolName<'a>,
    pub(crate) is_run: bool,
}

impl<'a> QuotaConsumer<'a> {
    pub(crate) fn app(role: &'a str) -> Self {
        Self {
            pool: PoolName::from_role(role),
            is_run: false,
        }
    }

    pub(crate) fn from_claim(claim: &'a Claim) -> Self {
        Self {
            pool: PoolName::from_role(&claim.role),
            is_run: JOBS.has_id(claim.framework.as_str()),
        }
    }
}

impl<'a> Cluster<'a> {
    /// Counts the launch of one task in room that is there now.
    pub(crate) fn count_launched_task(
        &mut self,
        consumer: QuotaConsumer<'a>,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        self.remove_from_idle(node_index, resources);
        self.count_as_used(consumer, node_index, resources);
        self.nodes[node_index].n_placed += 1;
        self.pending_launches.insert((node_index, consumer.pool));
    }

    /// Counts an outstanding offer on which an engine will launch `n_tasks` tasks.
    pub(crate) fn count_engine_offer(&mut self, offer: &'a Offer, n_tasks: usize) {
        let consumer = QuotaConsumer {
            pool: PoolName::from_role(&offer.role),
            is_run: JOBS.has_id(offer.framework.as_str()),
        };
        if let Some(node_index) = self.usable_node_index_of(&offer.agent) {
            self.count_as_used(consumer, node_index, &offer.resources);
            self.nodes[node_index].n_placed += n_tasks;
            self.pending_launches.insert((node_index, consumer.pool));
            let account = self.account_mut(consumer.pool);
            // The offer now counts as used, so it must not count as offered too.
            account.offered = account.offered.less(&quota_amounts(&offer.resources));
        }
    }

    /// Counts an offer that this pass makes to an outside framework.
    pub(crate) fn count_new_outside_offer(
        &mut self,
        role: &str,
        agent: &AgentId,
        offer: &Resources,
    ) {
        if let Some(account) = self.accounts.get_mut(role::top(role)) {
            account.offered.add_all(&quota_amounts(offer));
        }
        if let Some(node_index) = self.usable_node_index_of(agent) {
            self.remove_from_idle(node_index, offer);
            self.nodes[node_index].availability_mut().newly_offered += offer;
        }
    }

    /// Removes resources from what can be offered in this pass.
    pub(crate) fn remove_from_idle(&mut self, node_index: NodeIndex, resources: &Resources) {
        let room = self.nodes[node_index].availability_mut();
        room.idle = room.idle.saturating_sub(resources);
        if let Some(headroom) = &mut self.headroom {
            count_charged(&mut headroom.now, Sign::Minus, resources);
        }
    }

    /// Takes resources from a node's `free_soon` and charges them to the consumer. `idle` stays as it is.
    pub(crate) fn count_as_used(
        &mut self,
        consumer: QuotaConsumer<'a>,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        let availability = self.nodes[node_index].availability_mut();
        availability.free_soon = availability.free_soon.saturating_sub(resources);
        self.change_use(Sign::Plus, consumer, Some(node_index), resources);
    }

    /// Undoes [`Self::count_as_used`].
    pub(crate) fn count_as_unused(
        &mut self,
        consumer: QuotaConsumer<'a>,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        self.nodes[node_index].availability_mut().free_soon += resources;
        self.change_use(Sign::Minus, consumer, Some(node_index), resources);
    }

    /// Books a claim: keeps resources from other apps and runs, and charges them to the consumer's quota.
    pub(crate) fn set_aside(
        &mut self,
        consumer: QuotaConsumer<'a>,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        self.change_set_aside(Sign::Plus, consumer, node_index, resources);
    }

    pub(crate) fn undo_set_aside(
        &mut self,
        consumer: QuotaConsumer<'a>,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        self.change_set_aside(Sign::Minus, consumer, node_index, resources);
    }

    pub(crate) fn set_aside_all(&mut self, consumer: QuotaConsumer<'a>, room: &RoomByNode) {
        for (node_index, resources) in room {
            self.set_aside(consumer, *node_index, resources);
        }
    }

    pub(crate) fn undo_set_aside_all(&mut self, consumer: QuotaConsumer<'a>, room: &RoomByNode) {
        for (node_index, resources) in room {
            self.undo_set_aside(consumer, *node_index, resources);
        }
    }

    /// Books a task as being killed, so that its room is free soon.
    pub(crate) fn count_as_ending(&mut self, task: &'a Task) {
        self.change_ending(Sign::Plus, task);
    }

    /// Undoes [`Self::count_as_ending`].
    pub(crate) fn count_as_running(&mut self, task: &'a Task) {
        self.change_ending(Sign::Minus, task);
    }

    fn change_set_aside(
        &mut self,
        sign: Sign,
        consumer: QuotaConsumer<'a>,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        let node = &mut self.nodes[node_index];
        change_resources(&mut node.availability_mut().claimed, sign, resources);
        // The headroom shrinks when the claimed resources grow, hence the opposite sign. `headroom.now` includes only
        // the agents that are connected to the leader.
        if node.is_attached
            && let Some(headroom) = &mut self.headroom
        {
            count_charged(&mut headroom.now, opposite(sign), resources);
        }
        self.change_use(sign, consumer, Some(node_index), resources);
    }

    /// With `Sign::Plus`, moves a task's resources from its pool's `used_soon` to `ending`, and adds them to its
    /// node's `free_soon`.
    fn change_ending(&mut self, sign: Sign, task: &'a Task) {
        let consumer = QuotaConsumer {
            pool: PoolName::from_role(&task.role),
            is_run: JOBS.has_id(task.key.framework.as_str()),
        };
        let node_index = self.usable_node_index_of(&task.agent);
        if let Some(node_index) = node_index {
            let node = &mut self.nodes[node_index];
            change_resources(
                &mut node.availability_mut().free_soon,
                sign,
                &task.resources,
            );
            change_upper_bounds(&mut node.free_soon_max, sign, &task.resources);
        }
        self.change_use(opposite(sign), consumer, node_index, &task.resources);
        let ending = &mut self.account_mut(consumer.pool).ending;
        change_amounts(ending, sign, &quota_amounts(&task.resources));
    }

    /// With `Sign::Plus`, charges resources to a consumer's quota and deducts them from `headroom.soon`. `node_index`
    /// is `None` if the planner cannot use their agent; such resources are not part of the headroom.
    fn change_use(
        &mut self,
        sign: Sign,
        consumer: QuotaConsumer<'a>,
        node_index: Option<NodeIndex>,
        resources: &Resources,
    ) {
        let used = &mut self.account_mut(consumer.pool).used_soon;
        change_amounts(used, sign, &quota_amounts(resources));
        if consumer.is_run {
            self.change_use_by_runs(sign, consumer.pool, node_index, resources);
        }
        let Some(node_index) = node_index else { return };
        self.changed_nodes.insert(node_index);
        if let Some(headroom) = &mut self.headroom {
            count_charged(&mut headroom.soon, opposite(sign), resources);
        }
    }

    /// Updates the sums of the resources that the tasks of runs, the *attempts*, will give back when they end. There is
    /// one sum for the pool, one for all nodes together, and one for the node.
    pub(super) fn change_use_by_runs(
        &mut self,
        sign: Sign,
        pool: PoolName<'a>,
        node_index: Option<NodeIndex>,
        resources: &Resources,
    ) {
        let amounts = quota_amounts(resources);
        change_amounts(&mut self.account_mut(pool).used_by_runs, sign, &amounts);
        let Some(node_index) = node_index else { return };
        let used_by_runs_on_all_nodes = &mut self.attempts.on_nodes;
        change_amounts(used_by_runs_on_all_nodes, sign, &amounts);
        let node = &mut self.nodes[node_index];
        change_resources(&mut node.availability_mut().used_by_runs, sign, resources);
        change_upper_bounds(&mut node.used_by_runs_max, sign, resources);
    }
}

const fn opposite(sign: Sign) -> Sign {
    match sign {
        Sign::Plus => Sign::Minus,
        Sign::Minus => Sign::Plus,
    }
}

fn change_resources(sum: &mut Resources, sign: Sign, resources: &Resources) {
    match sign {
        Sign::Plus => *sum += resources,
        Sign::Minus => *sum = sum.saturating_sub(resources),
    }
}

pub(super) fn change_amounts(sum: &mut Quantities, sign: Sign, amounts: &Quantities) {
    match sign {
        Sign::Plus => sum.add_all(amounts),
        Sign::Minus => *sum = sum.less(amounts),
    }
}

/// Updates a node's upper bounds on cpus, mem, disk and gpus, by which a search skips nodes that are too small.
fn change_upper_bounds(scalars: &mut [Milli; 4], sign: Sign, resources: &Resources) {
    for (scalar, name) in scalars.iter_mut().zip(SCALARS) {
        let amount = resources.scalar(name);
        *scalar = match sign {
            Sign::Plus => *scalar + amount,
            Sign::Minus => *scalar - amount,
        };
    }
}
