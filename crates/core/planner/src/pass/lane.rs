//! The state that the planner keeps for one queue of waiting work during a *pass*, in which it goes once over all such
//! queues and finds resources (*room*) for them.
//!
//! A *demand* is the tasks that one app, or one run of a job, lacks. A *lane* is a queue of demands whose tasks need
//! the same of an agent. A *shape* describes those needs in one role, so a lane that may run in several roles has a
//! shape for each. A *node* is the planner's model of an agent.
//!
//! Where an app's next instance may go also depends on where its other instances are. So an app's shape includes their
//! locations. During the pass, the *planned tasks* are added to it: those that have room but are not launched yet.
//!
//! A lane serves one demand at a time. It either launches one task directly, or first gets a *claim*, which keeps room
//! on agents for its tasks. If the pool (the top-level role) has a price, a run must *bid* for the room from its
//! budget.

use std::iter::Peekable;

use regency_resources::{Milli, Resources};
use regency_state::model::Task;

use crate::cluster::{Cluster, Horizon, NodeIndex, PoolName, QuotaConsumer};
use crate::demand::{BidStatus, Demand, Lane};
use crate::placement::{Placement, PlacementRequest};
use crate::ranking::{NodeQueue, NodeRank};
use crate::room_rules::RoomRules;
use crate::shape::Shape;

/// A lane while it is being served.
pub(super) struct LaneState<'a> {
    // These fields describe the lane, and stay the same throughout the pass.
    /// A hash that identifies the lane's shapes as `build_shape` returns them, before any planned tasks are added.
    pub(super) shape_digest: u128,
    /// Builds the shape for a role, or returns `None` if the lane cannot run in that role.
    build_shape: Box<dyn Fn(&'a str) -> Option<Shape<'a>> + 'a>,
    /// All roles in which the lane may run, the preferred one first.
    pub(super) roles: &'a [String],
    /// The cpus, mem, disk and gpus that one task needs at least.
    pub(super) amounts: [Milli; 4],
    /// `None` for an app.
    pub(super) run_priority: Option<u8>,
    pub(super) submitter: Option<&'a str>,
    /// No demand of the lane has an earlier place in the order of submission.
    pub(super) lowest_sequence: u64,

    // These fields track how far the pass has got in the lane's queue.
    /// Demands are read lazily, because many lanes never get a turn.
    pub(super) has_read_first_demand: bool,
    /// The demand being served, less the tasks that have got room. `None` before the first and after the last.
    pub(super) current_demand: Option<Demand<'a>>,
    pub(super) further_demands: Peekable<Box<dyn Iterator<Item = Demand<'a>> + 'a>>,

    // These fields track the search for room.
    /// Those of `roles` in which the lane still competes in this pass.
    pub(super) open_roles: Vec<OpenRole<'a>>,
    /// The room that earlier passes have given the current demand.
    pub(super) promised: PromisedRoom,
    /// The resources that an app keeps for its restarting instances, one entry for each.
    pub(super) kept_room: Placement,
    /// Whether planned tasks of an app were added to the shapes in `open_roles`. If so, `shape_digest` no longer
    /// identifies those shapes, and a finding that the lane fits nowhere must not be cached under it.
    pub(super) has_planned_tasks: bool,
}

/// A role in which a lane still competes, with the results that the pass has cached for that role.
pub(super) struct OpenRole<'a> {
    pub(super) role: &'a str,
    /// Set once a task of the lane is known to fit on no agent. With `Soon`, it will not fit when pending offers and
    /// kills have ended; with `AfterJobs`, not even when all running jobs have ended too. `None` if it may fit.
    pub(super) fits_nowhere_at: Option<Horizon>,
    /// Built when it is first needed.
    pub(super) shape: Option<Shape<'a>>,
    /// The nodes that may have room for it now; `None` until they are ranked.
    pub(super) ranked_nodes: Option<NodeQueue<NodeRank>>,
    /// The lowest number of the app's instances on any node that would have room if it were not on offer to another
    /// framework.
    ///
    /// This helps to spread the app. For example, if the best free node has two instances and a node on offer has none,
    /// the launch waits briefly for that offer to end.
    pub(super) fewest_instances_on_offered_node: Option<usize>,
}

