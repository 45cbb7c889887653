//! The command that joins scheduler calls and document writes into one atomic change.

use std::collections::BTreeMap;

use regency_resources::Resources;
use regency_types::{AgentId, DurationMs, FrameworkId, TaskKey};

use super::{AcceptOffers, AcknowledgeUpdate, DocumentWrite, KillTask};

/// Calls of a built-in framework with the documents that record them: all take effect, or none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Transaction {
    /// As in [`WriteDocuments`](super::WriteDocuments).
    pub writes: Vec<DocumentWrite>,
    /// An offer that has ended, or one refused task or operation, refuses the transaction and leaves no status.
    pub accepts: Vec<AcceptOffers>,
    /// The kill of a task that has ended or is unknown changes nothing.
    pub kills: Vec<KillTask>,
    /// That of a task that is being killed, has ended or is unknown changes nothing.
    pub withdrawals: Vec<Withdrawal>,
    /// The acknowledgement of an update that no longer waits changes nothing.
    pub acknowledgements: Vec<AcknowledgeUpdate>,
    /// Applied last and in this order, so they see the kills.
    pub claims: Vec<ClaimChange>,
}

/// The first half of a kill: the task counts as being killed, but its agent hears nothing until a [`KillTask`].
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
    /// Creates, replaces or renews it, and rescinds the offers that cut into it.
    Put(ClaimRequest),
    /// Offers all of it to its framework, whatever filters, shares and guarantees say. Refused unless all is free and
    /// within the limits of its role.
    Offer(String),
    /// Removes it, if it exists. Its offers stay.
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
