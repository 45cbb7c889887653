//! The wait for open tasks at the end of a run, which decides whether those that stay open are lost or only late.
//!
//! A task is *open* until its terminal status update arrives. During the wait the demo framework sends *probes*: calls
//! without effect that the masters must commit. If probes are fast for a long time and still no task ends, the open
//! tasks are lost. If probes keep being slow, the machine may just be busy, and the tasks count as late.

use std::time::Duration;

use super::accounts::RunEnding;

/// A cluster that commits a probe within this time counts as prompt; a slower one may just be late with updates.
const COMMIT_LATENCY_MAX: Duration = Duration::from_millis(250);
/// The wait ends after this many times its limit, whatever the cluster does.
const TIMEOUT_FACTOR: u32 = 4;

/// The state of the wait. All times count from its beginning.
#[derive(Debug)]
pub(crate) struct Drain {
    limit: Duration,
    /// The last time at which a task ended, or a probe was slow or failed.
    quiet_since: Duration,
    /// Start time of the last probe that was committed promptly.
    last_fast_probe_at: Duration,
}

impl Drain {
    /// Open tasks count as lost when the cluster has been prompt for `limit`, and no task has ended.
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            quiet_since: Duration::ZERO,
            last_fast_probe_at: Duration::ZERO,
        }
    }

    pub(crate) fn record_task_end(&mut self, at: Duration) {
        self.quiet_since = at;
    }

    /// A probe was committed, or failed.
    pub(crate) fn record_probe(&mut self, began: Duration, ended: Duration, was_committed: bool) {
        if was_committed && ended - began <= COMMIT_LATENCY_MAX {
            self.last_fast_probe_at = began;
        } else {
            self.quiet_since = ended;
        }
    }

    /// Returns the outcome of the wait for open tasks, if the wait ends now.
    pub(crate) fn ending(&self, now: Duration) -> Option<RunEnding> {
        let are_open_tasks_lost = self.last_fast_probe_at >= self.quiet_since + self.limit;
        if are_open_tasks_lost {
            return Some(RunEnding::Drained);
        }
        if now >= self.limit * TIMEOUT_FACTOR {
            return Some(RunEnding::Late);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the end time and outcome of the wait, with one probe per second.
    fn end(probe_ms: impl Fn(u64) -> u64, task_ends_at: u64) -> (u64, RunEnding) {
        let mut drain = Drain::new(Duration::from_secs(20));
        let ended = (0..).find_map(|second| {
            let now = Duration::from_secs(second);
            if second == task_ends_at {
                drain.record_task_end(now);
            }
            drain.record_probe(now, now + Duration::from_millis(probe_ms(second)), true);
            Some((second, drain.ending(now)?))
        });
        ended.expect("it ends")
    }

    #[test]
    fn only_a_prompt_cluster_without_updates_has_lost_something() {
        assert_eq!(end(|_| 2, 0), (20, RunEnding::Drained));
        assert_eq!(end(|_| 2, 15), (35, RunEnding::Drained));
        assert_eq!(
            end(|second| if second == 9 { 900 } else { 2 }, 0),
            (30, RunEnding::Drained)
        );
        assert_eq!(end(|_| 900, 0), (80, RunEnding::Late));
    }
}
