//! Invariant I10: an acknowledged write is visible in every later consistent read, from any master.
//!
//! A *register* is one value that clients write and read; no value is written twice. Writes may overlap, so a read
//! need not return one particular value. But it must not return an overwritten one: if write A ends before write B
//! begins, and B is acknowledged before the read begins, the read must not return the value of A.

use std::collections::BTreeMap;

use super::Verdict;
use crate::history::{History, Operation, OperationOutcome, RegisterCall};
use crate::narrative::{operation_event, value_text};

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I10",
        "acknowledged writes are visible",
        "An acknowledged write is visible in every later consistent read, from any master",
    );
    for (key, operations) in history.registers() {
        check_register(key, &operations, &mut verdict);
    }
    verdict
}

fn check_register(key: &str, operations: &[&Operation], verdict: &mut Verdict) {
    let writes = Writes::new(operations);
    for read in operations {
        let (RegisterCall::Read, OperationOutcome::Read { value, .. }) = (read.call, read.outcome)
        else {
            continue;
        };
        verdict.count_check();
        let Some(newest) = writes.newest_acknowledged_before(read.from_us) else {
            continue;
        };
        let returned = format!(
            "master {} returned {} for {key}",
            read.master,
            value_text(value)
        );
        let description = match value.map(|value| writes.end_by_value.get(&value)) {
            Some(Some(to_us)) if *to_us >= newest.from_us => continue,
            Some(None) => format!("{returned}, which was never written"),
            Some(Some(_)) | None => format!("{returned}, after {} was acknowledged", newest.value),
        };
        verdict.add_violation_with(description, || {
            let calls = [value, Some(newest.value)].map(|value| value.map(RegisterCall::Write));
            let writes = operations
                .iter()
                .filter(|it| calls.contains(&Some(it.call)));
            writes.chain([read]).map(|it| operation_event(it)).collect()
        });
    }
}

/// The writes to one register.
struct Writes {
    /// The time at which the write of each value ended. A write with an unknown outcome never ends.
    end_by_value: BTreeMap<u64, u64>,
    timeline: Vec<NewestWrite>,
}

impl Writes {
    fn new(operations: &[&Operation]) -> Self {
        let mut acknowledged = Vec::new();
        let mut end_by_value = BTreeMap::new();
        for operation in operations {
            let RegisterCall::Write(value) = operation.call else {
                continue;
            };
            match operation.outcome {
                OperationOutcome::Written => {
                    acknowledged.push(AcknowledgedWrite {
                        value,
                        from_us: operation.from_us,
                        to_us: operation.to_us,
                    });
                    end_by_value.insert(value, operation.to_us);
                }
                OperationOutcome::Failed => {}
                _ => {
                    end_by_value.insert(value, u64::MAX);
                }
            }
        }
        Self {
            end_by_value,
            timeline: newest_writes(acknowledged),
        }
    }

    fn newest_acknowledged_before(&self, at_us: u64) -> Option<AcknowledgedWrite> {
        let n_before = self.timeline.partition_point(|entry| entry.at_us < at_us);
        self.timeline[..n_before].last().map(|entry| entry.write)
    }
}

#[derive(Clone, Copy)]
struct AcknowledgedWrite {
    value: u64,
    from_us: u64,
    to_us: u64,
}

/// The write that started last among those that were acknowledged by `at_us`.
struct NewestWrite {
    at_us: u64,
    write: AcknowledgedWrite,
}

/// The newest write at the time of each acknowledgement, in order of time.
fn newest_writes(mut writes: Vec<AcknowledgedWrite>) -> Vec<NewestWrite> {
    writes.sort_by_key(|write| write.to_us);
    let mut timeline: Vec<NewestWrite> = Vec::new();
    for write in writes {
        let newest = match timeline.last() {
            Some(previous) if previous.write.from_us >= write.from_us => previous.write,
            _ => write,
        };
        timeline.push(NewestWrite {
            at_us: write.to_us,
            write: newest,
        });
    }
    timeline
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{read, unknown, write};

    fn n_violations(operations: Vec<Operation>) -> u64 {
        let history = History {
            operations,
            ..History::default()
        };
        check(&history).n_violations
    }

    #[test]
    fn an_answered_write_that_is_not_read_later_is_found() {
        assert_eq!(n_violations(vec![write(0, 1, 1), read(2, 3, Some(1))]), 0);
        assert_eq!(n_violations(vec![write(0, 1, 1), read(2, 3, None)]), 1);
        let old = vec![write(0, 1, 1), write(2, 3, 2), read(4, 5, Some(1))];
        assert_eq!(n_violations(old), 1);
        let foreign = vec![write(0, 1, 1), read(2, 3, Some(9))];
        assert_eq!(n_violations(foreign), 1);
    }

    #[test]
    fn concurrent_writes_and_unknown_outcomes_are_no_violation() {
        assert_eq!(n_violations(vec![write(0, 5, 1), read(2, 3, None)]), 0);
        let both = vec![write(0, 9, 1), write(2, 8, 2), read(10, 11, Some(1))];
        assert_eq!(n_violations(both), 0);
        let late = vec![unknown(0, 1, 1), write(2, 3, 2), read(4, 5, Some(1))];
        assert_eq!(n_violations(late), 0);
    }
}
