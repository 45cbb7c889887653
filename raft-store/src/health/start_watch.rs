//! The startup watchdog, active from the first step until the watchdog of the running master takes over.
//!
//! Opening a large log is slow, which is no reason to abort. So only progress counts: the steps report their work
//! ([`StartProgress`]), and only a start without progress for a very long time is aborted, for the supervisor to
//! restart it.

use std::time::Duration;

use super::periodic::PeriodicThread;
use super::reporter::{Reporter, WatchdogReport};
use super::start_progress::{StartProgress, StartStatus};

/// Interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between log messages about a step that is still running.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Watches the startup until it is dropped.
pub(crate) struct StartWatchdog {
    _thread: PeriodicThread,
}

impl StartWatchdog {
    /// Begins to watch. `abort_after` is how long the start may make no progress before the process is
    /// aborted; `None` for ever.
    pub(crate) fn start(
        progress: StartProgress,
        abort_after: Option<Duration>,
    ) -> std::io::Result<Self> {
        let reporter = Reporter::start()?;
        let mut status = StartStatus::new();
        let mut next_log_at = LOG_INTERVAL;
        let thread = PeriodicThread::start("watchdog-start", CHECK_INTERVAL, move |elapsed| {
            let previous_step = status.step;
            status.update(&progress, elapsed);
            reporter.send(WatchdogReport::Starting(status));
            if status.step != previous_step {
                next_log_at = LOG_INTERVAL;
            }
            if status.in_step >= next_log_at {
                next_log_at += LOG_INTERVAL;
                reporter.send(WatchdogReport::StillStarting(status));
            }
            if let Some(limit) = abort_after
                && let Some(reason) = status.stall_message(limit)
            {
                reporter.abort(reason);
            }
        })?;
        Ok(Self { _thread: thread })
    }
}
