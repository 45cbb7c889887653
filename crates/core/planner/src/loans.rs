//! The lending of guarantees: which pools lend now, and how much of a loan preemption can take back.
//!
//! A *pool* is a top-level role. Its *guarantee* is the amount of resources that its quota promises it.
//!
//! A pool with the policy `lend` lets preemptible runs of other pools use its unused guarantee, and
//! gets it back by preempting them. It stops lending while an outside framework (one that is not
//! built in) wants offers in it, and for `lend_after` afterwards.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use regency_allocator::ClusterView;
use regency_resources::{Quantities, Sign, Tally, role};
use regency_state::model::{Agent, Framework, Task};
use regency_state::{State, quota_amounts};
use regency_types::ClusterTime;
use regency_wire::v1::TaskInfo;
use regency_workload::framework::{self, JOBS};

/// The label of the tasks of preemptible jobs. Running tasks keep it, so it is a stored format.
pub const PREEMPTIBLE_LABEL: &str = "regency.preemptible";

/// An outside framework in one of its pools.
pub(crate) struct Membership<'a> {
    pub(crate) framework: &'a Framework,
    pub(crate) pool: &'a str,
    pub(crate) wants_offers: bool,
}

/// The subscribed outside frameworks in each of their roles.
pub(crate) fn memberships(state: &State) -> impl Iterator<Item = Membership<'_>> {
    let frameworks = state.frameworks();
    frameworks
        .filter(|it| it.is_subscribed() && !framework::is_builtin_id(it.id.as_str()))
        .flat_map(|framework| {
            framework.spec.roles.iter().map(move |name| Membership {
                framework,
                pool: role::top(name),
                wants_offers: !framework.suppressed.contains(name),
            })
        })
}

/// The pools in which an outside framework wants offers.
#[must_use]
pub fn pools_wanted_by_frameworks(state: &State) -> BTreeSet<&str> {
    let wanting = memberships(state).filter(|it| it.wants_offers);
    wanting.map(|it| it.pool).collect()
}

/// The part of a pool's `preemptible` use that is above its guarantee. A resource that the guarantee does not name is
/// all above it.
///
/// For example, a pool is guaranteed 4 cpus and uses 7, of which 5 are preemptible. The result is 3.
#[must_use]
pub fn reclaimable(
    guarantee: &Quantities,
    used: &Quantities,
    preemptible: &Quantities,
) -> Quantities {
    // For each resource, `less` subtracts without going below zero, and `least` takes the smaller amount.
    let above_guarantee = used.less(guarantee);
    preemptible.least(&above_guarantee)
}

/// The leader's memory of lenders and borrowers. Losing it only delays a loan. It costs nothing unless a pool lends.
#[derive(Debug, Default)]
pub struct Loans {
    /// The state that `follow` was last called with.
    state: State,
    /// The resources of preemptible tasks on agents that take work, by pool.
    preemptible: BTreeMap<String, Tally>,
    /// For each lender, the last time at which an outside framework wanted offers in it. A new leader starts with the
    /// time at which it first sees such a framework in the pool.
    last_wanted: BTreeMap<String, ClusterTime>,
    /// The lenders that do not lend now, because `lend_after` has not passed since `last_wanted`.
    paused: BTreeSet<String>,
}

impl Loans {
    /// Catches up with a newer state.
    pub fn follow(&mut self, state: &State, now: ClusterTime) {
        let has_lenders = state
            .role_configs()
            .any(|it| state.policy_of(&it.role).lend);
        if !has_lenders {
            *self = Self::default();
            return;
        }
        self.update_last_wanted(state, now);
        let wanted = pools_wanted_by_frameworks(state);
        let wanted_now_or_recently = self.last_wanted.iter().filter(|(pool, time)| {
            wanted.contains(pool.as_str()) || now.since(**time) < state.policy_of(pool).lend_after
        });
        self.paused = wanted_now_or_recently
            .map(|(pool, _)| pool.clone())
            .collect();
        self.follow_tasks(state);
    }

