//! The tests of whether one more task fits on a given agent, and within the quota limit of its pool (its top-level
//! role).
//!
//! A `Shape` is what one task needs of an agent.

use std::cell::LazyCell;

use regency_planner::Shape;
use regency_resources::{Quantities, Resources, role};
use regency_types::AgentId;
use regency_workload::fit::{Mismatch, SCALARS};

use crate::{Catalog, Instance};

impl Catalog {
    /// The resources that a task would take on an agent, or why it does not fit. Those of `replaced` count as free.
    pub(crate) fn fit_on_agent(
        &self,
        shape: &Shape<'_>,
        id: &AgentId,
        replaced: Option<&Instance>,
    ) -> Result<Resources, Mismatch> {
        let (Some(agent), Some(host)) = (self.state.agent(id), self.hosts.get(id)) else {
            // No app wants an instance on an unknown agent.
            return Err(Mismatch::NoInstanceWanted);
        };
        let mut free = agent.total.saturating_sub(&agent.allocated);
        if let Some(instance) = replaced {
            free += &instance.task.resources;
        }
        // The seed chooses among the free ports; any choice shows whether the task fits.
        let port_seed = 0;
        Ok(shape.fit(agent, host, &free, port_seed)?.total())
    }

    /// Returns a function that tells whether one more task of `shape` would exceed the quota limit of its pool. Its
    /// argument is the instance that the task would replace, if any, whose resources then count as free.
    pub(crate) fn exceeds_pool_limit_test(
        &self,
        shape: &Shape<'_>,
    ) -> impl Fn(Option<&Instance>) -> bool {
        let pool = role::top(shape.role());
        let limits = self.state.quota_of(pool).limits;
        let used = LazyCell::new(move || self.state.consumed_quota(pool).without_offers());
        move |replaced| {
            if limits.is_empty() {
                return false;
            }
            let mut freed = Quantities::default();
            if let Some(instance) = replaced
                && role::top(&instance.task.role) == pool
            {
                freed.add_resources(&instance.task.resources);
            }
            let mut amounts = SCALARS.into_iter().zip(shape.needs.amounts());
            amounts.any(|(name, amount)| {
                limits.get(name).is_some_and(|limit| {
                    !amount.is_zero() && used.get(name) + amount > *limit + freed.get(name)
                })
            })
        }
    }
}
