//! The causes for tasks that a quota holds back: the limit of their pool, or the guarantees of others.
//!
//! A *pool* is a top-level role. Its use is taken from `used_soon`, which is what it will use once the tasks that are
//! being killed have ended.

use regency_resources::Milli;

use crate::cause::Cause;
use crate::cluster::{Cluster, PoolAccount, PoolName};
use crate::placement::PlacementRequest;
use crate::room_rules::RoomRules;
use crate::shape::quantities;

impl<'a> Cluster<'a> {
    /// The tasks would take their pool above its limit of `resource`. `fits_after_jobs` says whether they could be
    /// placed once all running jobs have ended.
    pub(super) fn limit_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        resource: String,
        fits_after_jobs: bool,
    ) -> Cause {
        let account = self.account(request.pool());
        let per_task = quantities(request.shape.amounts_with_new_volumes()).get(&resource);
        let n_required_tasks = request.required as i64;
        let needed = Milli(per_task.0.saturating_mul(n_required_tasks));
        Cause::Limit {
            pool: request.pool().to_string(),
            used: account.used_soon.get(&resource),
            limit: account
                .quota
                .limits
                .get(&resource)
                .copied()
                .unwrap_or_default(),
            // If waiting for jobs to end cannot help, the cause reports the amount that the tasks need.
            never_fits: if fits_after_jobs { None } else { Some(needed) },
            resource,
        }
    }

    /// The free amount of `resource` is kept for other pools, which use less than they are guaranteed.
    pub(super) fn guarantees_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        resource: String,
        rules: RoomRules<'_>,
    ) -> Cause {
        let mut holders = self.other_pools_below_guarantee(request.pool(), &resource, |account| {
            account.used_soon.get(&resource)
        });
        if holders.is_empty() {
            // All other pools use their whole guarantee now. Name those that will fall below it when their jobs end.
            holders = self.other_pools_below_guarantee(request.pool(), &resource, |account| {
                account.used_soon.get(&resource) - account.used_by_runs.get(&resource)
            });
        }
        let borrowing = RoomRules {
            may_borrow_guarantees: true,
            ..rules
        };
        Cause::Guarantees {
            holders,
            could_borrow: !rules.may_borrow_guarantees && self.place(request, borrowing).is_ok(),
            resource,
        }
    }

    /// Finds the other pools that use less of `resource` than they are guaranteed. Returns the name of each, and
    /// whether it lends the unused part of its guarantee.
    fn other_pools_below_guarantee(
        &self,
        own_pool: PoolName<'a>,
        resource: &str,
        used: impl Fn(&PoolAccount) -> Milli,
    ) -> Vec<(String, bool)> {
        let mut pools = Vec::new();
        for (pool, account) in &self.accounts {
            if *pool != own_pool && account.quota.guarantees.get(resource) > used(account) {
                pools.push((pool.to_string(), account.policy.lend));
            }
        }
        pools
    }
}
