//! The command that joins scheduler calls and document writes into one atomic change.
//!
//! A *document* is a versioned value under a key, such as the record of a job's run. A *claim* keeps resources on
//! named agents for its *owner*, a waiting run or app.

use std::collections::BTreeMap;

use regency_resources::Resources;
use regency_types::{AgentId, DurationMs, FrameworkId, TaskKey};

use super::{AcceptOffers, AcknowledgeUpdate, DocumentWrite, KillTask};

/// Calls of a built-in framework with the documents that record them: all take effect, or none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transaction {
    /// The documents to write, as in [`WriteDocuments`](super::WriteDocuments).
    pub writes: Vec<DocumentWrite>,
    /// The offers to accept. An offer that has ended, or one refused task or operation, refuses the transaction and
    /// leaves no status.
    pub accepts: Vec<AcceptOffers>,
    /// The tasks to kill. A task that has ended or is unknown is skipped.
    pub kills: Vec<KillTask>,
    /// The tasks to mark for a later kill. A task that is being killed, has ended or is unknown is skipped.
    pub withdrawals: Vec<Withdrawal>,
    /// The updates to acknowledge. An update that is no longer pending is skipped.
    pub acknowledgements: Vec<AcknowledgeUpdate>,
    /// The changes of claims. They are applied last and in this order, so they see the kills.
    pub claims: Vec<ClaimChange>,
}

/// The first half of a kill: the task counts as being killed, but its agent gets no command until a [`KillTask`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Withdrawal {
    /// The task.
    pub task: TaskKey,
    /// The time until that kill is due.
    pub delay: DurationMs,
}

/// A change of the [`Claim`](crate::model::Claim) of one owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClaimChange {
    /// Creates, replaces or renews a claim, and rescinds the offers that hold resources which the claim needs.
    Put(ClaimRequest),
    /// Offers the whole claim of this owner to its framework, regardless of filters, shares and guarantees. Refused
    /// unless all of it is free and within the limits of its role.
    Offer(String),
    /// Removes the claim of this owner, if there is one. Its offers stay.
    Release(String),
}

/// The fields of a [`Claim`](crate::model::Claim) that its owner chooses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimRequest {
    /// The key of the claim.
    pub owner: String,
    /// The framework that the resources will be offered to.
    pub framework: FrameworkId,
    /// The role of those offers.
    pub role: String,
    /// If set, the transaction is refused unless the resources are free or their tasks are being killed. So no task is
    /// killed for a claim that another launch has made useless.
    pub is_assured: bool,
    /// The resources on each agent.
    pub resources: BTreeMap<AgentId, Resources>,
}
