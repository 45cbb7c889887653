//! Requests that set and remove budgets. They are for administrators.
//!
//! A *budget* holds the credits with which a principal pays for tasks in pools that have a price.
//! Its *balance* grows by its *refill* each hour. *Deposits* are credits that were taken from the
//! balance for attempts that still run. Refills stop when balance and deposits together reach
//! *max*.
//!
//! For example, a new budget that names only a refill of 10 gets a max of 240, the refills of one
//! day, and starts with a balance of 240.

use regency_api::pools::BudgetSettings;
use regency_workload::{Error, Violations};

use super::{RequestPlanner, ResponseSubject};
use crate::document::DocumentKey;
use crate::market::{Budget, Credits};

/// The largest value of `refill`, `max` and `balance`.
const CREDITS_MAX: f64 = 1e11;
const PRINCIPAL_BYTES_MAX: usize = 256;
/// The hours of refills that a budget can hold if the request names no `max`.
const HOURS_HELD: usize = 24;

impl RequestPlanner<'_> {
    /// Creates or changes the budget of a principal. All invalid fields are reported together.
    pub(super) fn set_budget(
        &mut self,
        principal: &str,
        settings: &BudgetSettings,
    ) -> Result<ResponseSubject, Error> {
        self.cx.rights.authorize(None)?;
        let stored = self.draft.budget(principal);
        let existing = stored.map(|budget| budget.refilled_until(self.cx.now));
        let mut violations = Violations::default();
        if principal.len() > PRINCIPAL_BYTES_MAX || principal.contains(char::is_control) {
            violations.add(
                "/",
                format!(
                    "a principal has {PRINCIPAL_BYTES_MAX} bytes at most, and no control characters"
                ),
            );
        }
        if existing.is_none() && settings.refill.is_none() {
            violations.add("/refill", "is required for a new budget");
        }
        let refill = read_credits("/refill", settings.refill, &mut violations);
        let max = read_credits("/max", settings.max, &mut violations);
        let balance = read_credits("/balance", settings.balance, &mut violations);
        let old = existing.unwrap_or_default();
        let max = max.unwrap_or_else(|| default_max(refill, balance, old.max));
        if let Some(balance) = balance
            && balance > max
        {
            violations.add(
                "/balance",
                format!(
                    "got {}, which is above 'max', {}",
                    balance.to_f64(),
                    max.to_f64()
                ),
            );
        }
        violations.into_result()?;
        let budget = Budget {
            refill: refill.unwrap_or(old.refill),
            max,
            balance: balance.unwrap_or_else(|| default_balance(existing, max)),
            at: self.cx.now,
            ..old
        };
        self.draft.put_budget(principal, budget);
        self.check_fits()?;
        Ok(ResponseSubject::Budget(principal.to_owned()))
    }

    /// Removes the budget of a principal, unless running attempts have deposits from it.
    pub(super) fn remove_budget(&mut self, principal: &str) -> Result<ResponseSubject, Error> {
        self.cx.rights.authorize(None)?;
        let budget = self
            .draft
            .budget(principal)
            .ok_or_else(|| Error::unknown("Budget", principal))?;
        if budget.deposits.0 > 0 {
            return Err(Error::Conflict(format!(
                "Running attempts have deposits of {} credits from the budget of '{principal}'; wait for their end, or set its refill and balance to 0",
                budget.deposits.to_f64()
            )));
        }
        self.draft.remove(DocumentKey::Budget(principal.to_owned()));
        Ok(ResponseSubject::Budget(principal.to_owned()))
    }
}

/// Converts an optional field of the request, and adds a violation if it is out of range.
fn read_credits(path: &str, value: Option<f64>, violations: &mut Violations) -> Option<Credits> {
    let credits = value?;
    if !(0.0..=CREDITS_MAX).contains(&credits) {
        violations.add(path, format!("got {credits}, expected 0 to {CREDITS_MAX}"));
    }
    Some(Credits::from_f64(credits))
}

/// The max for a request that names none: one day of the requested refill if that is positive, or
/// else the old max. It is raised to the requested balance, if that is higher.
fn default_max(refill: Option<Credits>, balance: Option<Credits>, old_max: Credits) -> Credits {
    let bound = match refill {
        Some(refill) if refill.0 > 0 => refill.times(HOURS_HELD),
        _ => old_max,
    };
    bound.max(balance.unwrap_or_default())
}

/// The balance for a request that names none. A new budget starts full. An existing one keeps as
/// much of its balance as fits below `max` beside its deposits.
fn default_balance(existing: Option<Budget>, max: Credits) -> Credits {
    match existing {
        Some(budget) => budget.balance.min(max.less(budget.deposits)),
        None => max,
    }
}
