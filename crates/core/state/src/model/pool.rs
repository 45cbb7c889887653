//! The policy of a pool: the settings of a top-level role beyond its quota and weight.

use regency_resources::Milli;
use regency_types::DurationMs;

use super::InvalidRoleConfig;

/// The longest minimum run time, and the longest time before a pool lends.
const DURATION_MAX: DurationMs = DurationMs::from_secs(365 * 24 * 3600);

/// Priority, lending and price of a pool. A top-level role without a policy has the default one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolPolicy {
    /// Once guarantees are met, a pool with a higher priority is served first, regardless of fair shares.
    pub priority: u32,
    /// Whether preemptible jobs of other pools may use the part of its guarantee that it does not use.
    pub lend: bool,
    /// The pool lends only after no external framework has wanted offers in it for this long.
    pub lend_after: DurationMs,
    /// A job attempt in this pool is not preempted before it has run this long.
    pub min_run_time: DurationMs,
    /// Set if the pool's jobs are ordered by the prices that they bid.
    pub pricing: Option<Pricing>,
}

/// The prices of a pool, in credits for one cpu and one hour. Only the job engine reads them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pricing {
    /// The lowest price.
    pub floor: Milli,
    /// The highest price. A bid above the cap counts as the cap.
    pub cap: Milli,
    /// The cpus that one GiB of memory counts as.
    pub mem_rate: Milli,
    /// The cpus that one GPU counts as.
    pub gpu_rate: Milli,
}

impl Default for PoolPolicy {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl PoolPolicy {
    /// The highest priority.
    pub const PRIORITY_MAX: u32 = 100;
    /// The policy of a role that was given none.
    pub const DEFAULT: Self = Self {
        priority: 50,
        lend: false,
        lend_after: DurationMs::from_secs(300),
        min_run_time: DurationMs::from_secs(60),
        pricing: None,
    };

    /// Checks the ranges of its values.
    ///
    /// # Errors
    /// The first thing that is wrong, with field and value.
    pub fn check(&self) -> Result<(), InvalidRoleConfig> {
        if self.priority > Self::PRIORITY_MAX {
            return Err(InvalidRoleConfig(format!(
                "the priority {} is not within 0 and {}",
                self.priority,
                Self::PRIORITY_MAX
            )));
        }
        for (field, time) in [
            ("minimum run time", self.min_run_time),
            ("time before lending", self.lend_after),
        ] {
            if time > DURATION_MAX {
                return Err(InvalidRoleConfig(format!(
                    "the {field} of {} s is longer than a year",
                    time.0 / 1000
                )));
            }
        }
        self.pricing.as_ref().map_or(Ok(()), Pricing::check)
    }
}

impl Pricing {
    /// The highest price and rate.
    pub const MAX: Milli = Milli::from_units(1_000_000);

    fn check(&self) -> Result<(), InvalidRoleConfig> {
        for (field, value) in [
            ("price floor", self.floor),
            ("price cap", self.cap),
            ("rate of memory", self.mem_rate),
            ("rate of GPUs", self.gpu_rate),
        ] {
            if !(Milli::ZERO..=Self::MAX).contains(&value) {
                return Err(InvalidRoleConfig(format!(
                    "the {field} {value} is not within 0 and {}",
                    Self::MAX
                )));
            }
        }
        if self.floor > self.cap {
            return Err(InvalidRoleConfig(format!(
                "the price floor {} is above the price cap {}",
                self.floor, self.cap
            )));
        }
        Ok(())
    }
}
