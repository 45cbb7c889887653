//! Automatic scaling of apps and of agent groups, and the state that it shares with the HTTP handlers.
//!
//! The *autoscaler* chooses the instance counts of apps from their load. The *scaler* grows and shrinks *agent groups*,
//! which are sets of machines. It does so through the operator's *machine program* (`--machine-program`), which creates
//! and destroys machines. The leader runs each of the two in a loop of *rounds*, and restarts a loop that fails.
//!
//! | file | job |
//! |---|---|
//! | `apps` | the rounds of [`regency_services::autoscaler`] |
//! | `prometheus`, `statistics` | its two sources of load |
//! | `groups` | the rounds of [`regency_scaling`] |
//! | `program` | the processes of the operator's machine program |

mod apps;
mod groups;
mod program;
mod prometheus;
pub(crate) mod statistics;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use regency_api::scaling::GroupList;
use regency_services::autoscaler::Autoscaler;
use tokio::sync::{Notify, watch};

pub(crate) use self::apps::AutoscaleRounds;
pub(crate) use self::groups::GroupRounds;
use self::program::MachineProgram;
use self::prometheus::Prometheus;
use crate::flags::{MasterFlags, ScalingFlags};

/// The state that the HTTP handlers and the two loops share.
#[derive(Debug)]
pub(crate) struct Scaling {
    pub(crate) flags: ScalingFlags,
    prometheus: Option<Prometheus>,
    program: Option<MachineProgram>,
    autoscaler: Mutex<Autoscaler>,
    /// The report of the last round of agent groups; `None` before the first round of a term.
    pub(crate) last_round: watch::Sender<Option<Arc<GroupReport>>>,
    /// Wakes the loop of agent groups after a request.
    pub(crate) groups_changed: Notify,
}

/// The status of the agent groups after a round.
#[derive(Debug, Default)]
pub(crate) struct GroupReport {
    /// The round saw at least this log entry.
    pub(crate) index: u64,
    pub(crate) status: GroupList,
}

impl Scaling {
    /// # Errors
    /// If a flag names a file that cannot be used.
    pub(crate) fn new(flags: &MasterFlags) -> anyhow::Result<Arc<Self>> {
        Ok(Arc::new(Self {
            prometheus: Prometheus::new(&flags.scaling)?,
            program: MachineProgram::new(flags)?,
            flags: flags.scaling.clone(),
            autoscaler: Mutex::default(),
            last_round: watch::Sender::new(None),
            groups_changed: Notify::new(),
        }))
    }

    /// Locks the autoscaler, which is empty unless this master leads.
    pub(crate) fn autoscaler(&self) -> MutexGuard<'_, Autoscaler> {
        self.autoscaler
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The report of the last round, which is empty unless this master leads.
    pub(crate) fn group_report(&self) -> Arc<GroupReport> {
        self.last_round.borrow().clone().unwrap_or_default()
    }
}
