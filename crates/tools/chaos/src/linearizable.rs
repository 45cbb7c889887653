//! Linearizability check for the history of one register: the algorithm of Wing and Gong with Lowe's cache,
//! on a bit set of applied operations and the value.
//!
//! An operation with an unknown outcome may take effect at any time after its start, or never.
//!
//! The search walks through the starts and ends of operations in order of time. At a start, it tries to *apply* the
//! operation as the next one of a sequential order, and takes it out of the list. If it meets an end, that
//! operation should have been applied by then, so it undoes its last choice and tries the next.

use std::collections::HashSet;

use crate::history::{Operation, OperationOutcome, RegisterCall};

/// Step limit of the search.
const STEPS_MAX: u64 = 20_000_000;
/// The place of the head of the list, which belongs to no operation.
const HEAD: usize = 0;

/// Result of the search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SearchResult {
    /// A sequential order explains all operations.
    Linearizable,
    /// Not linearizable: no order explains this read after the longest valid prefix.
    NotLinearizable(Operation),
    /// The search reached its step limit.
    Undecided,
}

/// An operation, reduced to the fields that the search needs.
struct Op<'a> {
    from_us: u64,
    /// None if it may take effect at any later time.
    to_us: Option<u64>,
    access: Access,
    original: &'a Operation,
}

#[derive(Clone, Copy)]
enum Access {
    Write(u64),
    /// A read that returned this value; `None` if the register had none yet.
    Read(Option<u64>),
}

/// Looks for an order of the operations of one register. Reads that allow a stale result are left out.
#[must_use]
pub fn check(history: &[&Operation]) -> SearchResult {
    let values_read: HashSet<u64> = history.iter().filter_map(|op| value_read(op)).collect();
    let ops: Vec<Op<'_>> = history
        .iter()
        .filter_map(|op| searchable_op(op, &values_read))
        .collect();
    Search::new(&ops).run()
}

fn value_read(op: &Operation) -> Option<u64> {
    match (op.call, op.outcome) {
        (RegisterCall::Read, OperationOutcome::Read { value, .. }) => value,
        _ => None,
    }
}

fn searchable_op<'a>(op: &'a Operation, values_read: &HashSet<u64>) -> Option<Op<'a>> {
    let (access, to_us) = match (op.call, op.outcome) {
        (RegisterCall::Write(value), OperationOutcome::Written) => {
            (Access::Write(value), Some(op.to_us))
        }
        // An unknown write whose value was never read can be ignored.
        (RegisterCall::Write(value), OperationOutcome::Unknown) if values_read.contains(&value) => {
            (Access::Write(value), None)
        }
        (RegisterCall::Read, OperationOutcome::Read { value, .. }) => {
            (Access::Read(value), Some(op.to_us))
        }
        _ => return None,
    };
    Some(Op {
        from_us: op.from_us,
        to_us,
        access,
        original: op,
    })
}

/// A sequential order under construction.
struct Search<'a> {
    ops: &'a [Op<'a>],
    /// The operations that are not in `order`.
    timeline: Timeline,
    order: Vec<AppliedOp>,
    /// The operations of `order`, as a set.
    applied: OpSet,
    /// The value of the register after `order`.
    value: Option<u64>,
    /// Counts only operations with a known outcome; the others need not be applied.
    n_unapplied: usize,
    /// The cache: each pair of `applied` and `value` that was reached.
    tried_states: HashSet<(OpSet, Option<u64>)>,
}

