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
    /// Entries that are kept although a snapshot covers them.
    pub(crate) keep_entries: u64,
    /// Minimum number of entries in one purge.
    pub(crate) purge_entries_min: u64,
    pub(crate) bytes_max: u64,
}

/// Positions in the log of this master, as exclusive ends: `purged` is 10 if entries 0 to 9 are purged, and 0 if none
/// is.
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
    /// Whether a newer snapshot is needed to purge enough.
    write_snapshot: bool,
}

impl PurgePlan {
    /// Plans a purge that leaves `keep_entries` before the snapshot.
    fn by_count(bounds: RetentionLimits, positions: LogPositions) -> Self {
        let purge_end = positions.snapshot.saturating_sub(bounds.keep_entries);
        let purge_end = purge_end.min(positions.needed);
        let is_worth_purging = purge_end >= positions.purged + bounds.purge_entries_min.max(1);
        Self {
            purge_upto: is_worth_purging.then(|| purge_end - 1),
            write_snapshot: false,
        }
    }

    /// Plans a purge down to half of `bytes_max`, if the log exceeds it.
    fn by_bytes(bytes: u64, bytes_max: u64, positions: LogPositions) -> Self {
        if bytes <= bytes_max {
            return Self::default();
        }
        // This assumes entries of equal size: with 600 entries in 120 MB and a limit of 100 MB, the surplus is 70 MB,
        // or 350 entries. The next check corrects any error.
        let surplus_bytes = u128::from(bytes - bytes_max / 2);
        let entries = u128::from(positions.last.saturating_sub(positions.purged));
        let surplus_entries = (entries * surplus_bytes).div_ceil(u128::from(bytes));
        let target_end = positions.purged + u64::try_from(surplus_entries).unwrap_or(u64::MAX);
        let purge_end = target_end.min(positions.snapshot);
        let is_snapshot_too_old = target_end > positions.snapshot;
        let would_new_snapshot_cover_more = positions.applied > positions.snapshot;
        Self {
            purge_upto: (purge_end > positions.purged).then(|| purge_end - 1),
            write_snapshot: is_snapshot_too_old && would_new_snapshot_cover_more,
        }
    }
}

impl LogPurger {
    /// Runs until Raft stops.
    pub(crate) async fn run(self) {
        let mut server = self.server_changes.clone();
        let mut tick = tokio::time::interval(CHECK_INTERVAL);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut ticks = 0u64;
        loop {
            tokio::select! {
                _ = tick.tick() => ticks += 1,
                // The changes do not matter here; the channel closes when Raft stops.
                changed = server.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return,
                },
            }
            let mut plan = PurgePlan::by_count(self.bounds, self.positions());
            if plan == PurgePlan::default() && ticks.is_multiple_of(BYTES_CHECK_TICKS) {
                plan = self.plan_by_bytes();
            }
            let trigger = self.raft.trigger();
            if let Some(upto) = plan.purge_upto
                && trigger.purge_log(upto).await.is_err()
            {
                return;
            }
            if plan.write_snapshot {
                // The schedule may put off routine snapshots, but the log cannot shrink without this one.
                self.outgoing.schedule.forbid_next_deferral();
                if trigger.snapshot().await.is_err() {
                    return;
                }
            }
        }
    }

    fn plan_by_bytes(&self) -> PurgePlan {
        // A log that is not measured yet counts as empty.
        let bytes = self.log.live_bytes().unwrap_or(0);
        let bytes_max = self.bounds.bytes_max;
        let plan = PurgePlan::by_bytes(bytes, bytes_max, self.positions());
        if plan != PurgePlan::default() {
            tracing::info!(
                bytes,
                bytes_max,
                purge_upto = plan.purge_upto,
                write_snapshot = plan.write_snapshot,
                "log exceeds its size limit; purging"
            );
        }
        plan
    }

    fn positions(&self) -> LogPositions {
        let needed = self.outgoing.first_pinned_index().unwrap_or(u64::MAX);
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
        let plan = |bytes, snapshot| {
            // Bytes are stronger than needs.
            let at = LogPositions {
                snapshot,
                needed: 0,
                ..AT
            };
            let plan = PurgePlan::by_bytes(bytes, 1000, at);
            (plan.purge_upto, plan.write_snapshot)
        };
        assert_eq!(plan(1000, 0), (None, false));
        // 200 entries of 10 bytes each: 50 may stay.
        assert_eq!(plan(2000, 300), (Some(249), false));
        assert_eq!(plan(2000, 250), (Some(249), false));
        assert_eq!(plan(2000, 150), (Some(149), true));
        assert_eq!(plan(2000, 100), (None, true));
        assert_eq!(plan(2000, 0), (None, true));
        // Nothing was applied since the snapshot: another one would hold no more.
        let stuck = LogPositions {
            snapshot: 150,
            applied: 150,
            ..AT
        };
        assert!(!PurgePlan::by_bytes(2000, 1000, stuck).write_snapshot);
    }
}
