//! Model check of invariant I15: a framework is removed only by its own failover timeout, in cluster time, by its own
//! entry.

use regency_state_testkit::rules;

use super::{CheckResult, Entry, broken};

pub(super) fn check(entry: &Entry<'_>) -> CheckResult {
    rules::frameworks(&entry.step).map_err(broken("I15"))
}