impl<'a> Search<'a> {
    fn new(ops: &'a [Op<'a>]) -> Self {
        Self {
            ops,
            timeline: Timeline::new(ops),
            order: Vec::new(),
            applied: OpSet::empty(ops.len()),
            value: None,
            n_unapplied: ops.iter().filter(|op| op.to_us.is_some()).count(),
            tried_states: HashSet::new(),
        }
    }

    fn run(mut self) -> SearchResult {
        let mut place = self.timeline.next[HEAD];
        // The operation that blocked the longest order so far is reported if no order is found.
        let mut longest_order = 0;
        let mut blocking_op: usize = 0;
        let mut steps = 0;
        while self.n_unapplied > 0 {
            steps += 1;
            if steps > STEPS_MAX {
                return SearchResult::Undecided;
            }
            let boundary = self.timeline.boundaries[place];
            if boundary.is_end && self.order.len() >= longest_order {
                longest_order = self.order.len();
                blocking_op = boundary.op_index;
            }
            let must_backtrack = place == HEAD || boundary.is_end;
            if must_backtrack {
                let Some(last) = self.order.pop() else {
                    return SearchResult::NotLinearizable(self.ops[blocking_op].original.clone());
                };
                self.undo(&last);
                place = self.timeline.next[last.place];
            } else if self.try_apply(place) {
                place = self.timeline.next[HEAD];
            } else {
                place = self.timeline.next[place];
            }
        }
        SearchResult::Linearizable
    }

    /// Appends the operation that starts at `place` to the order. Returns `false` for a read of another value, and if
    /// the resulting state was tried before.
    fn try_apply(&mut self, place: usize) -> bool {
        let op_index = self.timeline.boundaries[place].op_index;
        let value_after = match self.ops[op_index].access {
            Access::Write(written) => Some(written),
            Access::Read(returned) if returned == self.value => self.value,
            Access::Read(_) => return false,
        };
        self.applied.insert(op_index);
        let is_new_state = self
            .tried_states
            .insert((self.applied.clone(), value_after));
        if !is_new_state {
            self.applied.remove(op_index);
            return false;
        }
        self.order.push(AppliedOp {
            place,
            value_before: self.value,
        });
        self.value = value_after;
        self.n_unapplied -= usize::from(self.ops[op_index].to_us.is_some());
        self.timeline.unlink_op(place, op_index);
        true
    }

    fn undo(&mut self, last: &AppliedOp) {
        let op_index = self.timeline.boundaries[last.place].op_index;
        self.applied.remove(op_index);
        self.value = last.value_before;
        self.n_unapplied += usize::from(self.ops[op_index].to_us.is_some());
        self.timeline.relink_op(last.place, op_index);
    }
}

/// An operation in the sequential order, with what is needed to undo it.
struct AppliedOp {
    /// The place of the operation's start in the list.
    place: usize,
    value_before: Option<u64>,
}

/// A set of operations, with one bit for each.
#[derive(Clone, PartialEq, Eq, Hash)]
struct OpSet(Vec<u64>);

impl OpSet {
    fn empty(n_ops: usize) -> Self {
        Self(vec![0; n_ops.div_ceil(64)])
    }

    fn insert(&mut self, index: usize) {
        self.0[index / 64] |= 1 << (index % 64);
    }

    fn remove(&mut self, index: usize) {
        self.0[index / 64] &= !(1 << (index % 64));
    }
}

/// The start or the end of an operation. At equal times starts sort first, so that either order is
/// possible.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct OpBoundary {
    at_us: u64,
    is_end: bool,
    op_index: usize,
}

/// Starts and ends in order of time, as a doubly linked list. A *place* is an index of `boundaries`, `next` and
/// `prev`.
struct Timeline {
    boundaries: Vec<OpBoundary>,
    next: Vec<usize>,
    prev: Vec<usize>,
    /// The place of the end of each operation; `None` if its outcome is unknown.
    end_of: Vec<Option<usize>>,
}

