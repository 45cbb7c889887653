//! Faults that stop the agent from running new tasks, such as a full disk. They are sent to the masters with each pong,
//! and the masters then offer none of the agent's resources.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::metrics;

/// A condition under which no task is launched. In the order of [`metrics::FAULT_NAMES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fault {
    DiskFull,
    DiskReadOnly,
    DiskWriteFailed,
    DockerUnreachable,
    DiskFailing,
    DiskStalled,
    NoDescriptors,
    NoProcesses,
    AddressLost,
    Restarting,
}

impl Fault {
    fn name(self) -> &'static str {
        metrics::FAULT_NAMES[self as usize]
    }

    /// Whether it makes any launch fail, whatever the task.
    const fn prevents_launches(self) -> bool {
        match self {
            Self::DiskFull
            | Self::DiskReadOnly
            | Self::DiskWriteFailed
            | Self::DiskFailing
            | Self::DiskStalled
            | Self::NoDescriptors
            | Self::NoProcesses => true,
            Self::DockerUnreachable | Self::AddressLost | Self::Restarting => false,
        }
    }
}

/// The present faults, each with its cause.
#[derive(Debug, Default)]
pub(crate) struct Faults(Mutex<BTreeMap<Fault, String>>);

impl Faults {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Fault, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a fault with its cause, or clears it. Changes are logged.
    pub(crate) fn set(&self, fault: Fault, cause: Option<String>) {
        let name = fault.name();
        ::metrics::gauge!(metrics::FAULTS, metrics::FAULT => name).set(u8::from(cause.is_some()));
        match cause {
            Some(cause) => {
                let is_new = self.lock().insert(fault, cause.clone()).is_none();
                if is_new {
                    tracing::error!(fault = name, cause, "agent takes no new tasks");
                }
            }
            None => {
                let was_set = self.lock().remove(&fault).is_some();
                if was_set {
                    tracing::info!(fault = name, "agent fault cleared");
                }
            }
        }
    }

    pub(crate) fn has(&self, fault: Fault) -> bool {
        self.lock().contains_key(&fault)
    }

    /// Whether a launch that fails now does so for the agent's own cause.
    pub(crate) fn prevent_launches(&self) -> bool {
        self.lock().keys().any(|fault| fault.prevents_launches())
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.lock().keys().map(|it| it.name().to_owned()).collect()
    }

    /// One line for each fault, with its cause; empty if there is no fault.
    pub(crate) fn describe(&self) -> String {
        let faults = self.lock();
        let lines = faults
            .iter()
            .map(|(fault, cause)| format!("{}: {cause}", fault.name()));
        lines.collect::<Vec<_>>().join("\n")
    }
}