/// The room that an app or run has been given, and has not launched on yet.
#[derive(Debug, Default)]
pub(super) struct PromisedRoom {
    /// The node and the resources of its outstanding offers, once for each task. The node is `None` if
    /// the agent takes no tasks any more.
    pub(super) offered: Vec<(Option<NodeIndex>, Resources)>,
    /// The cpus of a run's claim, if that is assured: its room is free once pending kills and offers have ended.
    pub(super) claimed_cpus: Milli,
    /// Whether tasks have yet to leave the room of that claim.
    pub(super) is_claim_occupied: bool,
}

impl PromisedRoom {
    /// Reduces a demand by the tasks that fit into this room. With 2 cpus per task, offers for one task and a claim of
    /// 6 cpus reduce it by 4. A claim on occupied room does not reduce a demand that can launch without a claim: it
    /// gives way to room that is free now.
    pub(super) fn deduct_from(
        &self,
        demand: &mut Demand<'_>,
        cpus_per_task: Milli,
        n_roles: usize,
    ) {
        let gives_way = self.is_claim_occupied && !needs_claim(demand, n_roles);
        let n_claimed = if gives_way {
            0
        } else {
            self.claimed_cpus.0 / cpus_per_task.0.max(1)
        };
        let n_promised = self.offered.len() + n_claimed as usize;
        demand.count = demand.count.saturating_sub(n_promised);
        demand.restart.n_lacking = demand.restart.n_lacking.saturating_sub(n_promised);
    }
}

