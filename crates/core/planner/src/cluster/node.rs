//! One agent in the model, with its *room*: the resources that no task uses at a given [`Horizon`].
//!
//! The exact room is computed only when it is first needed.

use std::cell::OnceCell;

use regency_resources::{Milli, Resources};
use regency_state::model::Agent;
use regency_workload::constraint::Host;
use regency_workload::every_agent;
use regency_workload::fit::{Mismatch, SCALARS};

use super::Horizon;
use crate::shape::Shape;

/// The kinds of node, in order of preference. All are active, except in a [`Trial`](crate::Trial), which simulates
/// placements with machines added or removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeKind {
    /// An agent in use.
    Active,
    /// A machine that is requested.
    Booting,
    /// An agent that the scaler is removing, and could put to use again.
    Leaving,
    /// A machine that could be requested.
    New,
}

/// The resources of a node that tasks could get.
#[derive(Debug)]
pub(crate) struct NodeAvailability {
    /// Neither used nor offered.
    pub(crate) idle: Resources,
    /// Idle, in offers that no built-in framework will launch on, or used by tasks that are being killed.
    pub(crate) free_soon: Resources,
    /// Used by tasks of jobs that are not being killed, or set aside for runs.
    pub(crate) used_by_runs: Resources,
    /// Kept for particular waiting apps or runs: by stored claims on room that is about to be free, or only until
    /// this pass of the planner ends.
    pub(crate) claimed: Resources,
    /// Offered in this pass of the planner to frameworks that are not built in.
    pub(crate) newly_offered: Resources,
}

/// An agent, or a machine that could have one.
#[derive(Debug)]
pub struct Node<'a> {
    /// Its kind.
    pub kind: NodeKind,
    /// The real or expected agent.
    pub agent: &'a Agent,
    /// Its properties for constraints.
    pub host: &'a Host,
    /// Its agent group: a set of machines that the scaler adds and removes.
    pub group: Option<&'a str>,
    /// The tasks that were placed on it in the model.
    pub n_placed: usize,
    /// Whether tasks may be placed on it, and its room counts for guarantees.
    pub is_in_use: bool,
    /// Whether its agent is connected to this leader.
    pub(crate) is_attached: bool,
    pub(crate) has_gpus: bool,
    /// Upper bounds on the [`SCALARS`] (cpus, mem, disk, gpus) that are free soon. Comparing with them is cheap, and
    /// excludes most nodes before their exact room is computed.
    pub(super) free_soon_max: [Milli; 4],
    /// Upper bounds on the further [`SCALARS`] that are free when all runs have ended.
    pub(super) used_by_runs_max: [Milli; 4],
    availability: OnceCell<NodeAvailability>,
}

impl<'a> Node<'a> {
    /// A node without claims.
    #[must_use]
    pub fn new(kind: NodeKind, agent: &'a Agent, host: &'a Host, group: Option<&'a str>) -> Self {
        // Shared resources are not subtracted, since an upper bound may be too high but never too low.
        let unused = |name| {
            let exclusive = agent.allocated.entries().iter().filter(|it| !it.key.shared);
            let scalars = exclusive.filter_map(|resource| resource.scalar_sum());
            let used = scalars.filter(|(scalar_name, _)| *scalar_name == name);
            agent.total.scalar(name) - used.map(|(_, amount)| amount).sum()
        };
        Self {
            kind,
            agent,
            host,
            group,
            n_placed: 0,
            is_in_use: matches!(kind, NodeKind::Active | NodeKind::Booting),
            is_attached: true,
            has_gpus: !agent.total.scalar("gpus").is_zero(),
            free_soon_max: SCALARS.map(unused),
            used_by_runs_max: [Milli::ZERO; 4],
            availability: OnceCell::new(),
        }
    }

    /// Whether it has neither real nor placed tasks, beside those of apps on every agent.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.n_placed == 0 && !every_agent::has_ordinary_tasks(self.agent)
    }

    pub(crate) fn n_tasks(&self) -> usize {
        self.agent.tasks.len() + self.n_placed
    }

    /// Checks that one task has room on the node soon, ignoring quotas.
    ///
    /// # Errors
    /// The first requirement that is not met.
    pub fn check(&self, shape: &Shape<'_>) -> Result<(), Mismatch> {
        let room = self.unclaimed_room(Horizon::Soon);
        // The seed only chooses among the free ports, and that choice is discarded.
        let port_seed = 0;
        shape.fit(self.agent, self.host, &room, port_seed).map(drop)
    }

    /// False if a task of these [`SCALARS`] certainly has no room.
    pub(crate) fn may_have_room(&self, amounts: &[Milli; 4], horizon: Horizon) -> bool {
        (0..SCALARS.len()).all(|index| match horizon {
            Horizon::Now | Horizon::Soon => amounts[index] <= self.free_soon_max[index],
            Horizon::AfterJobs => {
                amounts[index] <= self.free_soon_max[index] + self.used_by_runs_max[index]
            }
        })
    }

    /// The room, including the part that is kept for waiting apps and runs.
    pub(crate) fn room_with_claims(&self, horizon: Horizon) -> Resources {
        let room = self.availability();
        match horizon {
            Horizon::Now => room.idle.clone(),
            Horizon::Soon => room.free_soon.clone(),
            Horizon::AfterJobs => &room.free_soon + &room.used_by_runs,
        }
    }

    pub(crate) fn unclaimed_room(&self, horizon: Horizon) -> Resources {
        self.room_with_claims(horizon)
            .saturating_sub(&self.availability().claimed)
    }

    /// The exact room. The first call computes its initial value from the agent alone. The module `bookings` then
    /// adjusts it for kills, tasks of jobs, claims and planned offers.
    pub(crate) fn availability(&self) -> &NodeAvailability {
        self.availability.get_or_init(|| {
            let free_soon = self
                .agent
                .total
                .saturating_sub(&self.agent.allocated)
                .non_shared();
            NodeAvailability {
                idle: free_soon.saturating_sub(&self.agent.offered),
                free_soon,
                used_by_runs: Resources::new(),
                claimed: Resources::new(),
                newly_offered: Resources::new(),
            }
        })
    }

    pub(super) fn availability_mut(&mut self) -> &mut NodeAvailability {
        // This call fills the cell if it is still empty.
        self.availability();
        self.availability.get_mut().expect("it was just computed")
    }

    pub(crate) fn has_reservations(&self) -> bool {
        let mut keys = self.agent.total.iter();
        keys.any(|(key, _)| !key.reservations.is_empty())
    }
}
