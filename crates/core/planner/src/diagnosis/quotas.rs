//! The causes for tasks that a quota holds back: the limit of their pool, or the guarantees of others.

use regency_resources::Milli;

use crate::cause::Cause;
use crate::cluster::{Cluster, PoolAccount};
use crate::placement::PlacementRequest;
use crate::room_rules::RoomRules;
use crate::shape::quantities;

impl<'a> Cluster<'a> {
    pub(super) fn limit_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        resource: String,
        fits_after_jobs: bool,
    ) -> Cause {
        let account = self.account(request.pool());
        let per_task = quantities(request.shape.amounts_with_new_volumes()).get(&resource);
        let needed = Milli(per_task.0.saturating_mul(request.required as i64));
        Cause::Limit {
            pool: request.pool().to_string(),
            used: account.used_soon.get(&resource),
            limit: account
                .quota
                .limits
                .get(&resource)
                .copied()
                .unwrap_or_default(),
            never_fits: if fits_after_jobs { None } else { Some(needed) },
            resource,
        }
    }

    pub(super) fn guarantees_cause(
        &self,
        request: PlacementRequest<'_, 'a>,
        resource: String,
        rules: RoomRules<'_>,
    ) -> Cause {
        let others = self
            .accounts
            .iter()
            .filter(|(pool, _)| **pool != request.pool());
        let pools_with_unused_guarantee = |used: &dyn Fn(&PoolAccount) -> Milli| {
            let mut holders = Vec::new();
            for (pool, account) in others.clone() {
                if account.quota.guarantees.get(&resource) > used(account) {
                    holders.push((pool.to_string(), account.policy.lend));
                }
            }
            holders
        };
        let mut holders = pools_with_unused_guarantee(&|account| account.used_soon.get(&resource));
        if holders.is_empty() {
            // No guarantee is unused now, so name the pools whose guarantees will be once jobs have ended.
            holders = pools_with_unused_guarantee(&|account| {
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
}
