//! Problems of the scaling of apps and agent groups for the problem list.

use regency_api::problems::Problem;

use super::Observations;

pub(super) fn problems(seen: &Observations<'_>) -> Vec<Problem> {
    seen.scaling_holds
        .iter()
        .filter(|(id, _)| seen.catalog.app(id, seen.rights).is_ok())
        .filter_map(|(id, hold)| regency_services::problems::for_scaling_hold(id, hold))
        .chain(regency_scaling::problems::list(seen.groups, seen.rights))
        .collect()
}
