//! Adaptive Raft timing: the configured timeouts, stretched after near misses and never after an outage
//! (`docs/adr/0078-a-silent-leader-is-waited-for-once.md`).
//!
//! The stretch level is the number of times that the timeouts are doubled. A leader sends its level with each append,
//! and followers respond with theirs. The leader's heartbeat interval and lease follow the lowest of these levels, so
//! they stay safe for a follower that does not stretch. Waits for votes have a level of their own, which is never lower.
//!
//! A *near miss* is a delay that used up a large part of a timeout without causing an election. With a minimum election
//! timeout of 150 ms, delays up to 50 ms are tolerated. Three heartbeats in a row that are 80 ms late raise the level
//! to 1, which doubles the timeouts. After a calm period the level drops again.

mod levels;
mod near_misses;
mod round_trips;
mod stretch;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use regency_types::NodeId;

use self::levels::Levels;
pub use self::stretch::StretchCause;
use self::stretch::covering_level;
use crate::metrics;
use crate::timing::Timing;

/// Delays up to a timeout divided by this are tolerated.
const TOLERANCE_DIVISOR: u32 = 3;
/// A new leader waits for progress this many times shorter, for as long as others would wait. It may share the fault of
/// its predecessor, it has few clients to lose, and the voters have just shown that their disks work.
const NEW_LEADER_DIVISOR: u32 = 3;

/// The timing in force. Read without a lock, also by the watchdog.
#[derive(Debug)]
pub(crate) struct AdaptiveTiming {
    configured: Timing,
    disk_stall_max: Duration,
    /// The *detection level*: the level of the timeouts that detect a failed leader.
    level: AtomicU32,
    /// The lowest level among this master and its followers.
    common_level: AtomicU32,
    /// The level of the wait for votes.
    vote_level: AtomicU32,
    /// The level of `disk_stall_max`.
    disk_level: AtomicU32,
    /// The number of agents in the cluster. The leader of a large cluster may be silent for longer.
    n_agents: AtomicUsize,
    /// The evidence from which the atomic levels above are computed.
    levels: Mutex<Levels>,
}

impl AdaptiveTiming {
    pub(crate) fn new(configured: Timing, disk_stall_max: Duration) -> Self {
        metrics::election_timeout(configured.election_max);
        Self {
            configured,
            disk_stall_max,
            level: AtomicU32::new(0),
            common_level: AtomicU32::new(0),
            vote_level: AtomicU32::new(0),
            disk_level: AtomicU32::new(0),
            n_agents: AtomicUsize::new(0),
            levels: Mutex::new(Levels::new(&configured)),
        }
    }

    pub(crate) fn configured(&self) -> Timing {
        self.configured
    }

    pub(crate) fn level(&self) -> u32 {
        self.level.load(Ordering::Relaxed)
    }

    /// Returns the election timeouts at this master's level, with the heartbeat interval at the common level.
    pub(crate) fn in_force(&self) -> Timing {
        Timing {
            heartbeat: self.shortest_among_members().heartbeat,
            ..self.configured.stretched(self.level())
        }
    }

    /// The timing of waits that include a sync of the log, such as those for votes.
    pub(crate) fn for_log_syncs(&self) -> Timing {
        let level = self.vote_level.load(Ordering::Relaxed);
        self.configured.stretched(level)
    }

    /// The timing that all followers have at least.
    pub(crate) fn shortest_among_members(&self) -> Timing {
        let level = self.common_level.load(Ordering::Relaxed);
        self.configured.stretched(level)
    }

    /// The longest timing among this master and its followers.
    pub(crate) fn longest_among_members(&self) -> Timing {
        self.configured
            .stretched(self.highest_level_among_members())
    }

    fn highest_level_among_members(&self) -> u32 {
        let levels = self.lock();
        levels
            .follower_levels()
            .fold(levels.vote_stretch().level, u32::max)
    }

    /// Returns how long a leader must be silent for the slowest member to replace it: that member's lease or silence
    /// timeout, its election timeout, and as much again for the election.
    pub(crate) fn time_to_elect(&self) -> Duration {
        let level = self.highest_level_among_members();
        let election_max = self.configured.stretched(level).election_max;
        let n_agents = self.n_agents.load(Ordering::Relaxed);
        let silence_timeout = self.configured.silence_timeout(level, n_agents);
        election_max.max(silence_timeout.unwrap_or_default()) + election_max * 2
    }

    /// See [`Timing::stall_max`].
    pub(crate) fn stall_max(&self) -> Duration {
        self.for_log_syncs().stall_max()
    }

    /// Returns how long a leader of this age waits for progress before it gives way. Slow syncs do not lengthen the
    /// whole wait: within it, a follower with a busy disk reports that, and is no reason to give way.
    pub(crate) fn give_way_after(&self, led_for: Duration) -> Duration {
        let whole = self.in_force().stall_max();
        if led_for < whole {
            whole.min(self.stall_max() / NEW_LEADER_DIVISOR)
        } else {
            whole
        }
    }

    /// Returns the median round trip to each member that has answered often enough.
    pub(crate) fn round_trips(&self) -> BTreeMap<NodeId, Duration> {
        self.lock().round_trips.medians().collect()
    }

    /// See [`Timing::silence_timeout`].
    pub(crate) fn silence_timeout(&self) -> Option<Duration> {
        let n_agents = self.n_agents.load(Ordering::Relaxed);
        self.configured.silence_timeout(self.level(), n_agents)
    }

