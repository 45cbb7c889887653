//! The tick loop that drives heartbeats and the election timer.
//!
//! A tick that comes late does not count as silence of the leader, so a master that was paused starts no election for it.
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
    /// Runs until Raft stops.
    pub(crate) async fn run(mut self) {
        let interval = self.timing.configured().heartbeat;
        let mut tick_time = Instant::now();
        let mut sleep_time = Duration::ZERO;
        let mut cpu_demand = ProcessorDemand::new();
        let mut previous_write = LogWrite::default();
        while self.raft.metrics().borrow_watched().running_state.is_ok() {
            tokio::time::sleep(sleep_time).await;
            let previous_tick_time = tick_time;
            tick_time = Instant::now();
            let elapsed = previous_tick_time.elapsed();
            self.report_lateness(elapsed.saturating_sub(sleep_time), &mut cpu_demand);
            previous_write = self.observe_log_write(previous_write);
            self.refresh_timing();

            let tick = tick_durations(elapsed, sleep_time, interval);
            let until_heartbeat = self.heartbeats.tick(tick.awake).await;
            let until_election_step = self.election.tick(tick);
            // Sleep until the next step of either is due, but for one heartbeat interval at most.
            sleep_time = interval
                .min(until_heartbeat.unwrap_or(interval))
                .min(until_election_step.unwrap_or(interval));
        }
    }

    fn report_lateness(&self, lateness: Duration, cpu_demand: &mut ProcessorDemand) {
        // After a long delay, `cpu_demand.sample` also reads for how long the CPU was throttled or stolen,
        // which it otherwise does only periodically.
        let exceeds_tolerated_delay = lateness > self.timing.tolerated_delay();
        // Lateness indicates overload only as far as this thread used or waited for a CPU. The rest was a pause of
        // the whole process, as by SIGSTOP, which is no reason to lengthen the timeouts.
        let runnable_time = cpu_demand.sample(exceeds_tolerated_delay);
        self.timing.note_late_wake_up(lateness.min(runnable_time));
    }

    /// Returns the log write in progress. If that of the previous tick has ended, reports its last known age to the
    /// adaptive timing, as a lower bound of its duration.
    fn observe_log_write(&self, previous: LogWrite) -> LogWrite {
        let current = LogWrite {
            mark: self.vitals.disk().mark(),
            age: self.vitals.disk_stall(),
        };
        let has_previous_ended = previous.mark != current.mark;
        if has_previous_ended && !previous.age.is_zero() {
            self.timing.note_sync(previous.age);
        }
        current
    }

    fn refresh_timing(&self) {
        let term = self.raft.metrics().borrow_watched().vote.leader_id.term;
        let n_agents = self.states.borrow().state.n_agents();
        self.timing.refresh(term, n_agents);
    }
}

/// The parts of the time since the previous tick that count for the timers. With a heartbeat `interval` of 50 ms, a sleep
/// of 20 ms that took 500 ms counts as 70 ms awake, and as none listened.
fn tick_durations(elapsed: Duration, sleep_time: Duration, interval: Duration) -> TickDurations {
    // After a late tick, the leader's messages may be waiting unread, so that time is no silence of the leader.
    let has_listened = elapsed.saturating_sub(sleep_time) <= interval / 2;
    TickDurations {
        awake: elapsed.min(sleep_time + interval),
        listened: if has_listened {
            elapsed
        } else {
            Duration::ZERO
        },
    }
}
