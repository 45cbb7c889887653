//! Health checks of this master: fitness to serve as leader, and watchdogs for stalls at startup and at run time.

mod periodic;
mod processor_demand;
mod pulse;
mod reporter;
mod start_progress;
mod start_watch;
mod vitals;
mod watchdog;

pub(crate) use self::processor_demand::ProcessorDemand;
pub(crate) use self::pulse::{last_quorum_ack, probe_core};
pub(crate) use self::start_progress::{StartProgress, StartStep};
pub(crate) use self::start_watch::StartWatchdog;
pub use self::vitals::ServingGate;
pub(crate) use self::vitals::{UnfitReason, Vitals};
pub(crate) use self::watchdog::Watchdog;
