//! Stored protobuf form of pool policies and claims, and of the commands that change them.
//!
//! A *pool* is a top-level role with a quota, a weight or a policy. A *claim* keeps resources for one run or app, in
//! one *part* for each agent.

use regency_resources::{Milli, Resources};
use regency_state::model::{Claim, ClaimPart, PoolPolicy, Pricing, RoleConfig};
use regency_state::{ClaimChange, ClaimRequest, UpdatePool};
use regency_stored_field::{Stored, StoredError, load_id, required, required_oneof};
use regency_types::{AgentId, ClusterTime, DurationMs, OfferId};

use crate::proto;
use crate::proto::claim_change::Change;

impl Stored<proto::PoolPolicy> for PoolPolicy {
    fn store(&self) -> proto::PoolPolicy {
        proto::PoolPolicy {
            priority: self.priority,
            lend: self.lend,
            lend_after_ms: self.lend_after.0,
            min_run_time_ms: self.min_run_time.0,
            pricing: self.pricing.map(|pricing| proto::pool_policy::Pricing {
                floor: pricing.floor.0,
                cap: pricing.cap.0,
                mem_rate: pricing.mem_rate.0,
                gpu_rate: pricing.gpu_rate.0,
            }),
        }
    }

    fn load(message: proto::PoolPolicy) -> Result<Self, StoredError> {
        Ok(Self {
            priority: message.priority,
            lend: message.lend,
            lend_after: DurationMs(message.lend_after_ms),
            min_run_time: DurationMs(message.min_run_time_ms),
            pricing: message.pricing.map(|pricing| Pricing {
                floor: Milli(pricing.floor),
                cap: Milli(pricing.cap),
                mem_rate: Milli(pricing.mem_rate),
                gpu_rate: Milli(pricing.gpu_rate),
            }),
        })
    }
}

impl Stored<proto::UpdatePool> for UpdatePool {
    fn store(&self) -> proto::UpdatePool {
        proto::UpdatePool {
            before: Some(self.before.store()),
            after: Some(self.after.store()),
            force: self.force,
        }
    }

    fn load(message: proto::UpdatePool) -> Result<Self, StoredError> {
        Ok(Self {
            before: RoleConfig::load(required(message.before, "UpdatePool.before")?)?,
            after: RoleConfig::load(required(message.after, "UpdatePool.after")?)?,
            force: message.force,
        })
    }
}

fn store_part(
    agent: &AgentId,
    resources: &Resources,
    offer: Option<OfferId>,
) -> proto::claim::Part {
    proto::claim::Part {
        agent: agent.as_str().to_owned(),
        resources: Some(resources.store()),
        offer: offer.map(|id| id.0),
    }
}

impl Stored<proto::Claim> for Claim {
    fn store(&self) -> proto::Claim {
        let parts = self.parts.iter();
        proto::Claim {
            owner: self.owner.clone(),
            framework: self.framework.as_str().to_owned(),
            role: self.role.clone(),
            assured: self.is_assured,
            expires_ms: self.expires.0,
            parts: parts
                .map(|(agent, part)| store_part(agent, &part.resources, part.offer))
                .collect(),
        }
    }

    fn load(message: proto::Claim) -> Result<Self, StoredError> {
        if !message.parts.is_sorted_by(|a, b| a.agent < b.agent) {
            return Err(StoredError::malformed(
                "Claim.parts",
                "its agents are not in ascending order",
            ));
        }
        let load_part = |part: proto::claim::Part| {
            let loaded = ClaimPart {
                resources: Resources::load(required(part.resources, "Claim.parts.resources")?)?,
                offer: part.offer.map(OfferId),
            };
            Ok((load_id(part.agent, "Claim.parts.agent")?, loaded))
        };
        Ok(Self {
            owner: message.owner,
            framework: load_id(message.framework, "Claim.framework")?,
            role: message.role,
            is_assured: message.assured,
            expires: ClusterTime(message.expires_ms),
            parts: message
                .parts
                .into_iter()
                .map(load_part)
                .collect::<Result<_, StoredError>>()?,
        })
    }
}

impl Stored<proto::ClaimChange> for ClaimChange {
    fn store(&self) -> proto::ClaimChange {
        let change = match self {
            // A request is stored as a claim without an expiry or offers.
            Self::Put(request) => Change::Put(proto::Claim {
                owner: request.owner.clone(),
                framework: request.framework.as_str().to_owned(),
                role: request.role.clone(),
                assured: request.is_assured,
                expires_ms: 0,
                parts: request
                    .resources
                    .iter()
                    .map(|(agent, resources)| store_part(agent, resources, None))
                    .collect(),
            }),
            Self::Offer(owner) => Change::Offer(owner.clone()),
            Self::Release(owner) => Change::Release(owner.clone()),
        };
        proto::ClaimChange {
            change: Some(change),
        }
    }

    fn load(message: proto::ClaimChange) -> Result<Self, StoredError> {
        Ok(
            match required_oneof(message.change, "ClaimChange.change")? {
                Change::Put(claim) => {
                    let claim = Claim::load(claim)?;
                    Self::Put(ClaimRequest {
                        owner: claim.owner,
                        framework: claim.framework,
                        role: claim.role,
                        is_assured: claim.is_assured,
                        resources: claim
                            .parts
                            .into_iter()
                            .map(|(agent, part)| (agent, part.resources))
                            .collect(),
                    })
                }
                Change::Offer(owner) => Self::Offer(owner),
                Change::Release(owner) => Self::Release(owner),
            },
        )
    }
}