impl<'a> LaneState<'a> {
    /// A lane without the roles that `is_open` excludes.
    pub(super) fn new(lane: Lane<'a>, is_open: impl Fn(&str) -> bool) -> Self {
        let open_role = |role: &'a String| OpenRole {
            role,
            fits_nowhere_at: None,
            shape: None,
            ranked_nodes: None,
            fewest_instances_on_offered_node: None,
        };
        Self {
            shape_digest: lane.shape_digest,
            roles: lane.roles,
            amounts: lane.amounts,
            run_priority: lane.priority,
            submitter: lane.submitter,
            open_roles: lane
                .roles
                .iter()
                .filter(|it| is_open(it))
                .map(open_role)
                .collect(),
            current_demand: None,
            promised: PromisedRoom::default(),
            kept_room: Placement::new(),
            has_planned_tasks: false,
            has_read_first_demand: false,
            lowest_sequence: lane.sequence,
            build_shape: lane.shape,
            further_demands: lane.demands.peekable(),
        }
    }

    pub(super) fn is_app(&self) -> bool {
        self.run_priority.is_none()
    }

    pub(super) fn is_run(&self) -> bool {
        self.run_priority.is_some()
    }

    /// The serving instance that the current demand is to replace.
    pub(super) fn predecessor(&self) -> Option<&'a Task> {
        self.current_demand.as_ref()?.restart.predecessor
    }

    pub(super) fn open_role_names(&self) -> Vec<&'a str> {
        self.open_roles
            .iter()
            .map(|open_role| open_role.role)
            .collect()
    }

    pub(super) fn open_role(&self, role: &str) -> Option<&OpenRole<'a>> {
        self.open_roles.iter().find(|it| it.role == role)
    }

    /// Stops competing in these roles for the rest of the pass.
    pub(super) fn close_roles(&mut self, roles: &[&'a str]) {
        self.open_roles
            .retain(|open_role| !roles.contains(&open_role.role));
    }

    pub(super) fn forget_node_rankings(&mut self) {
        for open_role in &mut self.open_roles {
            open_role.ranked_nodes = None;
        }
    }

    /// The `fits_nowhere_at` of a role; `None` if the tasks may fit, or the role is closed.
    pub(super) fn no_fit_horizon(&self, role: &str) -> Option<Horizon> {
        self.open_role(role)?.fits_nowhere_at
    }

    pub(super) fn consumer(&self, role: &'a str) -> QuotaConsumer<'a> {
        QuotaConsumer {
            pool: PoolName::from_role(role),
            is_run: self.is_run(),
        }
    }

    pub(super) fn shape_without_planned_tasks(&self, role: &'a str) -> Option<Shape<'a>> {
        (self.build_shape)(role)
    }

    /// Builds the missing shapes, and closes the roles in which the lane cannot run.
    pub(super) fn build_shapes(&mut self, cluster: &Cluster<'a>) {
        for open_role in self.open_roles.iter_mut().filter(|it| it.shape.is_none()) {
            open_role.shape = (self.build_shape)(open_role.role);
            let Some(shape) = &mut open_role.shape else {
                continue;
            };
            // Only the shape of an app tracks instances. (`self.is_app()` cannot be called while `open_roles` is
            // borrowed.)
            let is_shape_of_app = shape.instances.is_some();
            if !is_shape_of_app {
                continue;
            }
            // An instance will launch on each outstanding offer, so constraints and spreading count it already.
            for (node_index, resources) in &self.promised.offered {
                if let Some(node) = node_index.map(|node_index| &cluster.nodes[node_index]) {
                    shape.record_placed_task(node.agent, node.host, resources);
                    self.has_planned_tasks = true;
                }
            }
        }
        self.open_roles.retain(|it| it.shape.is_some());
    }

    /// Records a planned task, so that constraints and spreading take it into account.
    pub(super) fn add_task_to_shapes(
        &mut self,
        cluster: &Cluster<'a>,
        node_index: NodeIndex,
        resources: &Resources,
    ) {
        let node = &cluster.nodes[node_index];
        for shape in self
            .open_roles
            .iter_mut()
            .filter_map(|it| it.shape.as_mut())
        {
            shape.record_placed_task(node.agent, node.host, resources);
        }
        // Only an app's shape counts the instances on each agent, so the flag stays unset for a run.
        self.has_planned_tasks |= self.is_app();
    }

    /// Whether the current demand runs for free in a role, bids, or cannot afford the role.
    pub(super) fn bid_in(&self, role: &str) -> BidStatus {
        if let Some(demand) = &self.current_demand
            && let Some(bidder) = &demand.bidder
        {
            bidder.bid_status(role, demand.n_required(), n_claimable_tasks(demand))
        } else {
            BidStatus::Free
        }
    }

    /// The tasks that the current demand could claim in a role. Call [`Self::build_shapes`] first. `None`
    /// if there is no demand, the role is closed, or the demand cannot pay.
    pub(super) fn placement_request(&self, role: &str) -> Option<PlacementRequest<'_, 'a>> {
        let demand = self.current_demand.as_ref()?;
        Some(PlacementRequest {
            shape: self.open_role(role)?.shape.as_ref()?,
            required: demand.n_required(),
            wanted: match self.bid_in(role) {
                BidStatus::Free => n_claimable_tasks(demand),
                BidStatus::Priced(bid) => bid.n_tasks,
                BidStatus::Unaffordable => return None,
            },
            is_gang: demand.is_gang,
            failed_on: &demand.failed_on,
            // The seed chooses the ports. It is the same in each pass, so that claims keep theirs.
            seed: self.shape_digest as u64,
        })
    }

    /// Where the current demand fits in a role. The cluster stays as it is.
    pub(super) fn find_placement(
        &self,
        cluster: &Cluster<'a>,
        role: &str,
        rules: RoomRules<'_>,
    ) -> Option<Placement> {
        if self.no_fit_horizon(role).is_some() {
            return None;
        }
        cluster.place(self.placement_request(role)?, rules).ok()
    }

    pub(super) fn must_claim_before_launch(&self) -> bool {
        let demand = self.current_demand.as_ref();
        demand.is_some_and(|demand| needs_claim(demand, self.roles.len()))
    }

    pub(super) fn has_further_demands(&mut self) -> bool {
        self.further_demands.peek().is_some()
    }
}

/// Whether a demand needs a claim. A direct launch places one task in the free room of one role. That is not enough to
/// choose among roles, start a gang (tasks that must start together), bid, or replace a serving instance.
fn needs_claim(demand: &Demand<'_>, n_roles: usize) -> bool {
    n_roles > 1 || demand.is_gang || demand.bidder.is_some() || demand.restart.predecessor.is_some()
}

/// The number of a demand's tasks that one claim can have. A gang starts together, so it claims all of them. Any other
/// demand claims no more than one log entry can launch (`batch_max`), and no more than the number of agents that a
/// claim may span, since each task may land on a different agent.
fn n_claimable_tasks(demand: &Demand<'_>) -> usize {
    if demand.is_gang {
        demand.count
    } else {
        demand
            .count
            .min(demand.batch_max.max(1))
            .min(regency_state::bounds::CLAIM_AGENTS_MAX)
    }
}
