//! Effects: the work that an applied entry leaves for the leader, such as sending events and waking the allocator.
//!
//! Effects are hints for speed; the state is authoritative. Followers drop them and a leader may die before it acts, so
//! each variant documents (*After a failover:*) how a new leader finds the same work from the state.

use std::sync::Arc;

use regency_types::{AgentId, FrameworkId, OfferId, OperationKey, StreamId, TaskKey};

use crate::model::{ExecutorKey, MasterStatus, Offer, RefusedOperation};

/// The reason for which the leader closes a framework's stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseReason {
    /// A newer subscription took its place: ERROR "Framework failed over" first.
    FailedOver,
    /// The framework was removed: the stream ends.
    Removed,
}

/// One thing for the leader to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Send the offers to the framework's stream. *After a failover:* a subscription is sent all
    /// outstanding offers of its framework.
    SendOffers {
        /// The framework.
        framework: FrameworkId,
        /// The offers, in ascending order.
        offers: Vec<OfferId>,
    },
    /// Notify the framework that an offer is no longer valid. *After a failover:* a subscription is sent only the
    /// outstanding offers; any other offer is gone.
    SendRescind {
        /// The framework.
        framework: FrameworkId,
        /// The offer.
        offer: OfferId,
    },
    /// Send the inverse offers to the framework's stream. *After a failover:* a subscription is sent all
    /// outstanding ones of its framework.
    SendInverseOffers {
        /// The framework.
        framework: FrameworkId,
        /// The offers, in ascending order.
        offers: Vec<OfferId>,
    },
    /// Notify the framework that an inverse offer is no longer valid. *After a failover:* as with offers.
    SendRescindInverse {
        /// The framework.
        framework: FrameworkId,
        /// The offer.
        offer: OfferId,
    },
    /// Send the task's oldest unacknowledged update. *After a failover:* the leader sends that update of every task at
    /// a subscription, and with a back-off until it is acknowledged.
    SendUpdate {
        /// The task.
        task: TaskKey,
    },
    /// Send a status that the masters generated. *After a failover:* statuses of refused launches are retained and sent
    /// at a subscription; the others only repeat the task's state, which a reconciliation returns.
    SendStatus {
        /// The framework.
        framework: FrameworkId,
        /// The status.
        status: MasterStatus,
    },
    /// Answer a launch that was refused with the state of the living task that has its id. *After a failover:* a
    /// reconciliation gives the same answer.
    SendTaskState {
        /// The task.
        task: TaskKey,
        /// The reason why the launch was refused.
        message: String,
    },
    /// Notify the framework that an operation finished. *After a failover:* the leader sends every unacknowledged
    /// operation at a subscription and with a back-off.
    SendOperation {
        /// The operation.
        operation: OperationKey,
    },
    /// Notify the framework that an operation was refused. *After a failover:* retained and sent at a subscription,
    /// like statuses of refused launches.
    SendRefusedOperation {
        /// The framework.
        framework: FrameworkId,
        /// The refused operation.
        refused: RefusedOperation,
    },
    /// Notify every subscribed framework that the agent is lost. *After a failover:* not sent; Mesos promises this
    /// event at most once, and the statuses of the agent's tasks inform the affected frameworks.
    SendFailure {
        /// The agent.
        agent: AgentId,
    },
    /// Notify the framework that one of its executors is gone. *After a failover:* not sent, as in Mesos; the statuses
    /// of the executor's tasks show what was lost with it.
    SendExecutorExit {
        /// The executor.
        executor: ExecutorKey,
        /// The agent that the executor ran on.
        agent: AgentId,
        /// The exit status of the executor's process, if it was observed.
        status: Option<i32>,
    },
    /// Send the agent the commands it has not been sent. *After a failover:* an agent that connects is sent all
    /// commands that it has not confirmed.
    SyncAgent {
        /// The agent.
        agent: AgentId,
    },
    /// End the connection of an agent that was removed. *After a failover:* the agent is refused when it connects.
    DetachAgent {
        /// The agent.
        agent: AgentId,
    },
    /// End a framework's stream. *After a failover:* a new leader has no stream of an older subscription.
    CloseStream {
        /// The framework.
        framework: FrameworkId,
        /// The subscription.
        stream: StreamId,
        /// The reason.
        reason: CloseReason,
    },
    /// Something became available or wanted: allocate soon. *After a failover:* a term begins with an
    /// allocation, and one runs every interval.
    WakeAllocator,
    /// Some of this agent's resources became free: offer them to waiting frameworks. *After a failover:* as above.
    ReofferAgent {
        /// The agent.
        agent: AgentId,
    },
    /// A framework declined these offers: offer their agents to other waiting frameworks, and try this framework last.
    /// *After a failover:* as above; the order of frameworks may be lost.
    ReofferDeclined {
        /// The offers.
        offers: Vec<Arc<Offer>>,
    },
}
