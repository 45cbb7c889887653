//! Problems of pools for the problem list: guarantees that are not met.
//!
//! A pool's *guarantee* is the amount of resources that its quota promises it. What it does not use may be *lent* to
//! other pools, the *borrowers*.

use regency_api::pools::Pool;
use regency_api::problems::{Problem, ProblemArea};
use regency_resources::Quantities;
use regency_state::State;

use super::problem;

pub(super) fn problems(pools: &[Pool], state: &State) -> Vec<Problem> {
    let unmet = pools.iter().filter(|pool| !pool.unmet.is_empty());
    unmet
        .map(unmet_guarantee)
        .chain(overcommitment(pools, state))
        .collect()
}

/// The problem of a pool that waits for a part of its guarantee.
fn unmet_guarantee(pool: &Pool) -> Problem {
    let amounts: Vec<String> = pool
        .unmet
        .iter()
        .map(|(name, amount)| format!("{name}:{amount}"))
        .collect();
    let cause = match &pool.unmet_cause {
        Some(cause) => cause,
        None if pool.lent.is_empty() => "others use it, or agents are missing",
        None => "it is lent, and comes back when the borrowers have had their minimum run time",
    };
    let text = format!(
        "pool '{}' waits for {} of its guarantee; {cause}",
        pool.name,
        amounts.join(", ")
    );
    problem(ProblemArea::Pools, "guarantee-unmet", &pool.name, text)
}

/// The problem that the sum of the guarantees exceeds the agents' resources, whether or not any work waits.
fn overcommitment(pools: &[Pool], state: &State) -> Option<Problem> {
    // If no role is configured as a pool, there are only quotas. Those may exceed the resources, as in Mesos.
    let has_pools = state.role_configs().any(|config| config.pool.is_some());
    if !has_pools {
        return None;
    }
    let mut guaranteed = Quantities::new();
    for pool in pools {
        guaranteed.add_all(&state.quota_of(&pool.name).guarantees);
    }
    let capacity = state.capacity();
    let (name, amount) = guaranteed
        .iter()
        .find(|(name, amount)| *amount > capacity.get(name))?;
    let text = format!(
        "the pools are guaranteed {amount} {name}, and the agents have {}; add agents, or lower a guarantee",
        capacity.get(name)
    );
    Some(problem(
        ProblemArea::Pools,
        "guarantee-unmet",
        "all pools",
        text,
    ))
}
