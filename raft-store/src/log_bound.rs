//! Log retention: the task that purges entries that are no longer needed, and limits the log's size in bytes.
//!
//! openraft can purge by the number of entries behind the newest snapshot, but it ignores snapshot transfers in
//! progress. Under load, the entries after a snapshot are then purged before it has arrived, so a new member receives
//! one snapshot after another and never catches up. Here these entries are kept. Only the byte limit overrides that:
//! above it, the oldest entries are purged down to half the limit, after writing a snapshot if none covers them.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;

use crate::log::LogGauge;
use crate::server_changes::ServerChanges;
use crate::snapshot::OutgoingSnapshots;
use crate::state::Raft;

/// Interval between checks for entries to purge.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The size in bytes is measured less often, so it is checked once in this many intervals.
const BYTES_CHECK_TICKS: u64 = 10;

/// The task that purges the log.
pub(crate) struct LogPurger {
    pub(crate) raft: Raft,
    pub(crate) server_changes: ServerChanges,
    pub(crate) log: LogGauge,
    pub(crate) outgoing: Arc<OutgoingSnapshots>,
    pub(crate) bounds: RetentionLimits,
}

/// The limits on how much of the log is kept.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetentionLimits {
    /// Entries that stay behind a snapshot.
    pub(crate) keep_entries: u64,
    /// Fewer than these are not worth a write.
    pub(crate) purge_entries_min: u64,
    pub(crate) bytes_max: u64,
}

/// Positions in the log of this master; each is the index of the next entry, so 0 is for none.
#[derive(Debug, Clone, Copy)]
struct LogPositions {
    purged: u64,
    snapshot: u64,
    /// The first entry needed by a member that is being sent a snapshot; `u64::MAX` if there is no such member.
    needed: u64,
    applied: u64,
    last: u64,
}

/// The action that a check of the log calls for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct PurgePlan {
    /// Entries up to this index are not needed any more.
    purge_upto: Option<u64>,
    /// More could go if there was a newer snapshot.
    write_snapshot: bool,
}

impl PurgePlan {
    /// By the number of entries.
    fn by_count(bounds: RetentionLimits, at: LogPositions) -> Self {
        let unneeded = at.snapshot.saturating_sub(bounds.keep_entries);
        let unneeded = unneeded.min(at.needed);
        Self {
            purge_upto: (unneeded >= at.purged + bounds.purge_entries_min.max(1))
                .then(|| unneeded - 1),
            write_snapshot: false,
        }
    }

    /// By their bytes.
    fn by_bytes(bytes: u64, bytes_max: u64, at: LogPositions) -> Self {
        if bytes <= bytes_max {
            return Self::default();
        }
        // As if all had the same size. If not, the next look corrects it.
        let surplus = u128::from(bytes - bytes_max / 2);
        let entries = u128::from(at.last.saturating_sub(at.purged));
        let surplus = (entries * surplus).div_ceil(u128::from(bytes));
        let wanted = at.purged + u64::try_from(surplus).unwrap_or(u64::MAX);
        let possible = wanted.min(at.snapshot);
        Self {
            purge_upto: (possible > at.purged).then(|| possible - 1),
            write_snapshot: wanted > at.snapshot && at.applied > at.snapshot,
        }
    }
}

impl LogPurger {
    /// Runs until the core stops.
    pub(crate) async fn run(self) {
        let mut server = self.server_changes.clone();
        let mut tick = tokio::time::interval(CHECK_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut ticks = 0u64;
        loop {
            tokio::select! {
                _ = tick.tick() => ticks += 1,
                // Only to see that the core stopped.
                changed = server.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
            }
            let mut step = PurgePlan::by_count(self.bounds, self.positions());
            if step == PurgePlan::default() && ticks.is_multiple_of(BYTES_CHECK_TICKS) {
                step = self.too_many_bytes();
            }
            let trigger = self.raft.trigger();
            if let Some(upto) = step.purge_upto
                && trigger.purge_log(upto).await.is_err()
            {
                return;
            }
            if step.write_snapshot {
                self.outgoing.schedule.require();
                if trigger.snapshot().await.is_err() {
                    return;
                }
            }
        }
    }

    fn too_many_bytes(&self) -> PurgePlan {
        let (bytes, bytes_max) = (self.log.live_bytes().unwrap_or(0), self.bounds.bytes_max);
        let step = PurgePlan::by_bytes(bytes, bytes_max, self.positions());
        if step != PurgePlan::default() {
            tracing::info!(
                bytes,
                bytes_max,
                purge_upto = step.purge_upto,
                write_snapshot = step.write_snapshot,
                "log exceeds its size limit; purging"
            );
        }
        step
    }

    fn positions(&self) -> LogPositions {
        let needed = self.outgoing.needed_from().unwrap_or(u64::MAX);
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let next = |index: Option<u64>| index.map_or(0, |index| index + 1);
        LogPositions {
            purged: next(metrics.purged.map(|at| at.index)),
            snapshot: next(metrics.snapshot.map(|at| at.index)),
            needed,
            applied: next(metrics.last_applied.map(|at| at.index)),
            last: next(metrics.last_log_index),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AT: LogPositions = LogPositions {
        purged: 100,
        snapshot: 250,
        needed: u64::MAX,
        applied: 300,
        last: 300,
    };

    #[test]
    fn what_is_behind_a_snapshot_goes_but_for_what_is_kept_or_needed() {
        let purge = |keep_entries, needed| {
            let bounds = RetentionLimits {
                keep_entries,
                purge_entries_min: 10,
                bytes_max: 0,
            };
            let at = LogPositions { needed, ..AT };
            PurgePlan::by_count(bounds, at).purge_upto
        };
        assert_eq!(purge(0, u64::MAX), Some(249));
        assert_eq!(purge(50, u64::MAX), Some(199));
        assert_eq!(purge(50, 150), Some(149));
        assert_eq!(purge(50, 220), Some(199));
        // Not enough to write for, or nothing.
        assert_eq!(purge(140, u64::MAX), Some(109));
        assert_eq!(purge(141, u64::MAX), None);
        assert_eq!(purge(0, 100), None);
        assert_eq!(purge(0, 50), None);
        assert_eq!(purge(1000, u64::MAX), None);
    }

    #[test]
    fn the_oldest_go_down_to_half_as_far_as_a_snapshot_holds_them() {
        let step = |bytes, snapshot| {
            // Bytes are stronger than needs.
            let at = LogPositions {
                snapshot,
                needed: 0,
                ..AT
            };
            let step = PurgePlan::by_bytes(bytes, 1000, at);
            (step.purge_upto, step.write_snapshot)
        };
        assert_eq!(step(1000, 0), (None, false));
        // 200 entries of 10 bytes each: 50 may stay.
        assert_eq!(step(2000, 300), (Some(249), false));
        assert_eq!(step(2000, 250), (Some(249), false));
        assert_eq!(step(2000, 150), (Some(149), true));
        assert_eq!(step(2000, 100), (None, true));
        assert_eq!(step(2000, 0), (None, true));
        // Nothing was applied since the snapshot: another one would hold no more.
        let stuck = LogPositions {
            snapshot: 150,
            applied: 150,
            ..AT
        };
        assert!(!PurgePlan::by_bytes(2000, 1000, stuck).write_snapshot);
    }
}
