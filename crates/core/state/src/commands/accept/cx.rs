//! The working state of an ACCEPT while it is applied: remaining resources, counts and effects.

use regency_resources::Resources;
use regency_types::AgentId;

use crate::effect::Effect;
use crate::model::OperationOutcome;

/// An ACCEPT while it is applied.
pub(crate) struct AcceptCx {
    /// The agent of the offers.
    pub(crate) agent: AgentId,
    /// The role of the offers.
    pub(crate) role: String,
    /// The offered resources that are still unused.
    pub(crate) remaining: Resources,
    /// The resources that operations produced.
    pub(crate) converted: Resources,
    /// Tasks launched.
    pub(crate) n_launched: u64,
    /// Tasks refused.
    pub(crate) n_refused: u64,
    /// The effects for the leader.
    pub(crate) effects: Vec<Effect>,
    /// The outcomes of operations.
    pub(crate) operations: Vec<OperationOutcome>,
}
