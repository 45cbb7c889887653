//! The wall clock beside the boot clock, and correction of task start times after the wall clock was stepped.
//!
//! After a boot a host may believe that it is 1970, until its clock is corrected. So durations are measured by the
//! uptime.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use regency_agent_core::{DurableState, ProcessRef, TaskPhase};
use regency_types::{BootId, WallTime};
use rustix::param::clock_ticks_per_second;
use rustix::time::{ClockId, clock_gettime};

/// The wall clock counts as stepped when it differs by more than this from the elapsed time.
pub(crate) const CLOCK_STEP_MIN: Duration = Duration::from_secs(10);

/// One moment on both clocks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockReading {
    /// May be stepped.
    pub(crate) wall: SystemTime,
    /// Since the boot; only goes forward.
    pub(crate) uptime: Duration,
}

impl ClockReading {
    pub(crate) fn read() -> Self {
        let uptime = clock_gettime(ClockId::Boottime);
        Self {
            wall: SystemTime::now(),
            uptime: uptime.try_into().unwrap_or_default(),
        }
    }

    /// Returns the start time of a process of this boot, by the current wall clock.
    fn start_of(self, process: ProcessRef) -> WallTime {
        let ticks = clock_ticks_per_second().max(1);
        let started = Duration::from_millis(process.start_ticks.saturating_mul(1000) / ticks);
        let wall = self.wall.duration_since(UNIX_EPOCH).unwrap_or_default();
        let since_epoch = wall.saturating_sub(self.uptime.saturating_sub(started));
        WallTime(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
    }
}

/// Corrects the start times of this boot's tasks if the wall clock was stepped. Otherwise `max_completion_time` would
/// expire too early, or never.
pub(crate) fn correct_starts(durable: &mut DurableState, boot: BootId, now: ClockReading) {
    for task in durable.tasks.values_mut() {
        let (TaskPhase::Started(process), Some(started)) = (task.phase, &mut task.started) else {
            continue;
        };
        let actual = now.start_of(process);
        let offset = Duration::from_millis(actual.0.abs_diff(started.0));
        if process.boot == boot && offset > CLOCK_STEP_MIN {
            *started = actual;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_of_this_process_is_derived_from_the_uptime() {
        let pid = std::process::id();
        let process = ProcessRef {
            pid,
            start_ticks: crate::os::process::start_ticks(pid)
                .unwrap()
                .expect("this process lives"),
            boot: BootId(1),
        };
        let now = ClockReading::read();
        let wall = now.wall.duration_since(UNIX_EPOCH).expect("after 1970");
        let age_ms = wall.as_millis() as u64 - now.start_of(process).0;
        assert!(age_ms < 3_600_000, "{age_ms}");
        // The clock is set back by a day; what passed stays what it is.
        let set = ClockReading {
            wall: now.wall - Duration::from_secs(86_400),
            ..now
        };
        assert_eq!(
            set.start_of(process).0 + 86_400_000,
            now.start_of(process).0
        );
    }
    #[test]
    fn a_clock_that_was_set_makes_no_task_older() {
        let process = ProcessRef {
            pid: 1,
            start_ticks: 100 * clock_ticks_per_second(),
            boot: BootId(1),
        };
        let now = ClockReading {
            wall: UNIX_EPOCH + Duration::from_secs(2_000_000),
            uptime: Duration::from_secs(160),
        };
        // Recorded in 1970; recorded correctly, within the time that the start took; recorded in another boot.
        for (noted, boot, expect) in [
            (50_000, 1, 1_999_940_000),
            (1_999_941_000, 1, 1_999_941_000),
            (50_000, 2, 50_000),
        ] {
            let (id, mut durable) = crate::containerizer::tasks::started_for_test(process);
            let task = durable.tasks.get_mut(&id).expect("it was launched");
            task.started = Some(WallTime(noted));
            correct_starts(&mut durable, BootId(boot), now);
            assert_eq!(durable.tasks[&id].started, Some(WallTime(expect)));
        }
    }
}
