//! Lock-free health signals of a leader, and the [`ServingGate`] that decides from them whether it may serve.
//!
//! The replication tasks record their liveness here. Code that responds to a client as leader reads it using only a
//! clock: no lock, no task, and no help from the runtime, which may be what has stalled. A frozen process that resumes
//! reads a stale time here before anything else in it has run.
//!
//! An unfit leader is *in doubt*: it holds back its responses and keeps its streams open. It steps down when the
//! watchdog finds that the doubt has lasted too long, or when it learns of a higher term.
//!
//! A stalled disk alone does not stop a leader: its followers make entries durable without it, and heartbeats need no
//! disk. But such a leader cannot vote or purge its log, and loses everything unwritten when it dies. So it transfers
//! leadership, and stops serving if no other master takes over.
//!
//! The *core* is openraft's main task. A leader's *session* lasts from the start of its term until it steps down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use regency_log_engine::DiskWatch;
use tokio::sync::{Notify, watch};

use crate::adaptive_timing::AdaptiveTiming;
use crate::uptime::now;

/// A leader with a stalled disk stops serving after this multiple of the time at which it tries to transfer leadership.
const STOP_FACTOR: u32 = 2;

/// The reason that a leader must not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnfitReason {
    /// The core of replication did not answer for too long.
    CoreStalled,
    /// The log was not written for too long.
    DiskStalled,
    /// No majority has responded for too long: another master may lead.
    QuorumLost,
}

impl UnfitReason {
    /// Its name in metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::CoreStalled => "core_stalled",
            Self::DiskStalled => "disk_stalled",
            Self::QuorumLost => "quorum_lost",
        }
    }
}

/// The liveness timestamps and leadership flags of this master.
#[derive(Debug)]
pub(crate) struct Vitals {
    timing: Arc<AdaptiveTiming>,
    disk: Arc<DiskWatch>,
    /// This master was elected, and its term began.
    leading: AtomicBool,
    /// Whether it stepped down because its doubt lasted too long.
    has_stepped_down: AtomicBool,
    /// Wakes the callers of [`ServingGate::wait_while_in_doubt`] when the leader recovers or steps down.
    doubt_ended: Notify,
    /// Time of the core's last response, in microseconds of [`now`].
    core_responded_at_us: AtomicU64,
    /// Send time of the newest message that a majority acknowledged; 0 for never.
    quorum_acked_at_us: AtomicU64,
    /// The time for which the watchdog has seen the same log write in progress.
    disk_stall_us: AtomicU64,
}

impl Vitals {
    pub(crate) fn new(timing: Arc<AdaptiveTiming>, disk: Arc<DiskWatch>) -> Self {
        Self {
            timing,
            disk,
            leading: AtomicBool::new(false),
            has_stepped_down: AtomicBool::new(false),
            doubt_ended: Notify::new(),
            core_responded_at_us: AtomicU64::new(micros(now())),
            quorum_acked_at_us: AtomicU64::new(0),
            disk_stall_us: AtomicU64::new(0),
        }
    }

    pub(crate) fn set_leading(&self, leading: bool) {
        self.leading.store(leading, Ordering::Release);
        self.has_stepped_down.store(false, Ordering::Release);
        self.doubt_ended.notify_waiters();
    }

    pub(crate) fn is_leading(&self) -> bool {
        self.leading.load(Ordering::Acquire)
    }

    /// Ends the session of a leader in doubt.
    pub(super) fn step_down(&self) {
        self.has_stepped_down.store(true, Ordering::Release);
        self.doubt_ended.notify_waiters();
    }

    /// Whether it leads, in doubt or not.
    pub(crate) fn has_session(&self) -> bool {
        self.is_leading() && !self.has_stepped_down.load(Ordering::Acquire)
    }

    pub(crate) fn timing(&self) -> &AdaptiveTiming {
        &self.timing
    }

    pub(crate) fn note_core_response(&self) {
        self.core_responded_at_us
            .store(micros(now()), Ordering::Release);
    }

