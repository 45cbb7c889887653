//! Budgets and charges for the pools that sell their room. Money is counted in whole numbers.
//!
//! Each task of a job, an *attempt*, pays a *deposit* in the log entry that launches it. The unused
//! part returns in the entry that records its end. So there is no debt and no periodic write, and a
//! failover changes no charge.

mod bid;

use regency_resources::Milli;
use regency_types::{ClusterTime, DurationMs, WallTime};
use serde::{Deserialize, Serialize};

pub(crate) use self::bid::Bid;

/// The budget of runs that no principal submitted.
pub(crate) const ANONYMOUS: &str = "anonymous";
/// A run that has waited this long goes first, and pays the floor: the pool's lowest price.
pub(crate) const WAIT_UNTIL_FIRST_IN_LINE: DurationMs = DurationMs::from_secs(3600);
/// The sales that a pool keeps.
pub(crate) const SALES_MAX: usize = 32;
/// Upper bounds of the stored size of a pool's sales and of a budget, without the name in their key.
pub(crate) const SALES_BYTES_MAX: usize = 100 + SALES_MAX * 700;
pub(crate) const BUDGET_BYTES_MAX: usize = 300;

const HOUR_MS: u128 = 3_600_000;
const MILLIONTHS: f64 = 1e6;

/// An amount of money, in millionths of a credit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Credits(pub(crate) u64);

impl Credits {
    pub(crate) fn from_f64(credits: f64) -> Self {
        Self((credits * MILLIONTHS).round() as u64)
    }

    pub(crate) fn to_f64(self) -> f64 {
        self.0 as f64 / MILLIONTHS
    }

    fn saturated(millionths: u128) -> Self {
        Self(millionths.try_into().unwrap_or(u64::MAX))
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }

    pub(crate) fn less(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    pub(crate) fn times(self, n: usize) -> Self {
        Self(self.0.saturating_mul(n as u64))
    }

    /// The cost of a time at this amount for each hour, rounded up.
    fn during(self, time: DurationMs) -> Self {
        Self::saturated((u128::from(self.0) * u128::from(time.0)).div_ceil(HOUR_MS))
    }
}

/// The money of one principal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Budget {
    /// The amount by which the balance grows in each hour of cluster time.
    pub(crate) refill: Credits,
    /// Refills stop when balance and deposits together reach this.
    pub(crate) max: Credits,
    /// The balance at the time `at`.
    pub(crate) balance: Credits,
    pub(crate) at: ClusterTime,
    /// The sum that was taken from the balance for attempts that have not ended.
    pub(crate) deposits: Credits,
    /// The cost of all attempts that have ended.
    pub(crate) spent: Credits,
}

impl Budget {
    /// The budget with its refills up to `now`.
    pub(crate) fn refilled_until(self, now: ClusterTime) -> Self {
        let refills = Credits::saturated(
            u128::from(self.refill.0) * u128::from(now.since(self.at).0) / HOUR_MS,
        );
        let refill_max = self.max.less(self.deposits).less(self.balance);
        Self {
            balance: self.balance.plus(refills.min(refill_max)),
            at: now.max(self.at),
            ..self
        }
    }

    /// Takes a deposit; `None` if the balance does not cover it.
    pub(crate) fn after_deposit(self, amount: Credits) -> Option<Self> {
        (amount <= self.balance).then(|| Self {
            balance: self.balance.less(amount),
            deposits: self.deposits.plus(amount),
            ..self
        })
    }

    /// Pays the cost of ended attempts from their deposits, and returns the rest to the balance.
    pub(crate) fn settle(self, settlement: Settlement) -> Self {
        Self {
            balance: self.balance.plus(settlement.deposits.less(settlement.cost)),
            deposits: self.deposits.less(settlement.deposits),
            spent: self.spent.plus(settlement.cost),
            ..self
        }
    }
}

/// The money that was taken for one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deposit {
    pub(crate) amount: Credits,
    pub(crate) hourly: Credits,
    pub(crate) since: ClusterTime,
}

