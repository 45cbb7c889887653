//! The record of a framework: description, subscription, decline filters, and what is kept after its removal.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet, Vector};
use regency_resources::Resources;
use regency_types::{
    AgentId, ClusterTime, DurationMs, FrameworkId, OfferId, StreamId, TaskId, Term, WallTime,
};

use super::operation::RefusedOperation;
use super::task::{MasterStatus, Task};

/// The capabilities of a framework that the masters act on; the others stay in its encoded `FrameworkInfo`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "each is one capability of Mesos"
)]
pub struct Capabilities {
    /// PARTITION_AWARE: is sent DROPPED, UNREACHABLE, GONE and UNKNOWN instead of LOST.
    pub partition_aware: bool,
    /// MULTI_ROLE: uses `roles`, and sees `allocation_info`.
    pub multi_role: bool,
    /// GPU_RESOURCES: may be offered agents with GPUs.
    pub gpu_resources: bool,
    /// REVOCABLE_RESOURCES.
    pub revocable_resources: bool,
    /// SHARED_RESOURCES.
    pub shared_resources: bool,
    /// RESERVATION_REFINEMENT: sees the new resource format.
    pub reservation_refinement: bool,
    /// TASK_KILLING_STATE: receives TASK_KILLING updates.
    pub task_killing_state: bool,
    /// REGION_AWARE: may be offered agents of another region.
    pub region_aware: bool,
}

/// A framework's description of itself, as its subscription carries it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrameworkSpec {
    /// The encoded `mesos.v1.FrameworkInfo` as the scheduler sent it.
    pub info: Bytes,
    /// Name for people.
    pub name: String,
    /// User its tasks run as.
    pub user: String,
    /// Authenticated or claimed principal; may never change.
    pub principal: Option<String>,
    /// Roles it subscribes to, at least one.
    pub roles: BTreeSet<String>,
    /// The time for which the framework may be disconnected before it is removed.
    pub failover_timeout: DurationMs,
    /// Whether it asked for checkpointing (echoed; our agents checkpoint all).
    pub checkpoint: bool,
    /// The framework's capabilities.
    pub capabilities: Capabilities,
    /// The encoded `mesos.v1.scheduler.OfferConstraints`: which agents it wants offers of. Empty for
    /// all.
    pub offer_constraints: Bytes,
}

/// The subscription state of a framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FrameworkPhase {
    /// It subscribed; whether its stream is open at this moment is known only to the leader.
    Subscribed {
        /// The current subscription.
        stream: StreamId,
    },
    /// A leader saw its stream end. Its tasks run on; it has no offers and no filters.
    Disconnected {
        /// Since when.
        since: ClusterTime,
        /// The end of the failover timeout.
        deadline: ClusterTime,
    },
}

/// Resources of one agent that a framework does not want for a while.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Filter {
    /// The role the refused offer was made to.
    pub role: String,
    /// The declined resources; an offer contained in them is not made.
    pub refused: Resources,
    /// Until when.
    pub until: ClusterTime,
}

/// A framework that has not ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Framework {
    /// Its id, stable for its life.
    pub id: FrameworkId,
    /// The framework's description of itself.
    pub spec: FrameworkSpec,
    /// Roles for which it wants no offers now; a subset of its roles.
    pub suppressed: BTreeSet<String>,
    /// The number of times that the framework has updated its description. Offers planned for an earlier description
    /// are not made.
    pub description_version: u64,
    /// Whether the framework is subscribed or disconnected.
    pub phase: FrameworkPhase,
    /// Whether the framework has shown that it knows its id, by any call after its first SUBSCRIBED. Otherwise it may
    /// never have received that event, and may have subscribed again under another id.
    pub has_used_its_id: bool,
    /// The term of its last subscription; 0 before the first.
    pub subscribed_term: Term,
    /// The time of the first subscription, for display.
    pub registered: WallTime,
    /// The time of the last resubscription, for display.
    pub reregistered: Option<WallTime>,
    /// Its tasks that are not completed.
    pub tasks: OrdSet<TaskId>,
    /// Its outstanding offers.
    pub offers: OrdSet<OfferId>,
    /// Inverse offers that it has not answered.
    pub inverse_offers: OrdSet<OfferId>,
    /// Its decline filters, oldest first within an agent.
    pub filters: OrdMap<AgentId, Vec<Filter>>,
    /// The number of the framework's tasks with an unacknowledged update.
    pub n_unacked: u64,
    /// Tasks that ended and were acknowledged, newest last, bounded.
    pub completed_tasks: Vector<Arc<Task>>,
    /// Statuses of refused launches and lost tasks, sent again at a subscription since they cannot be
    /// acknowledged; bounded in number and age.
    pub statuses_to_resend: Vector<(ClusterTime, MasterStatus)>,
    /// Operations that were not carried out, sent again at a subscription like `statuses_to_resend`; bounded
    /// in number and age.
    pub refused_operations: Vector<(ClusterTime, RefusedOperation)>,
}

impl Framework {
    /// Whether it is subscribed as far as the replicated state knows.
    #[must_use]
    pub fn is_subscribed(&self) -> bool {
        matches!(self.phase, FrameworkPhase::Subscribed { .. })
    }

    /// Whether it is known only from what an agent reported after a restore, and has not subscribed yet.
    #[must_use]
    pub fn is_recovered(&self) -> bool {
        self.subscribed_term == Term(0) && !self.is_subscribed()
    }

    /// Whether it was recovered without a description, so that its subscription sets principal and user.
    #[must_use]
    pub fn is_undescribed(&self) -> bool {
        self.is_recovered() && self.spec.info.is_empty()
    }

    /// The current subscription, while there is one.
    #[must_use]
    pub fn stream(&self) -> Option<StreamId> {
        match self.phase {
            FrameworkPhase::Subscribed { stream } => Some(stream),
            FrameworkPhase::Disconnected { .. } => None,
        }
    }
}

/// The record of a removed framework, kept for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CompletedFramework {
    /// The framework as it last was; no offers, filters or tasks that are not completed.
    pub framework: Framework,
    /// The time of the removal.
    pub unregistered: WallTime,
}
