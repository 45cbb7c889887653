//! The bid of a job in a pool with a price, and the deposits that follow from it.
//!
//! A *rate* is in credits for one cpu and one hour, between the pool's *floor* and *cap*. For
//! example, a task of 2 cpus with a timeout of 3 hours that starts at the rate 5 deposits 30
//! credits. If it ends after one hour, it costs 10 and 20 return. The *price* is the rate that a task pays,
//! and the *balance* is the credits that are left for deposits.

use regency_resources::Milli;
use regency_state::model::Pricing;
use regency_types::{ClusterTime, DurationMs};

use super::{Credits, Deposit, HOUR_MS};
use crate::spec::RunSpec;

/// The bid of a job in one pool.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bid {
    /// The credits that it offers for one cpu and one hour, before the pool's cap is applied.
    pub(crate) rate: Milli,
    /// The cpus that one task counts as.
    size: Milli,
    timeout: DurationMs,
    pricing: Pricing,
}

impl Bid {
    /// The bid of a job, which is 0 if it names none. Memory (for each GiB) and gpus count as
    /// further cpus, by the pool's factors. A bid of 25 for a task that counts as 10 cpus has the
    /// rate 2.5.
    pub(crate) fn new(spec: &RunSpec, pricing: &Pricing) -> Self {
        let milli = |value| Milli::from_f64(value).unwrap_or(Milli::INPUT_MAX);
        let extra_cpus = spec.mem / 1024.0 * pricing.mem_rate.to_f64()
            + f64::from(spec.gpus) * pricing.gpu_rate.to_f64();
        let size = milli(spec.cpus + extra_cpus).max(Milli(1));
        let bid_per_task = milli(spec.bid.unwrap_or(0.0));
        Self {
            rate: Milli(bid_per_task.0 * 1000 / size.0),
            size,
            timeout: DurationMs::from_secs(spec.timeout_seconds.unwrap_or(0).into()),
            pricing: *pricing,
        }
    }

    pub(crate) fn floor(&self) -> Milli {
        self.pricing.floor
    }

    /// The least bid for one task that amounts to this rate.
    pub(crate) fn task_bid_for_rate(&self, rate: Milli) -> Milli {
        let millionths = self.hourly(rate).0;
        Milli(millionths.div_ceil(1000).cast_signed())
    }

    /// The cost of one task for one hour. Rate and size are in thousandths, so their product is in
    /// millionths.
    fn hourly(&self, rate: Milli) -> Credits {
        Credits::saturated(
            u128::from(rate.0.unsigned_abs()) * u128::from(self.size.0.unsigned_abs()),
        )
    }

    /// The deposit for one task that starts at this price.
    pub(crate) fn deposit(&self, price: Milli, now: ClusterTime) -> Deposit {
        let hourly = self.hourly(price);
        Deposit {
            amount: hourly.during(self.timeout),
            hourly,
            since: now,
        }
    }

    /// The number of tasks whose deposits a balance covers at this price.
    pub(crate) fn n_affordable(&self, price: Milli, balance: Credits) -> usize {
        // The start time does not affect the amount.
        let per_task = self.deposit(price, ClusterTime(0)).amount;
        balance
            .0
            .checked_div(per_task.0)
            .map_or(usize::MAX, |n| n as usize)
    }

    /// The rate with which a run competes for `wanted` tasks, of which it needs `required` to start at all. `None` if
    /// the bid is below the floor, or the balance does not cover the required tasks at the floor.
    ///
    /// A high rate could use up the balance on few tasks. So the rate is lowered until the balance covers all wanted
    /// tasks, within the pool's floor and cap.
    pub(crate) fn effective_rate(
        &self,
        balance: Credits,
        required: usize,
        wanted: usize,
    ) -> Option<Milli> {
        let Pricing { floor, cap, .. } = self.pricing;
        if self.rate < floor || self.n_affordable(floor, balance) < required {
            return None;
        }
        let covered = self.covered_rate(balance, wanted).unwrap_or(cap);
        Some(self.rate.min(cap).min(covered.max(floor)))
    }

    /// The highest rate at which a balance covers the deposits of `n_tasks`; `None` if it covers every rate.
    fn covered_rate(&self, balance: Credits, n_tasks: usize) -> Option<Milli> {
        let balance_per_task = u128::from(balance.0 / n_tasks.max(1) as u64);
        let cpu_time = u128::from(self.size.0.unsigned_abs()) * u128::from(self.timeout.0);
        let rate = (balance_per_task * HOUR_MS).checked_div(cpu_time)?;
        i64::try_from(rate).ok().map(Milli)
    }
}