/// The deposits and the cost of attempts that have ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Settlement {
    pub(crate) deposits: Credits,
    pub(crate) cost: Credits,
}

impl Settlement {
    /// Adds an attempt that never ran, and so costs nothing.
    pub(crate) fn refund(&mut self, deposit: Deposit) {
        self.deposits = self.deposits.plus(deposit.amount);
    }

    /// Adds an attempt that ran until `end`.
    pub(crate) fn charge_until(&mut self, deposit: Deposit, end: ClusterTime) {
        self.deposits = self.deposits.plus(deposit.amount);
        let cost = deposit.hourly.during(end.since(deposit.since));
        self.cost = self.cost.plus(cost.min(deposit.amount));
    }
}

/// The launch of tasks at a price.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sale {
    pub(crate) wall: WallTime,
    pub(crate) at: ClusterTime,
    /// The id of the job.
    pub(crate) job: String,
    /// The paying principal, truncated if it is long.
    pub(crate) payer: String,
    pub(crate) tasks: u32,
    #[serde(flatten)]
    pub(crate) award: Award,
}

/// The price at which a run has won room in a pool, in credits for one cpu and one hour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Award {
    pub(crate) price: Milli,
    /// The part of its bid that counted; the floor if it won by waiting.
    pub(crate) bid: Milli,
}

#[cfg(test)]
mod tests {
    use regency_state::model::Pricing;

    use super::*;
    use crate::spec::RunSpec;

    const PRICING: Pricing = Pricing {
        floor: Milli::from_units(1),
        cap: Milli::from_units(4),
        mem_rate: Milli(500),
        gpu_rate: Milli::from_units(8),
    };

    fn bid(bid: f64) -> Bid {
        let spec = RunSpec {
            cpus: 1.0,
            mem: 2048.0,
            gpus: 1,
            bid: Some(bid),
            timeout_seconds: Some(1800),
            ..RunSpec::default()
        };
        Bid::new(&spec, &PRICING)
    }

    #[test]
    fn a_bid_counts_for_each_cpu_up_to_the_cap_and_as_far_as_the_budget_covers_it() {
        let effective = |amount, balance, wanted| {
            bid(amount).effective_rate(Credits::from_f64(balance), 1, wanted)
        };
        assert_eq!(effective(25.0, 100.0, 1), Some(Milli(2500)));
        assert_eq!(effective(90.0, 100.0, 1), Some(PRICING.cap));
        assert_eq!(effective(90.0, 100.0, 10), Some(Milli(2000)));
        assert_eq!(effective(90.0, 5.0, 10), Some(PRICING.floor));
        assert_eq!(effective(90.0, 4.9, 1), None);
        assert_eq!(effective(9.9, 100.0, 1), None);
    }

    #[test]
    fn the_unused_part_of_a_deposit_returns_and_never_lifts_a_budget_above_its_bound() {
        let hours = |n: f64| ClusterTime((n * HOUR_MS as f64) as u64);
        let [refill, max] = [100.0, 20.0].map(Credits::from_f64);
        let budget = Budget {
            refill,
            max,
            ..Budget::default()
        }
        .refilled_until(hours(1.0));
        let deposit = bid(25.0).deposit(Milli::from_units(2), hours(1.0));
        assert_eq!((budget.balance, deposit.amount.to_f64()), (max, 10.0));
        assert_eq!(budget.after_deposit(Credits(max.0 + 1)), None);
        let mut settlement = Settlement::default();
        settlement.charge_until(deposit, hours(1.25));
        let after = budget
            .after_deposit(deposit.amount)
            .unwrap()
            .refilled_until(hours(1.25))
            .settle(settlement);
        assert_eq!(
            [after.balance, after.deposits, after.spent].map(Credits::to_f64),
            [15.0, 0.0, 5.0]
        );
        settlement.charge_until(deposit, hours(9.0));
        assert_eq!(
            settlement.cost.to_f64(),
            15.0,
            "an attempt costs its deposit at most"
        );
    }
}
