//! The apps that wait for resources, as the status of a *pool* (a top-level role with a guarantee and limits) lists
//! them.

use std::cell::{LazyCell, RefCell};
use std::collections::BTreeMap;

use regency_planner::{Cluster, WaitingApp};
use regency_resources::{Milli, Quantities, role};
use regency_workload::fit::SCALARS;

use super::waiting::WaitingApps;
use crate::{Catalog, Rights};

/// The maximum number of apps in the status of one pool for which the planner diagnoses why they wait.
const DIAGNOSES_MAX: usize = 8;

impl WaitingApps {
    /// The apps that wait only for room in configured pools, for the status of those pools.
    ///
    /// `build_cluster` is called only if the cause of a wait is diagnosed,
    /// which is done for the first few apps of each pool that has a guarantee.
    #[must_use]
    pub fn in_pools<'a>(
        &'a self,
        catalog: &'a Catalog,
        region: Option<&'a str>,
        rights: &dyn Rights,
        build_cluster: impl FnOnce() -> Cluster<'a>,
    ) -> Vec<WaitingApp> {
        let cluster = LazyCell::new(|| RefCell::new(build_cluster()));
        let mut n_apps_by_pool: BTreeMap<&str, usize> = BTreeMap::new();
        let mut apps = Vec::new();
        for demand in self.queue().filter(|it| it.hold.is_none()) {
            let app = &demand.definition.app;
            let Some(pool) = catalog.state.role_config(role::top(&app.role)) else {
                continue;
            };
            let n_apps = n_apps_by_pool.entry(&pool.role).or_default();
            *n_apps += 1;
            let has_guarantee = !pool.quota.guarantees.is_empty();
            let is_diagnosed = has_guarantee && *n_apps <= DIAGNOSES_MAX;
            let diagnose = || demand.diagnose(catalog, region, &mut cluster.borrow_mut());
            let per_instance = if app.has_persistent_volumes() {
                demand.shape(catalog, region).amounts_with_new_volumes()
            } else {
                demand.amounts()
            };
            let is_visible = rights.may_view(Some(&app.run_as()));
            apps.push(WaitingApp {
                id: is_visible.then(|| app.id.to_string()),
                role: app.role.clone(),
                each: total_quantities(per_instance, 1),
                amounts: total_quantities(per_instance, demand.n_wanted()),
                cause: is_diagnosed.then(|| diagnose().cause),
            });
        }
        apps
    }
}

/// The resources of `n_instances` by name, from the amounts of one in the order of `SCALARS`.
fn total_quantities(per_instance: [Milli; 4], n_instances: usize) -> Quantities {
    let sums = per_instance.map(|it| Milli(it.0.saturating_mul(n_instances as i64)));
    SCALARS.map(str::to_owned).into_iter().zip(sums).collect()
}
