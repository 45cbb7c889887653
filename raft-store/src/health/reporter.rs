//! The thread that writes the watchdogs' logs and metrics, so that blocked output never blocks a watchdog.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use super::start_progress::StartStatus;
use super::vitals::UnfitReason;
use crate::metrics;

/// Capacity of the queue of reports.
const REPORTS_MAX: usize = 64;
/// Maximum time that an abort waits for its message to be written.
const ABORT_MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// A log message or metric update from a watchdog.
pub(super) enum WatchdogReport {
    /// The leader is in doubt: it is unfit to serve, and holds back its responses.
    DoubtBegan(UnfitReason),
    /// The doubt ended after this long.
    DoubtEnded(Duration),
    /// The doubt lasted too long, and the leader stopped serving.
    SteppedDown(UnfitReason),
    /// The time since the Raft core last responded, and the age of the log write in progress.
    Stalls { core: Duration, disk: Duration },
    /// Startup progress, for metrics.
    Starting(StartStatus),
    /// Startup progress, for the log.
    StillStarting(StartStatus),
    /// The process must be aborted for this reason.
    Abort(String),
}

/// The handle of the thread, which runs until this is dropped.
pub(super) struct Reporter(SyncSender<WatchdogReport>);

impl Reporter {
    pub(super) fn start() -> std::io::Result<Self> {
        let (sender, reports) = sync_channel(REPORTS_MAX);
        if regency_runtime::simulated() {
            // Reports have no receiver in the simulator.
            return Ok(Self(sender));
        }
        std::thread::Builder::new()
            .name("watchdog-log".to_owned())
            .spawn(move || write_out(reports))?;
        Ok(Self(sender))
    }

    /// Queues a report without blocking.
    pub(super) fn send(&self, report: WatchdogReport) {
        // If the reporter thread hangs, the queue fills up and reports are dropped.
        let _ = self.0.try_send(report);
    }

    /// Ends the process.
    pub(super) fn abort(&self, reason: String) -> ! {
        self.send(WatchdogReport::Abort(reason));
        // The reporter thread aborts as soon as it has logged the reason. This is the fallback if it hangs.
        std::thread::sleep(ABORT_MESSAGE_TIMEOUT);
        std::process::abort();
    }
}

fn write_out(reports: Receiver<WatchdogReport>) {
    let mut is_startup_watchdog = false;
    for report in reports {
        match report {
            WatchdogReport::SteppedDown(unfit_reason) => {
                metrics::gate_closed(unfit_reason.name());
                tracing::error!(
                    reason = unfit_reason.name(),
                    "leader stopped serving until it recovers"
                );
            }
            WatchdogReport::DoubtBegan(unfit_reason) => {
                metrics::doubt(unfit_reason.name());
                tracing::warn!(
                    reason = unfit_reason.name(),
                    "leader lease lapsed; holding answers"
                );
            }
            WatchdogReport::DoubtEnded(lasted) => {
                tracing::info!(?lasted, "leader is serving again")
            }
            WatchdogReport::Stalls { core, disk } => metrics::stalls(core, disk),
            WatchdogReport::Starting(status) => {
                is_startup_watchdog = true;
                metrics::starting(status.step.name(), status.in_step, status.stalled_for);
            }
            WatchdogReport::StillStarting(status) => tracing::warn!(
                step = status.step.name(),
                seconds = status.in_step.as_secs(),
                done = status.done,
                seconds_without_progress = status.stalled_for.as_secs(),
                "still starting: {}",
                status.step.description()
            ),
            WatchdogReport::Abort(reason) => {
                tracing::error!(why = reason, "watchdog is aborting this master");
                // Also to stderr, which the supervisor keeps even if logs go elsewhere.
                regency_telemetry::print_error(
                    regency_telemetry::log_format(),
                    &format!("watchdog is aborting this master: {reason}; start it again"),
                );
                std::process::abort();
            }
        }
    }
    // The watchdog of the startup has its own reporter, and drops it when the startup is over.
    if is_startup_watchdog {
        metrics::start_finished();
    }
}
