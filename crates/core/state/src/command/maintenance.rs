//! Commands of maintenance: the schedule, taking machines down and up, and inverse offers.

use regency_types::{AgentId, DurationMs, FrameworkId, OfferId};

use crate::model::{MachineId, MaintenanceWindow};

/// Replaces the whole maintenance schedule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UpdateMaintenance {
    /// All windows that are planned from now on.
    pub windows: Vec<MaintenanceWindow>,
}

/// Takes scheduled machines down: their agents are no longer registered, and their tasks have ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartMaintenance {
    /// The machines; the command applies to all of them or to none.
    pub machines: Vec<MachineId>,
}

/// Brings machines that are down back up, and removes them from the schedule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopMaintenance {
    /// The machines; the command applies to all of them or to none.
    pub machines: Vec<MachineId>,
}

/// Issues inverse offers for agents whose machines are going to be unavailable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssueInverseOffers {
    /// The frameworks to ask, each with the agent to vacate; stale plans are skipped.
    pub plans: Vec<(FrameworkId, AgentId)>,
    /// Life of the inverse offers; `None`: until answered or rescinded.
    pub timeout: Option<DurationMs>,
}

/// A framework accepts or declines inverse offers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnswerInverseOffers {
    /// The framework.
    pub framework: FrameworkId,
    /// The inverse offers; unknown ones are ignored.
    pub offers: Vec<OfferId>,
    /// Whether the framework agrees to vacate the agents.
    pub accepted: bool,
    /// The time for which the framework is not asked again.
    pub refuse_for: DurationMs,
}
