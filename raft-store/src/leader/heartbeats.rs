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

use super::liveness::LeaderLiveness;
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
    liveness: LeaderLiveness,
    /// Running time of this thread since a heartbeat was last due.
    awake_since_due: Duration,
}

impl Heartbeats {
    pub(crate) fn new(raft: Raft, timing: Arc<AdaptiveTiming>, liveness: LeaderLiveness) -> Self {
        Self {
            raft,
            timing,
            acked_send_time: None,
            ack_noticed_at: Instant::now(),
            liveness,
            awake_since_due: Duration::ZERO,
        }
    }

    /// Counts the time that this thread was `awake` since the last tick, and sends a heartbeat if one is due. Returns
    /// the time until the next one.
    pub(crate) async fn tick(&mut self, awake: Duration) -> Option<Duration> {
        let interval = self.timing.in_force().heartbeat;
        {
            let core = self.raft.metrics();
            let core = core.borrow_watched();
            let n_members = core.membership_config.membership().nodes().count();
            if core.state != ServerState::Leader || n_members < 2 {
                self.acked_send_time = None;
                self.liveness.reset();
                return None;
            }
            let has_new_ack = core.last_quorum_acked != self.acked_send_time;
            if has_new_ack {
                self.record_new_ack(core.last_quorum_acked, interval);
            }
            self.liveness.tick(&core, awake, has_new_ack);
        }
        self.awake_since_due += awake;
        if self.awake_since_due >= interval {
            self.awake_since_due = Duration::ZERO;
            // An error means that the core stopped.
            let _ = self.raft.trigger().heartbeat().await;
        }
        Some(interval - self.awake_since_due)
    }

    /// Stores a new acknowledgement of a majority, and reports how much later than expected it followed the last one.
    fn record_new_ack(
        &mut self,
        acked_send_time: Option<SerdeInstantOf<TypeConfig>>,
        interval: Duration,
    ) {
        // The gap includes pauses of this process. This master still leads after them, so
        // they too are delays that longer timeouts should cover.
        let gap = std::mem::replace(&mut self.ack_noticed_at, Instant::now()).elapsed();
        // An acknowledgement is noticed only at the next tick, and the ticker sleeps for at most the configured
        // heartbeat interval. That time is not a delay of the followers.
        let tick_max = self.timing.configured().heartbeat;
        let delay = gap.saturating_sub(interval + tick_max);
        let had_earlier_ack = self.acked_send_time.is_some();
        self.acked_send_time = acked_send_time;
        // A gap that made it step down was an outage, and includes its own silence.
        if had_earlier_ack && !self.liveness.has_stepped_down() {
            self.timing
                .note_late_heartbeat(delay, StretchCause::SlowQuorum);
        }
    }
}
