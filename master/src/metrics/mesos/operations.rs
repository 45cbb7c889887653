//! Mesos counters of resource operations by kind and outcome, updated by every master that applies them.
//!
//! An operation completes in the entry that requests it, so only two of Mesos' states occur.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use regency_state::model::{OperationKind, OperationOutcome};

/// States that no operation is ever in: the masters themselves apply or refuse each operation immediately
/// (`docs/adr/0030-operations-take-effect-at-commit.md`).
const ALWAYS_ZERO: [&str; 6] = [
    "pending",
    "recovering",
    "unreachable",
    "failed",
    "dropped",
    "gone_by_operator",
];

/// The counters of all operations, or of one kind.
#[derive(Debug)]
struct OutcomeCounters {
    finished: AtomicU64,
    error: AtomicU64,
}

impl OutcomeCounters {
    const fn new() -> Self {
        Self {
            finished: AtomicU64::new(0),
            error: AtomicU64::new(0),
        }
    }

    fn count(&self, outcome: &OperationOutcome) {
        let count = if outcome.finished {
            &self.finished
        } else {
            &self.error
        };
        count.fetch_add(1, Ordering::Relaxed);
    }

    fn write(&self, prefix: &str, keys: &mut BTreeMap<String, f64>) {
        let mut set = |state: &str, n: u64| keys.insert(format!("{prefix}/{state}"), n as f64);
        let finished = self.finished.load(Ordering::Relaxed);
        let error = self.error.load(Ordering::Relaxed);
        set("finished", finished);
        set("error", error);
        set("total", finished + error);
        for state in ALWAYS_ZERO {
            set(state, 0);
        }
    }
}

static ALL: OutcomeCounters = OutcomeCounters::new();
/// In the order of [`OperationKind::ALL`].
static BY_KIND: [OutcomeCounters; OperationKind::ALL.len()] =
    [const { OutcomeCounters::new() }; OperationKind::ALL.len()];

/// Counts the outcomes of an entry's operations.
pub(crate) fn count_operations(outcomes: &[OperationOutcome]) {
    for outcome in outcomes {
        ALL.count(outcome);
        let kinds = OperationKind::ALL.iter().zip(&BY_KIND);
        for (_, counters) in kinds.filter(|(kind, _)| outcome.kind == Some(**kind)) {
            counters.count(outcome);
        }
    }
}

const fn name(kind: OperationKind) -> &'static str {
    match kind {
        OperationKind::Reserve => "reserve",
        OperationKind::Unreserve => "unreserve",
        OperationKind::Create => "create",
        OperationKind::Destroy => "destroy",
        OperationKind::GrowVolume => "grow_volume",
        OperationKind::ShrinkVolume => "shrink_volume",
        OperationKind::CreateDisk => "create_disk",
        OperationKind::DestroyDisk => "destroy_disk",
    }
}

pub(super) fn write(keys: &mut BTreeMap<String, f64>) {
    ALL.write("master/operations", keys);
    for (kind, counters) in OperationKind::ALL.iter().zip(&BY_KIND) {
        counters.write(&format!("master/operations/{}", name(*kind)), keys);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_counted_by_kind_and_outcome() {
        let values = || {
            let mut keys = BTreeMap::new();
            write(&mut keys);
            keys
        };
        let before = values();
        let end = |kind, finished| OperationOutcome { kind, finished };
        count_operations(&[
            end(Some(OperationKind::GrowVolume), true),
            end(Some(OperationKind::GrowVolume), false),
            end(Some(OperationKind::CreateDisk), false),
            end(None, false),
        ]);
        let after = values();
        // Others count at the same time.
        for (key, n) in [
            ("grow_volume/finished", 1.0),
            ("grow_volume/error", 1.0),
            ("grow_volume/total", 2.0),
            ("create_disk/error", 1.0),
            ("finished", 1.0),
            ("error", 3.0),
            ("total", 4.0),
        ] {
            let key = format!("master/operations/{key}");
            assert!(after[&key] >= before[&key] + n, "{key}");
        }
        assert_eq!(after["master/operations/pending"], 0.0);
    }
}
