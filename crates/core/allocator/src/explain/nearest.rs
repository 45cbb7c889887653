//! Selection of the agent that comes closest to being offered, with the amounts that it lacks.
//!
//! If an offer needs 4 cpus and 8 GB, an agent with 3 cpus and 4 GB lacks a quarter of the one and half of the
//! other. Its *distance* is the larger fraction, a half. The agent with the least distance is the nearest.

use regency_resources::{Quantities, Resources};

use super::{NearestAgent, Shortfall};
use crate::view::OfferPlan;

/// An arbitrary but deterministic choice among the planned agents.
pub(super) fn with_lowest_id(plans: &[OfferPlan]) -> Option<NearestAgent> {
    let first = plans
        .iter()
        .min_by(|one, other| one.agent.cmp(&other.agent))?;
    Some(NearestAgent {
        agent: first.agent.clone(),
        short_of: Vec::new(),
    })
}

/// Finds the agent that is nearest to any of the alternatives in `minimum`. `resources_of` returns the resources
/// to compare for the agent of a plan. The lowest agent id wins a tie.
pub(super) fn by_amount(
    plans: &[OfferPlan],
    minimum: &[Quantities],
    resources_of: impl Fn(&OfferPlan) -> Resources,
) -> Option<NearestAgent> {
    let mut candidates = Vec::new();
    for plan in plans {
        let has = Quantities::from(&resources_of(plan));
        for set in minimum {
            let short_of = shortfalls(set, &has);
            candidates.push((distance(&short_of), &plan.agent, short_of));
        }
    }
    let nearest = candidates
        .into_iter()
        .min_by_key(|&(distance, agent, _)| (distance, agent));
    match nearest {
        Some((_, agent, short_of)) => Some(NearestAgent {
            agent: agent.clone(),
            short_of,
        }),
        // There is no minimum offer size.
        None => with_lowest_id(plans),
    }
}

fn shortfalls(needs: &Quantities, has: &Quantities) -> Vec<Shortfall> {
    let missing = needs.iter().filter(|(name, needs)| has.get(name) < *needs);
    missing
        .map(|(name, needs)| Shortfall {
            name: name.to_owned(),
            has: has.get(name),
            needs,
        })
        .collect()
}

/// The largest missing part of a scalar, in millionths of what is needed.
fn distance(short_of: &[Shortfall]) -> i128 {
    let part = |one: &Shortfall| {
        i128::from(one.needs.less(one.has).0) * 1_000_000 / i128::from(one.needs.0.max(1))
    };
    short_of.iter().map(part).max().unwrap_or(0)
}
