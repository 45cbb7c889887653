//! Generators of arbitrary role configurations and claims, also of those that cannot be.

use regency_resources::Milli;
use regency_state::model::{Claim, ClaimPart, PoolPolicy, Pricing, RoleConfig};
use regency_state::{ClaimChange, ClaimRequest};
use regency_types::OfferId;

use super::record::quota;
use super::{agent_id, duration, framework_id, resources, text, time};
use regency_testkit::Rng;

fn milli(rng: &mut Rng) -> Milli {
    Milli(rng.any_size().cast_signed())
}

pub(super) fn role_config(rng: &mut Rng) -> RoleConfig {
    RoleConfig {
        role: text(rng),
        weight: rng.maybe(milli),
        quota: quota(rng),
        pool: rng.maybe(|rng| PoolPolicy {
            priority: rng.any_size() as u32,
            lend: rng.chance(50),
            lend_after: duration(rng),
            min_run_time: duration(rng),
            pricing: rng.maybe(|rng| Pricing {
                floor: milli(rng),
                cap: milli(rng),
                mem_rate: milli(rng),
                gpu_rate: milli(rng),
            }),
        }),
    }
}

pub(super) fn claim(rng: &mut Rng) -> Claim {
    let part = |rng: &mut Rng| ClaimPart {
        resources: resources(rng),
        offer: rng.maybe(|rng| OfferId(rng.any_size())),
    };
    Claim {
        owner: text(rng),
        framework: framework_id(rng),
        role: text(rng),
        is_assured: rng.chance(50),
        expires: time(rng),
        parts: rng
            .several(3, |rng| (agent_id(rng), part(rng)))
            .into_iter()
            .collect(),
    }
}

pub(super) fn claim_change(rng: &mut Rng) -> ClaimChange {
    let claim = claim(rng);
    match rng.below(3) {
        0 => ClaimChange::Offer(claim.owner),
        1 => ClaimChange::Release(claim.owner),
        _ => ClaimChange::Put(ClaimRequest {
            owner: claim.owner,
            framework: claim.framework,
            role: claim.role,
            is_assured: claim.is_assured,
            resources: claim
                .parts
                .into_iter()
                .map(|(agent, it)| (agent, it.resources))
                .collect(),
        }),
    }
}