    /// Records the age of the newest message that a majority acknowledged; `None` if there is no such message.
    pub(crate) fn note_quorum_ack(&self, age: Option<Duration>) {
        let at = age.map_or(0, |age| micros(now().saturating_sub(age)));
        self.quorum_acked_at_us.store(at, Ordering::Release);
        if self.may_serve() {
            self.doubt_ended.notify_waiters();
        }
    }

    /// A value that changes with each response of the core.
    pub(crate) fn core_mark(&self) -> u64 {
        self.core_responded_at_us.load(Ordering::Acquire)
    }

    pub(crate) fn disk(&self) -> &DiskWatch {
        &self.disk
    }

    pub(super) fn set_disk_stall(&self, observed: Duration) {
        self.disk_stall_us
            .store(micros(observed), Ordering::Release);
    }

    /// Returns the age of the log write in progress, without the time in which the process was paused.
    pub(crate) fn disk_stall(&self) -> Duration {
        let observed = Duration::from_micros(self.disk_stall_us.load(Ordering::Acquire));
        // The watchdog may not have seen the end of the previous write yet.
        observed.min(self.disk.busy_for())
    }

    /// Returns a value that changes with each part of a log write that is done; `None` while no write is in progress.
    pub(crate) fn disk_mark(&self) -> Option<u64> {
        Some(self.disk.mark()).filter(|mark| *mark != 0)
    }

    /// Returns the time since the core last responded.
    pub(crate) fn core_age(&self, now: Duration) -> Duration {
        now.saturating_sub(Duration::from_micros(self.core_mark()))
    }

    /// Returns why a leader cannot serve right now, if there is a reason.
    pub(crate) fn unfit_reason(&self, now: Duration) -> Option<UnfitReason> {
        let quorum_acked_at_us = self.quorum_acked_at_us.load(Ordering::Acquire);
        let quorum_age = now.saturating_sub(Duration::from_micros(quorum_acked_at_us));
        // The follower with the shortest election timeout is the first that may vote for another leader.
        let quorum_ack_age_max = self.timing.shortest_among_members().quorum_ack_age_max();
        if self.core_age(now) > quorum_ack_age_max {
            Some(UnfitReason::CoreStalled)
        } else if self.disk_stall() >= self.timing.disk_stall_max() * STOP_FACTOR {
            Some(UnfitReason::DiskStalled)
        } else if quorum_acked_at_us == 0 || quorum_age > quorum_ack_age_max {
            Some(UnfitReason::QuorumLost)
        } else {
            None
        }
    }

