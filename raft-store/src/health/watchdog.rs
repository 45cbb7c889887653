//! The watchdog thread: detects a stalled Raft core or disk, closes the serving gate, and aborts a process that does
//! not recover. `start_watch` does the same during startup.
//!
//! It reads only atomics and the clock, and waits only for time. Another thread writes its output, and may block on a
//! full pipe indefinitely. Stall time is counted only while this thread runs, so that a frozen process or a starved
//! machine is not mistaken for a stuck component.
//!
//! A leader is *in doubt* while it is unfit to serve (`vitals`). Closing the *serving gate* ends its client streams.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use super::periodic::PeriodicThread;
use super::reporter::{Reporter, WatchdogReport};
use super::vitals::Vitals;
use crate::uptime::now;

/// Interval between updates of the stall metrics.
const METRICS_INTERVAL: Duration = Duration::from_secs(1);

/// The thread; it stops when this is dropped.
pub(crate) struct Watchdog {
    _thread: PeriodicThread,
}

impl Watchdog {
    /// Starts it. `abort_after` is how long core or disk may stall before the process is
    /// aborted; `None` for ever.
    pub(crate) fn start(
        vitals: Arc<Vitals>,
        gate: watch::Sender<bool>,
        interval: Duration,
        abort_after: Option<Duration>,
    ) -> std::io::Result<Self> {
        let mut watch = WatchdogState {
            vitals,
            gate,
            abort_after,
            reporter: Reporter::start()?,
            stalls: Stalls::default(),
            doubt: None,
            metrics_reported_at: now(),
        };
        let thread = PeriodicThread::start("watchdog", interval, move |awake| watch.check(awake))?;
        Ok(Self { _thread: thread })
    }
}

/// The state of the watchdog thread.
struct WatchdogState {
    vitals: Arc<Vitals>,
    gate: watch::Sender<bool>,
    abort_after: Option<Duration>,
    reporter: Reporter,
    stalls: Stalls,
    /// Running time of this thread since the leader became unfit to serve.
    doubt: Option<Duration>,
    metrics_reported_at: Duration,
}

impl WatchdogState {
    /// Runs all checks once. `awake` is the time for which this thread has run since the previous call.
    fn check(&mut self, awake: Duration) {
        let now = now();
        self.stalls.update(&self.vitals, awake);
        self.vitals.set_disk_stall(self.stalls.disk);
        self.check_doubt(now, awake);
        if now.saturating_sub(self.metrics_reported_at) >= METRICS_INTERVAL {
            self.metrics_reported_at = now;
            self.reporter.send(WatchdogReport::Stalls {
                core: self.vitals.core_age(now),
                disk: self.vitals.disk_stall(),
            });
        }
        if let Some(limit) = self.abort_after
            && let Some(reason) = self.stalls.stall_message(limit)
        {
            self.reporter.abort(reason);
        }
    }

    /// Makes a leader step down whose doubt has lasted too long. A master has a *session* only while it leads.
    fn check_doubt(&mut self, now: Duration, awake: Duration) {
        if !self.vitals.has_session() {
            self.doubt = None;
            return;
        }
        let Some(reason) = self.vitals.unfit_reason(now) else {
            if let Some(duration) = self.doubt.take() {
                self.reporter.send(WatchdogReport::DoubtEnded(duration));
            }
            return;
        };
        if self.doubt.is_none() {
            self.reporter.send(WatchdogReport::DoubtBegan(reason));
        }
        let duration = self
            .doubt
            .map_or(Duration::ZERO, |duration| duration + awake);
        self.doubt = Some(duration);
        if duration >= self.vitals.timing().in_force().doubt_max() {
            self.vitals.step_down();
            self.gate.send_replace(false);
            self.reporter.send(WatchdogReport::SteppedDown(reason));
        }
    }
}

/// The durations for which the core and the disk have stalled, counted while the watchdog runs.
#[derive(Debug, Default)]
struct Stalls {
    /// A value that changes with each response of the core. While it stays the same, `core` grows.
    core_mark: u64,
    core: Duration,
    /// A value that identifies the log write in progress, or 0 if there is none. While one write lasts, `disk` grows.
    disk_mark: u64,
    disk: Duration,
}