impl Timeline {
    fn new(ops: &[Op<'_>]) -> Self {
        let head = OpBoundary {
            at_us: 0,
            is_end: false,
            op_index: usize::MAX,
        };
        let mut boundaries = vec![head];
        for (op_index, op) in ops.iter().enumerate() {
            boundaries.push(OpBoundary {
                at_us: op.from_us,
                is_end: false,
                op_index,
            });
            boundaries.extend(op.to_us.map(|at_us| OpBoundary {
                at_us,
                is_end: true,
                op_index,
            }));
        }
        boundaries[1..].sort_unstable();
        let mut end_of = vec![None; ops.len()];
        for (place, boundary) in boundaries.iter().enumerate() {
            if boundary.is_end {
                end_of[boundary.op_index] = Some(place);
            }
        }
        let n = boundaries.len();
        Self {
            // The list is circular.
            next: (1..=n).map(|place| place % n).collect(),
            prev: (0..n).map(|place| (place + n - 1) % n).collect(),
            boundaries,
            end_of,
        }
    }

    fn unlink_op(&mut self, place: usize, op_index: usize) {
        self.unlink(place);
        if let Some(end) = self.end_of[op_index] {
            self.unlink(end);
        }
    }

    fn relink_op(&mut self, place: usize, op_index: usize) {
        if let Some(end) = self.end_of[op_index] {
            self.link(end);
        }
        self.link(place);
    }

    fn unlink(&mut self, place: usize) {
        let prev = self.prev[place];
        let next = self.next[place];
        self.next[prev] = next;
        self.prev[next] = prev;
    }

    /// Undoes the latest `unlink`. That left the neighbours of `place` in its own `prev` and `next`.
    fn link(&mut self, place: usize) {
        let prev = self.prev[place];
        let next = self.next[place];
        self.next[prev] = place;
        self.prev[next] = place;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixtures::{read, unknown, write};

    fn answer(history: &[Operation]) -> SearchResult {
        check(&history.iter().collect::<Vec<_>>())
    }

    fn is_not(history: &[Operation]) -> bool {
        matches!(answer(history), SearchResult::NotLinearizable(_))
    }

    #[test]
    fn sequential_reads_must_return_the_last_write() {
        assert_eq!(answer(&[]), SearchResult::Linearizable);
        let good = [read(0, 1, None), write(2, 3, 1), read(4, 5, Some(1))];
        assert_eq!(answer(&good), SearchResult::Linearizable);
        assert!(is_not(&[write(2, 3, 1), read(4, 5, None)]));
        assert!(is_not(&[
            write(0, 1, 1),
            write(2, 3, 2),
            read(4, 5, Some(1))
        ]));
        assert!(is_not(&[read(0, 1, Some(7))]), "never written");
    }

    #[test]
    fn concurrent_writes_may_take_either_order_but_only_one() {
        let both = [write(0, 10, 1), write(0, 10, 2)];
        for last in [1, 2] {
            let mut history = both.to_vec();
            history.push(read(11, 12, Some(last)));
            assert_eq!(answer(&history), SearchResult::Linearizable);
        }
        let mut back = both.to_vec();
        back.extend([read(11, 12, Some(1)), read(13, 14, Some(2))]);
        assert!(is_not(&back));
        // Read during the write, and then not any more.
        let flicker = [
            write(0, 1, 1),
            write(2, 20, 2),
            read(3, 4, Some(2)),
            read(5, 6, Some(1)),
        ];
        assert!(is_not(&flicker));
    }

    #[test]
    fn an_unknown_write_takes_effect_at_most_once_and_not_before_its_start() {
        let late = [
            write(0, 1, 1),
            unknown(2, 3, 2),
            read(4, 5, Some(1)),
            read(6, 7, Some(2)),
        ];
        assert_eq!(answer(&late), SearchResult::Linearizable);
        assert_eq!(answer(&late[..3]), SearchResult::Linearizable);
        let twice = [
            write(0, 1, 1),
            unknown(2, 3, 2),
            read(4, 5, Some(2)),
            write(6, 7, 3),
            read(8, 9, Some(2)),
        ];
        assert!(is_not(&twice), "it takes effect once");
        assert!(is_not(&[read(0, 1, Some(2)), unknown(2, 3, 2)]));
    }

    #[test]
    fn a_long_history_is_decided_and_one_wrong_read_in_it_is_found() {
        let mut history = Vec::new();
        for i in 1..2_000_u64 {
            // Six at a time.
            history.push(write(i * 10, i * 10 + 55, i));
            if i % 7 == 0 {
                history.push(read(i * 10 + 60, i * 10 + 61, Some(i)));
            }
        }
        // Reads fix an order only loosely; all are explained.
        assert_ne!(answer(&history), SearchResult::Undecided);
        let mut plain: Vec<Operation> = (1..2_000_u64)
            .flat_map(|i| {
                [
                    write(i * 10, i * 10 + 5, i),
                    read(i * 10 + 6, i * 10 + 8, Some(i)),
                ]
            })
            .collect();
        assert_eq!(answer(&plain), SearchResult::Linearizable);
        plain[2_001].outcome = OperationOutcome::Read {
            value: Some(3),
            index: 0,
            digest: 0,
            start: None,
        };
        assert_eq!(
            answer(&plain),
            SearchResult::NotLinearizable(plain[2_001].clone())
        );
    }
}
