//! The metrics of pools: the roles in which apps and jobs share resources.
//!
//! The guarantee, limit and use of a pool are not here, since the metrics of roles have them.

use regency_api::pools::{Amounts, Pool};
use regency_telemetry::Gauges;

use super::cluster::{RESOURCE, RESOURCE_NAMES, RESOURCES};

const POOL: &str = "pool";
/// Maximum number of pools with their own series. Pools with an unmet guarantee are preferred.
const POOLS_MAX: usize = 100;

regency_telemetry::catalogue! {
    /// The metrics of pools.
    pub(crate) const METRICS;

    /// The part of a pool's guarantee that preemptible jobs of other pools use.
    LENT = "regency_pool_lent", Gauge, Cluster, [POOL], [RESOURCE => RESOURCE_NAMES];
    /// The part of a pool's guarantee that it waits for, and that is not free.
    UNMET = "regency_pool_guarantee_unmet", Gauge, Cluster, [POOL], [RESOURCE => RESOURCE_NAMES];
    /// The use of a pool above its limit.
    OVERHANG = "regency_pool_overhang", Gauge, Cluster, [POOL], [RESOURCE => RESOURCE_NAMES];
    /// Runs that wait for resources in a pool.
    WAITING = "regency_pool_runs_waiting", Gauge, Cluster, [POOL];
    /// Runs and apps of a pool for which resources are kept.
    CLAIMS = "regency_pool_claims", Gauge, Cluster, [POOL];
    /// Credits for one cpu and one hour: the price of the last sale while runs wait, otherwise the floor; 0 without a
    /// price.
    PRICE = "regency_pool_price", Gauge, Cluster, [POOL];
    /// Tasks of jobs that were killed for other work.
    PREEMPTED = "regency_master_job_attempts_preempted_total", Counter, Process;
}

/// The gauges, in Prometheus' text format.
pub(crate) fn text(mut pools: Vec<Pool>) -> String {
    pools.sort_by_key(|pool| pool.unmet.is_empty());
    pools.truncate(POOLS_MAX);
    let mut text = Gauges::new(METRICS);
    let mut write_amounts = |name, amounts: fn(&Pool) -> &Amounts| {
        let series = pools.iter().flat_map(|pool| {
            RESOURCES.map(|(label, resource, unit_factor)| {
                let amount = amounts(pool).get(resource).unwrap_or(&0.0);
                ([&*pool.name, label], amount * unit_factor)
            })
        });
        text.write(name, series);
    };
    write_amounts(LENT, |pool| &pool.lent);
    write_amounts(UNMET, |pool| &pool.unmet);
    write_amounts(OVERHANG, |pool| &pool.overhang);
    let per_pool =
        |value: fn(&Pool) -> f64| pools.iter().map(move |pool| ([&*pool.name], value(pool)));
    text.write(WAITING, per_pool(|pool| pool.waiting_runs as f64));
    text.write(CLAIMS, per_pool(|pool| pool.claims.len() as f64));
    text.write(
        PRICE,
        per_pool(|pool| pool.price.as_ref().map_or(0.0, |price| price.current)),
    );
    text.into_text()
}