impl Stalls {
    fn update(&mut self, vitals: &Vitals, awake: Duration) {
        if vitals.disk().is_waiting_for_space() {
            // The core may be waiting too, for a vote to become durable. Both resume when there is disk space, which a
            // restart would not free.
            *self = Self::default();
            return;
        }
        let core_mark = vitals.core_mark();
        let disk_mark = vitals.disk().mark();
        self.core = if core_mark == self.core_mark {
            self.core + awake
        } else {
            Duration::ZERO
        };
        self.disk = if disk_mark == self.disk_mark && disk_mark != 0 {
            self.disk + awake
        } else {
            Duration::ZERO
        };
        self.core_mark = core_mark;
        self.disk_mark = disk_mark;
    }

    fn stall_message(&self, limit: Duration) -> Option<String> {
        if self.core > limit {
            Some(format!(
                "replication stood still for {:?}, longer than --stall-abort-timeout={limit:?}: \
                 its threads are stuck or get no processor",
                self.core
            ))
        } else if self.disk > limit {
            Some(format!(
                "one write of the log did not end within {:?}, longer than \
                 --stall-abort-timeout={limit:?}: the disk of the data directory stands still",
                self.disk
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::adaptive_timing::AdaptiveTiming;
    use crate::timing::Timing;

    const AWAKE: Duration = Duration::from_millis(10);
    const LIMIT: Duration = Duration::from_millis(95);

    fn vitals() -> Arc<Vitals> {
        let timing = AdaptiveTiming::new(Timing::default(), Duration::from_secs(1));
        let vitals = Vitals::new(Arc::new(timing), Arc::default());
        vitals.note_quorum_ack(Some(Duration::ZERO));
        Arc::new(vitals)
    }

    #[test]
    fn a_stall_is_timed_and_its_component_is_named() {
        let vitals = vitals();
        let mut stalls = Stalls::default();
        for _ in 0..20 {
            std::thread::sleep(Duration::from_micros(10));
            vitals.note_core_response();
            stalls.update(&vitals, AWAKE);
            assert_eq!(stalls.stall_message(LIMIT), None);
        }
        vitals.disk().write_requested();
        for _ in 0..11 {
            std::thread::sleep(Duration::from_micros(10));
            vitals.note_core_response();
            stalls.update(&vitals, AWAKE);
        }
        let reason = stalls.stall_message(LIMIT).expect("the disk stands still");
        assert!(reason.contains("disk"), "{reason}");
        vitals.disk().note_write_finished(false);
        stalls.update(&vitals, AWAKE);
        assert_eq!(stalls.stall_message(LIMIT), None);
        for _ in 0..10 {
            stalls.update(&vitals, AWAKE);
        }
        let reason = stalls.stall_message(LIMIT).expect("the core stands still");
        assert!(reason.contains("replication stood still"), "{reason}");
    }

    #[test]
    fn a_full_disk_is_no_stall() {
        let vitals = vitals();
        let mut stalls = Stalls::default();
        vitals.disk().write_requested();
        vitals.disk().set_waiting_for_space(true);
        // A vote that waits behind it, and the core for the vote.
        vitals.disk().write_requested();
        for _ in 0..20 {
            stalls.update(&vitals, AWAKE);
            assert_eq!(stalls.stall_message(LIMIT), None);
        }
        vitals.disk().set_waiting_for_space(false);
        for _ in 0..9 {
            stalls.update(&vitals, AWAKE);
            assert_eq!(stalls.stall_message(LIMIT), None, "counted from now on");
        }
        for _ in 0..2 {
            stalls.update(&vitals, AWAKE);
        }
        assert!(
            stalls.stall_message(LIMIT).is_some(),
            "it stands still indeed"
        );
    }

    #[test]
    fn a_doubt_closes_the_gate_only_after_two_timeouts_in_which_the_watchdog_ran() {
        let vitals = vitals();
        let (gate, open) = watch::channel(true);
        let mut watch = WatchdogState {
            vitals: Arc::clone(&vitals),
            gate,
            abort_after: None,
            reporter: Reporter::start().expect("a thread"),
            stalls: Stalls::default(),
            doubt: None,
            metrics_reported_at: now(),
        };
        vitals.set_leading(true);
        let fresh = now();
        let hour_later = now() + Duration::from_secs(3600);
        let n_looks = Timing::default().doubt_max().as_millis() / AWAKE.as_millis();
        let doubt = |watch: &mut WatchdogState| {
            (0..n_looks).for_each(|_| watch.check_doubt(hour_later, AWAKE));
            assert!(*open.borrow() && vitals.has_session());
        };
        doubt(&mut watch);
        // The next doubt is counted from its own beginning.
        watch.check_doubt(fresh - Duration::from_secs(1), AWAKE);
        doubt(&mut watch);
        watch.check_doubt(hour_later, AWAKE);
        assert!(!*open.borrow() && !vitals.has_session());
    }
}