    fn update_last_wanted(&mut self, state: &State, now: ClusterTime) {
        let lends = |pool: &str| state.policy_of(pool).lend;
        // `self.state` is still the previous state. The pools that were wanted in it count as wanted until now.
        for pool in pools_wanted_by_frameworks(&self.state) {
            self.last_wanted.insert(pool.to_owned(), now);
        }
        for member in memberships(state).filter(|it| lends(it.pool)) {
            // A new leader cannot know whether a framework that suppresses offers wanted some a moment ago.
            let is_history_unknown = !self.last_wanted.contains_key(member.pool);
            if member.wants_offers || is_history_unknown {
                self.last_wanted.insert(member.pool.to_owned(), now);
            }
        }
        self.last_wanted.retain(|pool, _| lends(pool));
    }

    /// Updates `preemptible` from the tasks and agents that have changed.
    fn follow_tasks(&mut self, state: &State) {
        let before = std::mem::replace(&mut self.state, state.clone());
        let mut changed: BTreeSet<_> = state
            .tasks_since(&before)
            .filter_map(|change| {
                let task = change.after.or(change.before)?;
                Some(&task.key)
            })
            .collect();
        for change in state.agents_since(&before) {
            if let Some(old) = change.before
                && let Some(new) = change.after
                && takes_work(old) != takes_work(new)
            {
                changed.extend(&new.tasks);
            }
        }
        // Each changed task is added as it is now, and subtracted as it was before.
        for key in changed {
            for (sign, state) in [(Sign::Plus, state), (Sign::Minus, &before)] {
                if let Some(task) = state.task(key)
                    && frees_room_if_preempted(state, task)
                {
                    let pool = role::top(&task.role).to_owned();
                    let tally = self.preemptible.entry(pool).or_default();
                    tally.count(sign, quota_amounts(&task.resources).iter());
                }
            }
        }
        self.preemptible.retain(|_, tally| !tally.is_empty());
    }

    /// The pools that would lend if no outside framework had wanted offers in them lately.
    #[must_use]
    pub fn paused(&self) -> &BTreeSet<String> {
        &self.paused
    }

    /// Lowers the lenders' guarantees in the allocator's view by what preempting borrowers would give back.
    ///
    /// The allocator keeps enough resources free to cover every unused guarantee. But a lent amount is already covered,
    /// because the lender can preempt the borrowers. Keeping it free as well would needlessly withhold resources from
    /// outside frameworks.
    ///
    /// For example, a lender has 6 unused cpus, and preemption would recover 4. The allocator then keeps only 2 free.
    pub fn reduce_guarantees(&self, view: &mut ClusterView) {
        let state = &self.state;
        let mut recoverable = Quantities::new();
        for (pool, tally) in &self.preemptible {
            let guarantee = state.quota_of(pool).guarantees;
            let used = state.consumed_quota(pool).without_offers();
            recoverable.add_all(&reclaimable(&guarantee, &used, &tally.quantities()));
        }
        let lenders = view.roles.iter_mut();
        for lender in lenders.filter(|it| state.policy_of(&it.role).lend) {
            if !self.paused.contains(&lender.role) {
                let unused = lender
                    .guarantees
                    .less(&state.quota_usage_with_offers_and_claims(&lender.role));
                let covered = unused.least(&recoverable);
                recoverable = recoverable.less(&covered);
                lender.guarantees = lender.guarantees.less(&covered);
            }
        }
    }
}

/// Whether a task is preemptible, and uses resources on an agent that takes work.
fn frees_room_if_preempted(state: &State, task: &Task) -> bool {
    // A task is charged to its quota until it has ended or become unreachable.
    task.is_charged()
        && state
            .agent(&task.agent)
            .is_some_and(|agent| takes_work(agent))
        && is_preemptible(task)
}

/// Whether new tasks can start on an agent. If not, preempting a borrower there frees no room.
fn takes_work(agent: &Agent) -> bool {
    !agent.deactivated && !agent.is_going_down && agent.evacuation.is_none()
}

fn is_preemptible(task: &Task) -> bool {
    let has_label = |info: TaskInfo| {
        let mut labels = info.labels.iter().flat_map(|it| &it.labels);
        labels.any(|it| it.key == PREEMPTIBLE_LABEL)
    };
    JOBS.has_id(task.key.framework.as_str())
        && TaskInfo::decode(task.info.to_bytes()).is_ok_and(has_label)
}
