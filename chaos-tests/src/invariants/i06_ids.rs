//! Model check of invariant I6: ids are stable and never reused.

use regency_state_testkit::rules;

use super::{CheckResult, Entry, broken};

/// Ids ever seen.
#[derive(Debug, Default)]
pub struct Ids(rules::Ids);

impl Ids {
    pub(super) fn follow(&mut self, entry: &Entry<'_>) -> CheckResult {
        self.0.follow(&entry.step).map_err(broken("I6"))
    }
}
