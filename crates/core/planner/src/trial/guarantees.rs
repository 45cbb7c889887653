//! The part of the pools' guarantees for which a *trial*, a what-if copy of the cluster, has no room.
//!
//! The unused guarantee of a *pool* (top-level role) is *covered* by free resources on the nodes in use. If the pool
//! lends, it is also covered by what preempting the borrowers would free there. A guarantee is a sum over all nodes.

use std::collections::BTreeMap;

use regency_resources::{Quantities, role};
use regency_state::model::Agent;
use regency_state::quota_amounts;

use super::Trial;
use crate::cluster::Horizon;
use crate::loans::reclaimable;

impl Trial<'_> {
    /// The amounts that the nodes in use lack to cover all guarantees.
    #[must_use]
    pub fn uncovered_guarantees(&self) -> Quantities {
        self.uncovered_after_release(&BTreeMap::new())
    }

    /// The same once an agent that was taken out of use is gone. Its tasks and reservations then no longer use the
    /// guarantees of their pools.
    #[must_use]
    pub fn uncovered_guarantees_without(&self, agent: &Agent) -> Quantities {
        let state = self.cluster.state;
        let mut released: BTreeMap<&str, Quantities> = BTreeMap::new();
        let tasks = agent.tasks.iter().filter_map(|key| state.task(key));
        for task in tasks.filter(|task| task.is_charged()) {
            let of_pool = released.entry(role::top(&task.role)).or_default();
            of_pool.add_all(&quota_amounts(&task.resources));
        }
        for resource in agent.total.entries() {
            if let Some(reserved_role) = resource.key.reserved_role()
                && let Some((name, amount)) = resource.scalar_sum()
            {
                let of_pool = released.entry(role::top(reserved_role)).or_default();
                of_pool.add(name, amount);
            }
        }
        self.uncovered_after_release(&released)
    }

    /// `released` has the amounts by which the use of each pool falls.
    fn uncovered_after_release(&self, released: &BTreeMap<&str, Quantities>) -> Quantities {
        let nothing = Quantities::new();
        let mut kept_free = Quantities::new();
        let mut lent = Quantities::new();
        let mut recoverable = Quantities::new();
        for (pool, account) in &self.cluster.accounts {
            let guarantee = &account.quota.guarantees;
            let released_by_pool = released.get(pool.as_str()).unwrap_or(&nothing);
            let used = account.used_soon.less(released_by_pool);
            let unused = guarantee.less(&used);
            if account.lends {
                lent.add_all(&unused);
            } else {
                kept_free.add_all(&unused);
            }
            recoverable.add_all(&reclaimable(guarantee, &used, &account.preemptible));
        }
        kept_free.add_all(&lent.less(&recoverable));
        kept_free.less(&self.cluster.headroom(Horizon::Soon))
    }
}