    /// Whether this master may serve as leader at this moment.
    pub(crate) fn may_serve(&self) -> bool {
        self.has_session() && self.unfit_reason(now()).is_none()
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// The check whether this master may act as leader. Consulted before each response and event that only a leader sends.
#[derive(Debug, Clone)]
pub struct ServingGate {
    vitals: Arc<Vitals>,
    /// Changes only when a session begins or ends. Unlike [`Self::is_open`], it stays true during a doubt.
    in_session: watch::Receiver<bool>,
}

impl ServingGate {
    pub(crate) fn new(vitals: Arc<Vitals>, in_session: watch::Receiver<bool>) -> Self {
        Self { vitals, in_session }
    }

    pub(crate) fn vitals(&self) -> &Vitals {
        &self.vitals
    }

    /// Whether the gate is open right now. Never blocks, and depends on no other task.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.vitals.may_serve()
    }

    /// Whether this master leads, in doubt or not.
    #[must_use]
    pub fn has_session(&self) -> bool {
        self.vitals.has_session()
    }

    /// Whether this master leads, and holds its answers until it is sure of that again.
    #[must_use]
    pub fn is_in_doubt(&self) -> bool {
        self.vitals.has_session() && !self.is_open()
    }

    /// Waits while this leader is in doubt. Returns whether the gate is open then.
    pub async fn wait_while_in_doubt(&self) -> bool {
        loop {
            if self.is_open() {
                return true;
            }
            // Created before the checks below, so that a `notify_waiters` during them is not missed (tokio's
            // `Notify::notified`).
            let ended = self.vitals.doubt_ended.notified();
            if !self.vitals.has_session() {
                return false;
            }
            if !self.is_open() {
                ended.await;
            }
        }
    }

    /// Lets the simulator check that `what` is not sent while the leader is in doubt. Simulated time does not advance
    /// between [`Self::wait_while_in_doubt`] and this call, so the gate must be open.
    pub fn note_send(&self, what: &'static str) {
        if regency_runtime::simulated() && self.is_in_doubt() {
            crate::simulation::sent_in_doubt(what);
        }
    }

    /// Waits until this leader steps down. Before that it may be in doubt, so [`Self::is_open`] has to be asked as
    /// well.
    pub async fn closed(&mut self) {
        // An error means that this master stopped.
        let _ = self.in_session.wait_for(|in_session| !*in_session).await;
    }

    /// Waits until this master begins to serve.
    pub async fn opened(&mut self) {
        if self
            .in_session
            .wait_for(|in_session| *in_session)
            .await
            .is_err()
        {
            // This master stopped: it will not open any more.
            std::future::pending().await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::timing::Timing;

    const QUORUM_ACK_AGE_MAX: Duration = Duration::from_millis(450);

    fn timing(disk_stall_max: Duration) -> Arc<AdaptiveTiming> {
        Arc::new(AdaptiveTiming::new(Timing::default(), disk_stall_max))
    }

    fn vitals() -> Vitals {
        Vitals::new(timing(Duration::from_secs(1)), Arc::default())
    }

    #[test]
    fn a_doubt_holds_the_gate_until_a_majority_answers_or_the_leader_gives_up() {
        use futures::FutureExt as _;

        let vitals = Arc::new(vitals());
        let gate = ServingGate::new(Arc::clone(&vitals), watch::channel(true).1);
        assert_eq!(gate.wait_while_in_doubt().now_or_never(), Some(false));
        vitals.set_leading(true);
        for recovers in [true, false] {
            vitals.note_quorum_ack(Some(QUORUM_ACK_AGE_MAX * 2));
            assert!(gate.is_in_doubt() && !gate.is_open());
            let mut held = Box::pin(gate.wait_while_in_doubt());
            assert_eq!((&mut held).now_or_never(), None);
            if !recovers {
                vitals.step_down();
            }
            vitals.note_core_response();
            vitals.note_quorum_ack(Some(Duration::ZERO));
            assert_eq!(held.now_or_never(), Some(recovers));
        }
    }

    #[test]
    fn a_leader_serves_only_while_core_disk_and_majority_are_fresh() {
        let vitals = vitals();
        assert!(!vitals.may_serve(), "it does not lead");
        vitals.set_leading(true);
        assert!(!vitals.may_serve(), "nobody answered it yet");
        vitals.note_quorum_ack(Some(Duration::ZERO));
        assert!(vitals.may_serve());

        let now = now();
        let later = now + QUORUM_ACK_AGE_MAX + Duration::from_millis(50);
        assert_eq!(vitals.unfit_reason(now), None);
        assert_eq!(vitals.unfit_reason(later), Some(UnfitReason::CoreStalled));
        vitals.note_quorum_ack(Some(QUORUM_ACK_AGE_MAX * 2));
        assert_eq!(vitals.unfit_reason(now), Some(UnfitReason::QuorumLost));
        assert!(!vitals.may_serve());
        vitals.note_quorum_ack(None);
        assert_eq!(vitals.unfit_reason(now), Some(UnfitReason::QuorumLost));
    }

    #[test]
    fn a_stalled_disk_closes_the_gate_and_a_pause_during_a_write_does_not() {
        let disk = Arc::<DiskWatch>::default();
        let vitals = Vitals::new(timing(Duration::from_micros(500)), Arc::clone(&disk));
        vitals.note_quorum_ack(Some(Duration::ZERO));
        let now = now();
        assert_eq!(vitals.unfit_reason(now), None);
        disk.write_requested();
        std::thread::sleep(Duration::from_millis(2));
        assert_eq!(vitals.unfit_reason(now), None, "the watchdog did not run");
        vitals.set_disk_stall(Duration::from_millis(2));
        assert_eq!(vitals.unfit_reason(now), Some(UnfitReason::DiskStalled));
        disk.note_write_finished(false);
        assert_eq!(vitals.unfit_reason(now), None);
    }
}
