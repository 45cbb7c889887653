//! Records of maintenance: machines, windows of unavailability, inverse offers and their answers.

use std::fmt;

use regency_types::{AgentId, ClusterTime, FrameworkId, OfferId, WallTime};

/// A machine by host name, ip or both, as operators name it.
///
/// A part that is left out does not matter: a name alone means every agent of that host name.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineId {
    /// In lower case.
    pub hostname: Option<String>,
    /// As text.
    pub ip: Option<String>,
}

/// As Mesos writes it: the JSON form.
impl fmt::Display for MachineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [("hostname", &self.hostname), ("ip", &self.ip)];
        let given = parts
            .into_iter()
            .filter_map(|(key, value)| Some(format!("{key:?}:{:?}", value.as_ref()?)));
        write!(f, "{{{}}}", given.collect::<Vec<_>>().join(","))
    }
}

/// The period in which a machine is unavailable. No rule of the state waits for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unavailability {
    /// The start, in wall-clock nanoseconds since the Unix epoch.
    pub start_ns: i64,
    /// The duration in nanoseconds; `None` means indefinitely.
    pub duration_ns: Option<i64>,
}

/// Machines that share one period of unavailability.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MaintenanceWindow {
    /// At least one; each is in one window only.
    pub machines: Vec<MachineId>,
    /// The period.
    pub unavailability: Unavailability,
}

/// A machine in a maintenance schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScheduledMachine {
    /// The period in which the machine is unavailable.
    pub unavailability: Unavailability,
    /// Whether the machine was taken down. Its agents are then not registered, and may not register.
    pub down: bool,
}

/// A request that a framework vacate an agent before maintenance. At most one is outstanding for each
/// framework and agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InverseOffer {
    /// Its number, of the same counter as those of offers.
    pub id: OfferId,
    /// The framework that is asked.
    pub framework: FrameworkId,
    /// The agent to vacate.
    pub agent: AgentId,
    /// The period in which the agent's machine will be unavailable.
    pub unavailability: Unavailability,
    /// The expiry time; `None` means never.
    pub deadline: Option<ClusterTime>,
    /// The creation time, for display.
    pub created_at: WallTime,
}

/// A framework's latest answer to the inverse offers for an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InverseAnswer {
    /// Whether the framework agreed to vacate the agent; otherwise it declined.
    pub accepted: bool,
    /// The time of the answer, for display.
    pub wall: WallTime,
    /// The framework gets no new inverse offer for the agent before this time.
    pub until: ClusterTime,
}
