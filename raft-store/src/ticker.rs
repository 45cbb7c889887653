//! The tick loop that drives heartbeats and the election timer. Time in which it ran late is not counted.
//!
//! Each tick also reports delays to the adaptive timing, which lengthens the timeouts under overload.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;

use crate::adaptive_timing::AdaptiveTiming;
use crate::election::{ElectionTimer, TickDurations};
use crate::health::{ProcessorDemand, Vitals};
use crate::leader::Heartbeats;
use crate::state::{AppliedState, Raft};

/// The log write that is in progress at a tick.
#[derive(Clone, Copy, Default)]
struct LogWrite {
    /// A value that changes when the write ends; 0 if there is no write.
    mark: u64,
    age: Duration,
}

/// The task that runs the tick loop.
pub(crate) struct Ticker {
    pub(crate) raft: Raft,
    pub(crate) timing: Arc<AdaptiveTiming>,
    pub(crate) vitals: Arc<Vitals>,
    pub(crate) states: watch::Receiver<Arc<AppliedState>>,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) election: ElectionTimer,
}

impl Ticker {
    /// Runs until the core stops.
    pub(crate) async fn run(mut self) {
        let interval = self.timing.configured().heartbeat;
        let mut last_tick = Instant::now();
        let mut pause = Duration::ZERO;
        let mut demand = ProcessorDemand::new();
        let mut previous_write = LogWrite::default();
        while self.raft.metrics().borrow_watched().running_state.is_ok() {
            tokio::time::sleep(pause).await;
            let elapsed = std::mem::replace(&mut last_tick, Instant::now()).elapsed();
            let lateness = elapsed.saturating_sub(pause);
            // Only time spent runnable counts as overload; the rest of the lateness was a pause of the process.
            let runnable = demand.sample(lateness > self.timing.tolerated_delay());
            self.timing.note_late_wake_up(lateness.min(runnable));
            let current_write = LogWrite {
                mark: self.vitals.disk().mark(),
                age: self.vitals.disk_stall(),
            };
            let has_write_ended = previous_write.mark != current_write.mark;
            if has_write_ended && !previous_write.age.is_zero() {
                self.timing.note_sync(previous_write.age);
            }
            previous_write = current_write;
            let term = self.raft.metrics().borrow_watched().vote.leader_id.term;
            let n_agents = self.states.borrow().state.n_agents();
            self.timing.refresh(term, n_agents);

            // After a late tick, the leader's messages may be waiting unread, so this master has not listened.
            let is_punctual = lateness <= interval / 2;
            let tick = TickDurations {
                awake: elapsed.min(pause + interval),
                listened: if is_punctual { elapsed } else { Duration::ZERO },
            };
            let until_heartbeat = self.heartbeats.tick(tick.awake).await;
            let until_election_step = self.election.tick(tick);
            // Sleep until the next step of either is due, but for one heartbeat interval at most.
            pause = interval
                .min(until_heartbeat.unwrap_or(interval))
                .min(until_election_step.unwrap_or(interval));
        }
    }
}
