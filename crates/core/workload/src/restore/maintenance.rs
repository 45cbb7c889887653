//! The maintenance schedule of a restored backup.
//!
//! The original cluster may have ended the maintenance after the backup. So each scheduled machine is *held*: moved
//! from the schedule into a document, until an operator resumes or discards it. Those documents are a stored format.

use std::fmt;

use regency_state::model::{MachineId, MaintenanceWindow, Unavailability};
use regency_state::{
    Command, DocumentWrite, StartMaintenance, State, StopMaintenance, UpdateMaintenance,
};
use serde::{Deserialize, Serialize};

use super::HOLDS_PER_ENTRY_MAX;
use crate::document;

pub(super) const MAINTENANCE_PREFIX: &str = "restore/maintenance/";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct HeldMaintenance {
    hostname: Option<String>,
    ip: Option<String>,
    start_ns: i64,
    duration_ns: Option<i64>,
    is_down: bool,
}

impl HeldMaintenance {
    pub(super) fn name(&self) -> &str {
        self.hostname
            .as_deref()
            .or(self.ip.as_deref())
            .unwrap_or_default()
    }

    /// Whether an operator has scheduled the machine again.
    pub(super) fn is_superseded(&self, state: &State) -> bool {
        state
            .machines()
            .any(|(id, _)| id.hostname == self.hostname && id.ip == self.ip)
    }
}

impl fmt::Display for HeldMaintenance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = if self.is_down {
            "takes it down and ends its tasks"
        } else {
            "schedules its window"
        };
        write!(f, "the maintenance of machine {} ({effect})", self.name())
    }
}

/// The writes that save each scheduled machine as a hold.
pub(super) fn hold_writes(state: &State) -> Vec<DocumentWrite> {
    let machines = state.machines().map(|(id, machine)| {
        let hold = HeldMaintenance {
            hostname: id.hostname.clone(),
            ip: id.ip.clone(),
            start_ns: machine.unavailability.start_ns,
            duration_ns: machine.unavailability.duration_ns,
            is_down: machine.down,
        };
        let hostname = id.hostname.as_deref().unwrap_or_default();
        let ip = id.ip.as_deref().unwrap_or_default();
        document::put(
            state,
            format!("{MAINTENANCE_PREFIX}{hostname}@{ip}"),
            &hold,
            None,
        )
    });
    machines.collect()
}

/// The log entries that bring all machines up and empty the schedule.
pub(super) fn clearing_commands(state: &State) -> Vec<Command> {
    let mut entries = Vec::new();
    let down: Vec<_> = state
        .machines()
        .filter(|(_, it)| it.down)
        .map(|(id, _)| id.clone())
        .collect();
    for machines in down.chunks(HOLDS_PER_ENTRY_MAX) {
        entries.push(Command::StopMaintenance(StopMaintenance {
            machines: machines.to_vec(),
        }));
    }
    if state.machines().next().is_some() {
        entries.push(Command::UpdateMaintenance(UpdateMaintenance {
            windows: Vec::new(),
        }));
    }
    entries
}

/// Adds machines to the present schedule.
pub(super) fn scheduling_commands(state: &State, holds: Vec<HeldMaintenance>) -> Vec<Command> {
    let mut windows: Vec<_> = state.maintenance_windows().cloned().collect();
    let mut down = Vec::new();
    for hold in holds {
        let unavailability = Unavailability {
            start_ns: hold.start_ns,
            duration_ns: hold.duration_ns,
        };
        let machine = MachineId {
            hostname: hold.hostname,
            ip: hold.ip,
        };
        if hold.is_down {
            down.push(machine.clone());
        }
        match windows
            .iter_mut()
            .find(|it| it.unavailability == unavailability)
        {
            Some(window) => window.machines.push(machine),
            None => windows.push(MaintenanceWindow {
                machines: vec![machine],
                unavailability,
            }),
        }
    }
    let mut commands = vec![Command::UpdateMaintenance(UpdateMaintenance { windows })];
    if !down.is_empty() {
        commands.push(Command::StartMaintenance(StartMaintenance {
            machines: down,
        }));
    }
    commands
}
