//! Stored protobuf form of the commands that set quotas and weights of roles.

use regency_resources::Milli;
use regency_state::model::Quota;
use regency_state::{QuotaConfig, RemoveQuota, SetQuota, UpdateQuota, UpdateWeights};
use regency_stored_field::{Stored, StoredError, load_all, store_all};

use crate::proto;
use crate::role::{load_guarantees, load_limits, store_guarantees, store_limits};

impl Stored<proto::QuotaConfig> for QuotaConfig {
    fn store(&self) -> proto::QuotaConfig {
        proto::QuotaConfig {
            role: self.role.clone(),
            guarantees: store_guarantees(&self.quota.guarantees),
            limits: store_limits(&self.quota.limits),
        }
    }

    fn load(message: proto::QuotaConfig) -> Result<Self, StoredError> {
        Ok(Self {
            role: message.role,
            quota: Quota {
                guarantees: load_guarantees(message.guarantees, "QuotaConfig.guarantees")?,
                limits: load_limits(message.limits, "QuotaConfig.limits")?,
            },
        })
    }
}

impl Stored<proto::UpdateQuota> for UpdateQuota {
    fn store(&self) -> proto::UpdateQuota {
        proto::UpdateQuota {
            configs: store_all(&self.configs),
            force: self.force,
        }
    }

    fn load(message: proto::UpdateQuota) -> Result<Self, StoredError> {
        Ok(Self {
            configs: load_all(message.configs)?,
            force: message.force,
        })
    }
}

impl Stored<proto::SetQuota> for SetQuota {
    fn store(&self) -> proto::SetQuota {
        proto::SetQuota {
            role: self.role.clone(),
            guarantee: store_guarantees(&self.guarantee),
            force: self.force,
        }
    }

    fn load(message: proto::SetQuota) -> Result<Self, StoredError> {
        Ok(Self {
            role: message.role,
            guarantee: load_guarantees(message.guarantee, "SetQuota.guarantee")?,
            force: message.force,
        })
    }
}

impl Stored<proto::RemoveQuota> for RemoveQuota {
    fn store(&self) -> proto::RemoveQuota {
        proto::RemoveQuota {
            role: self.role.clone(),
        }
    }

    fn load(message: proto::RemoveQuota) -> Result<Self, StoredError> {
        Ok(Self { role: message.role })
    }
}

impl Stored<proto::UpdateWeights> for UpdateWeights {
    fn store(&self) -> proto::UpdateWeights {
        let weights = self.weights.iter();
        proto::UpdateWeights {
            weights: weights
                .map(|(role, weight)| proto::update_weights::Weight {
                    role: role.clone(),
                    weight: weight.0,
                })
                .collect(),
            initial: self.only_if_none_set,
        }
    }

    fn load(message: proto::UpdateWeights) -> Result<Self, StoredError> {
        let weights = message.weights.into_iter();
        Ok(Self {
            weights: weights.map(|w| (w.role, Milli(w.weight))).collect(),
            only_if_none_set: message.initial,
        })
    }
}
