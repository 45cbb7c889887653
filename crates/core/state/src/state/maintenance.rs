//! Accessors of [`State`] for the maintenance schedule and the machines in it.

use imbl::{OrdMap, Vector};

use crate::model::{AgentSpec, MachineId, MaintenanceWindow, ScheduledMachine, Unavailability};
use crate::state::State;

impl State {
    /// The maintenance schedule.
    pub fn maintenance_windows(&self) -> impl DoubleEndedIterator<Item = &MaintenanceWindow> {
        self.maintenance_windows.iter()
    }

    /// All machines in the maintenance schedule.
    pub fn machines(&self) -> impl DoubleEndedIterator<Item = (&MachineId, &ScheduledMachine)> {
        self.scheduled_machines.iter()
    }

    /// The machine that an agent of this description is on, if it is in the maintenance schedule. If several
    /// entries match, one that is down wins. After that, a match by host name and IP precedes one by host name, and
    /// then by IP.
    #[must_use]
    pub fn scheduled_machine_of(
        &self,
        spec: &AgentSpec,
    ) -> Option<(&MachineId, &ScheduledMachine)> {
        if self.scheduled_machines.is_empty() {
            return None;
        }
        let names = spec.machine_ids();
        let matching: Vec<_> = names
            .iter()
            .filter_map(|name| self.scheduled_machines.get_key_value(name))
            .collect();
        let down = matching.iter().find(|(_, machine)| machine.down);
        down.or(matching.first()).copied()
    }

    /// Returns the scheduled unavailability, if any, of the machine of an agent with this description.
    #[must_use]
    pub fn unavailability_of(&self, spec: &AgentSpec) -> Option<Unavailability> {
        let (_, machine) = self.scheduled_machine_of(spec)?;
        Some(machine.unavailability)
    }

    /// Replaces the schedule. `is_down` says which of its machines are down.
    pub(crate) fn set_maintenance_windows(
        &mut self,
        windows: Vector<MaintenanceWindow>,
        is_down: impl Fn(&MachineId) -> bool,
    ) {
        self.scheduled_machines = OrdMap::new();
        for window in &windows {
            for name in &window.machines {
                let machine = ScheduledMachine {
                    unavailability: window.unavailability,
                    down: is_down(name),
                };
                self.scheduled_machines.insert(name.clone(), machine);
            }
        }
        self.maintenance_windows = windows;
    }
}
