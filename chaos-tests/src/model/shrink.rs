//! Shrinking of a failing history of the model test: steps are removed while it still violates the same invariant.

use super::op::Op;
use super::run::run_history;

/// Removes the steps that are not needed to violate this invariant.
#[must_use]
pub fn shrink(seed: u64, ops: &[Op], invariant: &str) -> Vec<Op> {
    let fails = |ops: &[Op]| {
        let failure = run_history(seed, ops).0.failure;
        failure.is_some_and(|failure| failure.invariant == invariant)
    };
    regency_scripted::shrink::minimize(ops, fails)
}
