//! Requests that change pools. Each becomes one `UpdatePool` command for the replicated state.
//!
//! A *pool* is a top-level role with a policy: a guarantee of resources that it may lend, limits, a
//! priority, and perhaps a price. A field that a request leaves out keeps its value.

use std::collections::BTreeMap;

use regency_api::pools::{Amounts, PoolSettings};
use regency_resources::{Milli, Quantities};
use regency_state::model::{PoolPolicy, Pricing, RoleConfig};
use regency_state::{State, UpdatePool};
use regency_types::DurationMs;
use regency_workload::fit::SCALARS;
use regency_workload::{Error, Violations};

use crate::Catalog;

/// The command that gives a pool these settings. With `force` it may name resources that no agent has, and guarantee
/// more than the cluster has. The state checks the values against each other.
///
/// # Errors
/// The fields that are no amounts or have no effect.
pub fn update(
    state: &State,
    name: &str,
    settings: &PoolSettings,
    force: bool,
) -> Result<UpdatePool, Error> {
    let before = state
        .role_config(name)
        .map_or_else(|| RoleConfig::new(name), |it| RoleConfig::clone(it));
    let mut reader = SettingsReader {
        violations: Violations::default(),
        capacity: (!force).then(|| state.capacity()),
    };
    let mut after = before.clone();
    if let Some(guarantee) = &settings.guarantee {
        after.quota.guarantees = reader.amounts("/guarantee", guarantee).into();
    }
    if let Some(limit) = &settings.limit {
        after.quota.limits = reader.amounts("/limit", limit);
    }
    after.weight = reader.amount("/weight", settings.weight).or(before.weight);
    let old = before.pool.unwrap_or_default();
    after.pool = Some(PoolPolicy {
        priority: settings.priority.unwrap_or(old.priority),
        lend: settings.lend.unwrap_or(old.lend),
        lend_after: reader
            .duration("/lendAfterSeconds", settings.lend_after_seconds)
            .unwrap_or(old.lend_after),
        min_run_time: reader
            .duration("/minRunTimeSeconds", settings.min_run_time_seconds)
            .unwrap_or(old.min_run_time),
        pricing: reader.pricing(settings, old.pricing),
    });
    if settings.lend == Some(true) && after.quota.guarantees.is_empty() {
        reader
            .violations
            .add("/lend", format!("pool '{name}' has no guarantee to lend"));
    }
    reader.violations.into_result()?;
    Ok(UpdatePool {
        before,
        after,
        force,
    })
}

/// The command that removes a pool. Its tasks go on.
///
/// # Errors
/// If there is no such pool; or, without `force`, if jobs name it, which would then run without its limits.
pub fn removal(
    state: &State,
    catalog: &Catalog,
    name: &str,
    force: bool,
) -> Result<UpdatePool, Error> {
    let before = state
        .role_config(name)
        .ok_or_else(|| Error::unknown("Pool", name))?;
    let definitions = catalog.jobs.values().filter_map(|job| job.definition());
    let n_users = definitions
        .filter(|it| it.job.run.pools.iter().any(|pool| pool == name))
        .count();
    if n_users > 0 && !force {
        return Err(Error::Conflict(format!(
            "{n_users} job(s) name pool '{name}', and would run without its limits; change them first, or force the removal"
        )));
    }
    Ok(UpdatePool {
        before: RoleConfig::clone(before),
        after: RoleConfig::new(name),
        force,
    })
}

/// A converter of the numbers in a request, which collects all violations.
struct SettingsReader {
    violations: Violations,
    /// The resources of the cluster; `None` with `force`, which accepts any resource name.
    capacity: Option<Quantities>,
}

impl SettingsReader {
    /// `None` if the value is absent or invalid. An invalid one is recorded as a violation.
    fn amount(&mut self, path: &str, value: Option<f64>) -> Option<Milli> {
        let value = value?;
        match Milli::amount_from_f64(value) {
            Ok(Milli::ZERO) if value != 0.0 => self
                .violations
                .add(path, format!("got {value}, expected 0, or 0.001 or more")),
            Ok(amount) => return Some(amount),
            Err(error) => self.violations.add(path, format!("got {value:?}: {error}")),
        }
        None
    }

    fn amounts(&mut self, path: &str, values: &Amounts) -> BTreeMap<String, Milli> {
        let read = |(name, amount): (&String, &f64)| {
            let path = format!("{path}/{name}");
            let is_on_no_agent = self.capacity.as_ref().is_some_and(|it| !it.has(name));
            if is_on_no_agent && !SCALARS.contains(&&**name) {
                self.violations.add(
                    &path,
                    format!(
                        "no agent has this resource; the usual ones are {}",
                        SCALARS.join(", ")
                    ),
                );
            }
            Some((name.clone(), self.amount(&path, Some(*amount))?))
        };
        values.iter().filter_map(read).collect()
    }

    /// Reads seconds as an amount, whose thousandths are milliseconds.
    fn duration(&mut self, path: &str, seconds: Option<f64>) -> Option<DurationMs> {
        self.amount(path, seconds)
            .map(|it| DurationMs(it.0.unsigned_abs()))
    }

    /// The pool's price after the request; `None` if it has none, or `noPrice` removes it.
    fn pricing(&mut self, settings: &PoolSettings, old: Option<Pricing>) -> Option<Pricing> {
        let floor = self.amount("/priceFloor", settings.price_floor);
        let cap = self.amount("/priceCap", settings.price_cap);
        let mem_rate = self.amount("/priceMemRate", settings.price_mem_rate);
        let gpu_rate = self.amount("/priceGpuRate", settings.price_gpu_rate);
        let sets_price = [floor, cap, mem_rate, gpu_rate].iter().any(Option::is_some);
        if !sets_price {
            return if settings.no_price { None } else { old };
        }
        if settings.no_price {
            self.violations
                .add("/noPrice", "contradicts the other fields of the price");
        }
        if old.is_none() && settings.price_floor.is_none() {
            self.violations.add("/priceFloor", "is missing: the pool has no price yet, and the other fields of a price need a floor");
        }
        let defaults = old.unwrap_or(Pricing {
            cap: Pricing::MAX,
            ..Pricing::default()
        });
        Some(Pricing {
            floor: floor.unwrap_or(defaults.floor),
            cap: cap.unwrap_or(defaults.cap),
            mem_rate: mem_rate.unwrap_or(defaults.mem_rate),
            gpu_rate: gpu_rate.unwrap_or(defaults.gpu_rate),
        })
    }
}
