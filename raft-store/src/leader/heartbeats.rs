//! The leader's heartbeats, whose interval the adaptive timing lengthens while the masters are slow.
//!
//! The ticker of each master calls [`Heartbeats::tick`] regularly. On the leader, that sends the heartbeats that are
//! due, and measures how late a majority acknowledges them. The leader's *lease* is the time for which one such
//! acknowledgement lets it serve. The *configured* timing is the operator's setting, and the timing *in force* is the
//! result of lengthening it.
//!
//! openraft's heartbeats are disabled: their interval cannot change, and they pause as soon as the lease lapses
//! (`heartbeat_is_allowed` in openraft's `src/engine/handler/leader_handler/mod.rs`), which turns each delay of a
//! majority into an election.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::type_config::alias::SerdeInstantOf;

use crate::adaptive_timing::{AdaptiveTiming, StretchCause};
use crate::state::Raft;
use crate::types::TypeConfig;

/// Sends heartbeats when they are due, and reports late acknowledgements to the adaptive timing.
pub(crate) struct Heartbeats {
    raft: Raft,
    timing: Arc<AdaptiveTiming>,
    /// Send time of the newest message that a majority acknowledged.
    acked_send_time: Option<SerdeInstantOf<TypeConfig>>,
    /// The time of the tick at which `acked_send_time` changed.
    ack_noticed_at: Instant,
    /// Running time of this thread since `acked_send_time` changed.
    awake_since_ack: Duration,
    /// Running time of this thread since a heartbeat was last due.
    awake_since_due: Duration,
}

impl Heartbeats {
    pub(crate) fn new(raft: Raft, timing: Arc<AdaptiveTiming>) -> Self {
        Self {
            raft,
            timing,
            acked_send_time: None,
            ack_noticed_at: Instant::now(),
            awake_since_ack: Duration::ZERO,
            awake_since_due: Duration::ZERO,
        }
    }

    /// Counts the time that this thread was `awake` since the last tick, and sends a heartbeat if one is due. Returns
    /// the time until the next one.
    pub(crate) async fn tick(&mut self, awake: Duration) -> Option<Duration> {
        let has_followers = {
            let server = self.raft.server_metrics();
            let server = server.borrow_watched();
            let n_members = server.membership_config.membership().nodes().count();
            server.state == ServerState::Leader && n_members > 1
        };
        if !has_followers {
            self.acked_send_time = None;
            self.awake_since_ack = Duration::ZERO;
            return None;
        }
        let interval = self.timing.in_force().heartbeat;
        let acked_send_time = self.raft.data_metrics().borrow_watched().last_quorum_acked;
        if acked_send_time == self.acked_send_time {
            self.awake_since_ack += awake;
        } else {
            self.awake_since_ack = Duration::ZERO;
            self.record_new_ack(acked_send_time, interval);
        }
        self.awake_since_due += awake;
        if self.awake_since_due >= interval {
            self.awake_since_due = Duration::ZERO;
            if !self.is_paused() {
                // An error means that the core stopped.
                let _ = self.raft.trigger().heartbeat().await;
            }
        }
        Some(interval - self.awake_since_due)
    }

    /// Stores a new acknowledgement of a majority, and reports how much later than expected it followed the last one.
    fn record_new_ack(
        &mut self,
        acked_send_time: Option<SerdeInstantOf<TypeConfig>>,
        interval: Duration,
    ) {
        // Unlike `awake_since_ack`, the gap includes pauses of this process. This master still leads after them, so
        // they too are delays that longer timeouts should cover.
        let gap = std::mem::replace(&mut self.ack_noticed_at, Instant::now()).elapsed();
        // An acknowledgement is noticed only at the next tick, and the ticker sleeps for at most the configured
        // heartbeat interval. That time is not a delay of the followers.
        let tick_max = self.timing.configured().heartbeat;
        let delay = gap.saturating_sub(interval + tick_max);
        let had_earlier_ack = self.acked_send_time.is_some();
        self.acked_send_time = acked_send_time;
        if had_earlier_ack {
            self.timing
                .note_late_heartbeat(delay, StretchCause::SlowQuorum);
        }
    }

    /// Whether to skip a heartbeat, so that the other masters can elect a new leader.
    ///
    /// A leader that has lost its quorum stops serving, but openraft keeps it as leader. Suppose it still reaches one
    /// follower, whose vote the other masters need. That follower votes for nobody while heartbeats arrive. So the
    /// leader alternates between silence, long enough for an election, and an equal period of heartbeats.
    fn is_paused(&self) -> bool {
        // This is the timing of elections, whose votes must be synced to the log. It is at least as long as the timing
        // by which the leader steps down, so the silence does not begin too early.
        let timing = self.timing.for_log_syncs();
        // The leader stops serving when its lease has lapsed, and a grace period after that has passed too.
        let lease = timing.quorum_ack_age_max();
        let grace_period = timing.doubt_max();
        let step_down_after = lease + grace_period;
        let Some(since_step_down) = self.awake_since_ack.checked_sub(step_down_after) else {
            return false;
        };
        // The silence must last long enough for the master with the longest timeouts.
        let period = self
            .timing
            .longest_among_members()
            .heartbeat_pause_without_quorum();
        let elapsed_periods = since_step_down.as_millis() / period.as_millis();
        elapsed_periods.is_multiple_of(2)
    }
}