    /// Returns how long one log write may take before the leader transfers leadership.
    pub(crate) fn disk_stall_max(&self) -> Duration {
        self.disk_stall_max * (1 << self.disk_level.load(Ordering::Relaxed))
    }

    /// Returns the longest delay that is no near miss.
    pub(crate) fn tolerated_delay(&self) -> Duration {
        self.configured.election_min / TOLERANCE_DIVISOR
    }

    pub(crate) fn cause(&self) -> Option<StretchCause> {
        self.lock().detection_stretch().cause
    }

    pub(crate) fn vote_cause(&self) -> Option<StretchCause> {
        self.lock().vote_stretch().cause
    }

    /// Records that the replication thread was late because it was busy or waited for a processor.
    pub(crate) fn note_late_wake_up(&self, delay: Duration) {
        if let Some(level) = self.near_miss_level(delay) {
            let cause = StretchCause::LateWakeUps;
            self.update_levels(|levels, now| levels.late_wake_ups.record(level, cause, now));
        }
    }

    /// Records that a heartbeat or its acknowledgement was late, and the term went on.
    pub(crate) fn note_late_heartbeat(&self, delay: Duration, cause: StretchCause) {
        if let Some(level) = self.near_miss_level(delay) {
            self.update_levels(|levels, now| levels.term.late_heartbeats.record(level, cause, now));
        }
    }

    /// Returns the level that would tolerate `delay`. `None` if level 0 does, or if the delay was an outage: so long
    /// that no stretching would cover it.
    fn near_miss_level(&self, delay: Duration) -> Option<u32> {
        let level = covering_level(delay, self.tolerated_delay());
        // After this time an election timer can run out even if the timeouts are stretched as far as possible.
        let outage_threshold = self.configured.ceiling().quorum_ack_age_max();
        (level > 0 && delay <= outage_threshold).then_some(level)
    }

    /// Returns the longest median round trip that stretches nothing. It leaves a margin for a slower probe of a silent
    /// leader.
    pub(crate) fn tolerated_round_trip(&self) -> Duration {
        self.tolerated_delay() / 2
    }

    pub(crate) fn note_round_trip(&self, peer: NodeId, round_trip: Duration) {
        let tolerated = self.tolerated_round_trip();
        self.update_levels(|levels, now| {
            levels.round_trips.record(peer, round_trip, now);
            let median = levels.round_trips.median_to_majority().unwrap_or_default();
            let level = covering_level(median, tolerated);
            levels.network.raise_to(level, StretchCause::RoundTrip, now);
        });
    }

    /// Records a finished write of the log that took at least this long. A write that never ends stretches nothing.
    pub(crate) fn note_sync(&self, duration: Duration) {
        let cause = StretchCause::SlowDisk;
        // A vote waits for one sync within a timeout; heartbeats wait for none.
        let tolerated = self.configured.election_max / TOLERANCE_DIVISOR;
        let stall_tolerated = self.disk_stall_max / TOLERANCE_DIVISOR;
        self.update_levels(|levels, now| {
            levels.syncs.note_delay(duration, tolerated, cause, now);
            levels
                .disk_stall
                .note_delay(duration, stall_tolerated, cause, now);
        });
    }

    /// Records how many terms in a row ended before their leader made contact.
    pub(crate) fn note_failed_campaigns(&self, count: u32) {
        self.update_levels(|levels, _| levels.failed_campaigns = count);
    }

    /// Records the level that the leader sent. If it and this master's are both 0, there is nothing to change.
    pub(crate) fn note_leader_level(&self, level: u32) {
        if level > 0 || self.level() > 0 {
            self.update_levels(|levels, _| levels.term.leader_level = level);
        }
    }

    pub(crate) fn note_follower_level(&self, node: NodeId, level: u32) {
        self.update_levels(|levels, now| {
            levels.term.follower_levels.insert(node, (level, now));
        });
    }

    /// Records the current term and cluster size, and drops outdated evidence.
    pub(crate) fn refresh(&self, term: u64, n_agents: usize) {
        self.n_agents.store(n_agents, Ordering::Relaxed);
        self.update_levels(|levels, now| levels.expire(term, now));
    }

    fn lock(&self) -> MutexGuard<'_, Levels> {
        self.levels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the evidence, publishes the resulting levels, and logs a change of the detection level.
    fn update_levels(&self, change: impl FnOnce(&mut Levels, Instant)) {
        let mut levels = self.lock();
        change(&mut levels, Instant::now());
        let detection = levels.detection_stretch();
        let common_level = levels.follower_levels().fold(detection.level, u32::min);
        self.common_level.store(common_level, Ordering::Relaxed);
        self.vote_level
            .store(levels.vote_stretch().level, Ordering::Relaxed);
        self.disk_level
            .store(levels.disk_stall.level(), Ordering::Relaxed);
        let previous_level = self.level.swap(detection.level, Ordering::Relaxed);
        drop(levels);
        if detection.level == previous_level {
            return;
        }
        let timing = self.configured.stretched(detection.level);
        metrics::election_timeout(timing.election_max);
        let has_risen = detection.level > previous_level;
        if has_risen && let Some(cause) = detection.cause {
            tracing::info!(%timing, cause = cause.name(), "timeouts stretched");
        } else {
            tracing::info!(%timing, "timeouts shrunk");
        }
    }
}
