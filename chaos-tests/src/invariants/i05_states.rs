//! Model check of invariant I5: a task's state changes only along legal transitions, and a terminal state is final.

use regency_state_testkit::rules;

use super::{CheckResult, Entry, broken};

pub(super) fn check(entry: &Entry<'_>) -> CheckResult {
    rules::tasks(&entry.step).map_err(broken("I5"))
}
