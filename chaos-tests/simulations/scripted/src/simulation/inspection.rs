//! The inspection of a cluster at rest: what the checkers find is a violation only if it lasts.

use super::world::World;
use crate::Violation;

/// Short enough for the leader to renew its claims.
const TICK_SECONDS: u64 = 15;
/// Together longer than any filter, back-off, minimum run time, or delay of a loan or a claim.
const TICKS_MAX: usize = 40;

impl World {
    /// No time passes unless a checker finds something.
    pub(super) fn inspect(&mut self) {
        let mut lasting = self.findings();
        for _ in 0..TICKS_MAX {
            if lasting.is_empty() {
                return;
            }
            self.tick(TICK_SECONDS);
            let mut current = self.findings();
            current.retain(|it| lasting.iter().any(|earlier| earlier.is_same(it)));
            lasting = current;
        }
        for finding in lasting {
            self.report(Violation::new(finding.rule, finding.what));
        }
    }
}
