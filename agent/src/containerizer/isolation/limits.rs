//! CPU and memory requests and limits of containers, read from task and executor descriptions and summed.
//!
//! The agent converts them here to the values that the kernel takes (CFS quota, memory limit and OOM score adjustment),
//! and to the limits that it reports in a container's statistics.

use std::collections::BTreeMap;
use std::iter::Sum;

use regency_resources::{Milli, Resources};
use regency_wire::v1;

use crate::state::description::memory_bytes as host_memory_bytes;

/// The CFS period (Mesos).
pub(super) const PERIOD_US: i64 = 100_000;
/// The least quota that the kernel takes.
const QUOTA_US_MIN: i64 = 1_000;
/// This many revocable CPUs have the weight of one regular CPU (Mesos, `CPU_SHARES_PER_CPU_REVOCABLE`).
const REVOCABLE_PER_CPU: i64 = 100;
/// The highest `oom_score_adj`; the kernel kills such processes first.
const OOM_SCORE_MAX: u64 = 1000;
/// No container gets less memory (Mesos).
const MEM_MIN_BYTES: u64 = 32 << 20;
const BYTES_PER_MB: u64 = 1 << 20;

/// The CPU and memory of a task, or of an executor without its tasks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ResourceLimits {
    /// The CPU request and limit.
    pub(crate) cpus: RequestAndLimit,
    /// The CPU weight under contention, in CPUs.
    pub(crate) weight: Milli,
    /// The memory request and limit, in megabytes.
    pub(crate) mem: RequestAndLimit,
}

/// The request and the limit for one resource.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RequestAndLimit {
    pub(crate) request: Milli,
    /// The limit from `TaskInfo.limits`; `None` when none is set.
    pub(crate) limit: Option<Limit>,
}

/// An upper limit of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    /// A finite limit.
    Finite(Milli),
    /// No limit.
    Infinite,
}

/// A limit that cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the task's limit of '{name}' cannot be read: {value} is no amount")]
pub(crate) struct LimitError {
    name: &'static str,
    value: String,
}

impl ResourceLimits {
    /// Returns the limits of a container that an operator launched. Without memory among its resources it has no memory
    /// limit, and without cpus it counts as one CPU (the kernel's default).
    pub(crate) fn for_standalone(resources: &Resources) -> Self {
        let has = |name| resources.names().any(|resource_name| resource_name == name);
        let amount = |name, default| {
            if has(name) {
                RequestAndLimit {
                    request: resources.scalar(name),
                    limit: None,
                }
            } else {
                default
            }
        };
        let one_cpu = RequestAndLimit {
            request: Milli::from_units(1),
            limit: Some(Limit::Infinite),
        };
        let any_memory = RequestAndLimit {
            request: Milli::ZERO,
            limit: Some(Limit::Infinite),
        };
        let cpus = amount("cpus", one_cpu);
        Self {
            cpus,
            weight: cpus.request,
            mem: amount("mem", any_memory),
        }
    }

    /// Combines the resources of a task with its `TaskInfo.limits`.
    ///
    /// # Errors
    /// When a limit is no amount.
    pub(crate) fn new(
        resources: &Resources,
        limits: &BTreeMap<String, v1::value::Scalar>,
    ) -> Result<Self, LimitError> {
        let amount = |name: &'static str| {
            let limit = limits.get(name).map(|limit| parse_limit(name, limit.value));
            Ok(RequestAndLimit {
                request: resources.scalar(name),
                limit: limit.transpose()?,
            })
        };
        let revocable = resources.filter(|resource| resource.key.revocable);
        let revocable_cpus = revocable.scalar("cpus");
        let cpus = amount("cpus")?;
        Ok(Self {
            weight: cpus.request.less(revocable_cpus) + Milli(revocable_cpus.0 / REVOCABLE_PER_CPU),
            cpus,
            mem: amount("mem")?,
        })
    }

    /// This container's OOM score adjustment on this host, by the formula of the free function [`oom_score`]. `None`
    /// unless its memory limit exceeds its request.
    pub(super) fn oom_score(&self) -> Option<u64> {
        let may_use_more = self.mem.effective_limit() > Limit::Finite(self.mem.request);
        may_use_more.then(|| oom_score(memory_limit_bytes(self.mem.request), host_memory_bytes()))
    }

    /// Adds the limits to a container's statistics. An infinite limit is reported as the size of the host (Mesos,
    /// `containerizer.cpp`). Under a CFS quota, a container without a CPU limit is limited to its request.
    pub(super) fn describe(&self, has_cfs_quota: bool, usage: &mut v1::ResourceStatistics) {
        usage.cpus_soft_limit = Some(self.cpus.request.to_f64());
        usage.cpus_limit = match self.cpus.limit {
            None => has_cfs_quota.then_some(self.cpus.request.to_f64()),
            Some(Limit::Finite(maximum)) => Some(maximum.to_f64()),
            Some(Limit::Infinite) => Some(host_cpus()),
        };
        usage.mem_soft_limit_bytes = Some(exact_bytes(self.mem.request));
        usage.mem_limit_bytes = match self.mem.effective_limit() {
            Limit::Finite(maximum) => Some(exact_bytes(maximum)),
            Limit::Infinite => Some(host_memory_bytes()).filter(|bytes| *bytes > 0),
        };
    }
}

/// Returns the OOM score adjustment of a container that requested `request` bytes of the host's `memory` and may use
/// more: the less it requested, the sooner the kernel kills it when the host runs out of memory (Mesos,
/// `calculateOOMScoreAdj`).
pub(crate) fn oom_score(request: u64, memory: u64) -> u64 {
    let share = OOM_SCORE_MAX.saturating_mul(request) / memory.max(1);
    OOM_SCORE_MAX.saturating_sub(share)
}

