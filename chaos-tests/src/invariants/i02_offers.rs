//! Model check of invariant I2: an offer is used at most once, and one that ended never comes back.

use regency_state::Command;
use regency_state_testkit::rules;

use super::{CheckResult, Entry, Violation, broken};

/// Offers that ended.
#[derive(Debug, Default)]
pub struct Offers(rules::Offers);

impl Offers {
    pub(super) fn follow(&mut self, entry: &Entry<'_>) -> CheckResult {
        expired(entry)?;
        self.0.follow(&entry.step).map_err(broken("I2"))
    }
}

/// No offer expires before its deadline.
fn expired(entry: &Entry<'_>) -> CheckResult {
    let Command::ExpireOffers(expire) = &entry.step.proposal.command else {
        return Ok(());
    };
    let before = entry.step.before;
    let after = entry.step.after;
    let early = expire.offers.iter().find(|id| {
        let deadline = before.offer(**id).map(|offer| offer.deadline);
        let is_due = deadline.is_none_or(|d| d.is_some_and(|d| d <= after.now()));
        after.offer(**id).is_none() && !is_due
    });
    match early {
        Some(id) => Err(Violation::new(
            "I2",
            format!("offer {} expired too early", id.0),
        )),
        None => Ok(()),
    }
}
