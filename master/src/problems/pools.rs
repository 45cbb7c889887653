//! Problems of pools for the problem list: guarantees that are not met.

use regency_api::pools::Pool;
use regency_api::problems::{Problem, ProblemArea};
use regency_resources::Quantities;
use regency_state::State;

use super::problem;

pub(super) fn problems(pools: &[Pool], state: &State) -> Vec<Problem> {
    let unmet = pools.iter().filter(|pool| !pool.unmet.is_empty());
    unmet
        .map(|pool| {
            let amounts: Vec<String> = pool
                .unmet
                .iter()
                .map(|(name, amount)| format!("{name}:{amount}"))
                .collect();
            let cause = match &pool.unmet_cause {
                Some(cause) => cause,
                None if pool.lent.is_empty() => "others use it, or agents are missing",
                None => {
                    "it is lent, and comes back when the borrowers have had their minimum run time"
                }
            };
            let text = format!(
                "pool '{}' waits for {} of its guarantee; {cause}",
                pool.name,
                amounts.join(", ")
            );
            problem(ProblemArea::Pools, "guarantee-unmet", &pool.name, text)
        })
        .chain(overcommitment(pools, state))
        .collect()
}

/// Guarantees that exceed the agents, whether or not something waits. Quotas alone may do that, as in Mesos.
fn overcommitment(pools: &[Pool], state: &State) -> Option<Problem> {
    state.role_configs().find(|it| it.pool.is_some())?;
    let mut guaranteed = Quantities::new();
    pools
        .iter()
        .for_each(|it| guaranteed.add_all(&state.quota_of(&it.name).guarantees));
    let capacity = state.capacity();
    let (name, amount) = guaranteed
        .iter()
        .find(|(name, it)| *it > capacity.get(name))?;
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