/// The CFS quota for each [`PERIOD_US`]; `None` for no limit.
pub(super) fn quota_us(cpus: Limit) -> Option<i64> {
    match cpus {
        Limit::Infinite => None,
        Limit::Finite(cpus) => {
            let quota = cpus.0.saturating_mul(PERIOD_US) / 1000;
            Some(quota.max(QUOTA_US_MIN))
        }
    }
}

/// Converts megabytes to bytes, at least [`MEM_MIN_BYTES`].
pub(super) fn memory_limit_bytes(megabytes: Milli) -> u64 {
    exact_bytes(megabytes).max(MEM_MIN_BYTES)
}

fn exact_bytes(megabytes: Milli) -> u64 {
    let thousandths = u64::try_from(megabytes.0).unwrap_or(0);
    let bytes = u128::from(thousandths) * u128::from(BYTES_PER_MB) / 1000;
    u64::try_from(bytes).unwrap_or(u64::MAX)
}

fn host_cpus() -> f64 {
    std::thread::available_parallelism().map_or(1.0, |n| n.get() as f64)
}

fn parse_limit(name: &'static str, value: f64) -> Result<Limit, LimitError> {
    if value == f64::INFINITY {
        return Ok(Limit::Infinite);
    }
    let amount = Milli::amount_from_f64(value).map_err(|_| LimitError {
        name,
        value: value.to_string(),
    });
    amount.map(Limit::Finite)
}

impl RequestAndLimit {
    /// Returns the effective limit: the request, unless a limit is set.
    pub(crate) fn effective_limit(self) -> Limit {
        self.limit.unwrap_or(Limit::Finite(self.request))
    }

    /// The sum of two amounts. It has a limit if either has one; the other then contributes its request (Mesos,
    /// `computeExecutorLimits`).
    fn plus(self, other: Self) -> Self {
        let limit = match (self.limit, other.limit) {
            (None, None) => None,
            _ => Some(match (self.effective_limit(), other.effective_limit()) {
                (Limit::Finite(own), Limit::Finite(other)) => Limit::Finite(own + other),
                _ => Limit::Infinite,
            }),
        };
        Self {
            request: self.request + other.request,
            limit,
        }
    }
}

impl Sum for ResourceLimits {
    fn sum<I: Iterator<Item = Self>>(items: I) -> Self {
        items.fold(Self::default(), |sum, item| Self {
            cpus: sum.cpus.plus(item.cpus),
            weight: sum.weight + item.weight,
            mem: sum.mem.plus(item.mem),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resource_limits(resources: &str, limits: &[(&str, f64)]) -> ResourceLimits {
        let resources = regency_resources::parse::resources(resources, "*").expect("good");
        let limits = limits.iter().map(|(name, value)| {
            let limit = v1::value::Scalar { value: *value };
            ((*name).to_owned(), limit)
        });
        ResourceLimits::new(&resources, &limits.collect()).expect("good limits")
    }

    #[test]
    fn a_sum_has_a_limit_when_one_of_its_parts_has() {
        let plain = resource_limits("cpus:0.5;mem:64", &[]);
        let limited = resource_limits("cpus:1;mem:32", &[("mem", 128.0), ("cpus", f64::INFINITY)]);
        let twice: ResourceLimits = [plain, plain].into_iter().sum();
        assert_eq!(twice.mem.limit, None);
        assert_eq!(
            twice.mem.effective_limit(),
            Limit::Finite(Milli::from_units(128))
        );
        let both: ResourceLimits = [plain, limited].into_iter().sum();
        assert_eq!(both.cpus.request, Milli(1500));
        assert_eq!(both.cpus.limit, Some(Limit::Infinite));
        assert_eq!(both.mem.limit, Some(Limit::Finite(Milli::from_units(192))));
        assert_eq!(plain.oom_score(), None);
        assert!(limited.oom_score() > Some(0));
    }

    #[test]
    fn revocable_processors_count_little() {
        let revocable = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":2},"revocable":{}},
            {"name":"cpus","type":"SCALAR","scalar":{"value":1}}]"#;
        let list: Vec<v1::Resource> = serde_json::from_str(revocable).expect("resources");
        let resources = regency_wire::resources::from_wire(&list)
            .expect("good")
            .resources;
        let wanted = ResourceLimits::new(&resources, &BTreeMap::new()).expect("no limits");
        assert_eq!(
            (wanted.cpus.request, wanted.weight),
            (Milli(3000), Milli(1020))
        );
    }

    #[test]
    fn limits_are_never_below_the_minimum() {
        assert_eq!(memory_limit_bytes(Milli::from_units(1)), 32 << 20);
        assert_eq!(memory_limit_bytes(Milli(100_500)), 105_381_888);
        assert_eq!(quota_us(Limit::Finite(Milli(1500))), Some(150_000));
        assert_eq!(quota_us(Limit::Finite(Milli(1))), Some(1_000));
        assert_eq!(quota_us(Limit::Infinite), None);
    }

    #[test]
    fn a_limit_that_is_no_amount_is_named() {
        for value in [f64::NAN, -1.0, f64::NEG_INFINITY] {
            let limits = [("mem".to_owned(), v1::value::Scalar { value })];
            let error =
                ResourceLimits::new(&Resources::new(), &limits.into()).expect_err("no amount");
            assert!(error.to_string().contains("'mem'"), "{error}");
        }
    }
}
