//! Stored protobuf form of the commands for frameworks: subscribe, update, disconnect, expire, tear down, revive and
//! suppress offers.

use regency_state::model::FrameworkSpec;
use regency_state::{
    ExpireFramework, FrameworkDisconnected, ReviveOffers, SubscribeFramework, SuppressOffers,
    TeardownFramework, UpdateFramework,
};
use regency_stored_field::{
    Stored, StoredError, load_id, load_optional_id, load_u128, required, store_u128,
};
use regency_types::StreamId;

use crate::offer::{load_offer_ids, store_offer_ids};
use crate::proto;

impl Stored<proto::SubscribeFramework> for SubscribeFramework {
    fn store(&self) -> proto::SubscribeFramework {
        proto::SubscribeFramework {
            framework: self.framework.as_ref().map(|f| f.as_str().to_owned()),
            spec: Some(self.spec.store()),
            suppressed: self.suppressed.clone(),
            stream: store_u128(self.stream.0),
            kept: self
                .offers_to_keep
                .as_ref()
                .map(|kept| proto::FittingOffers {
                    offers: store_offer_ids(kept),
                }),
        }
    }

    fn load(message: proto::SubscribeFramework) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_optional_id(message.framework, "SubscribeFramework.framework")?,
            spec: FrameworkSpec::load(required(message.spec, "SubscribeFramework.spec")?)?,
            suppressed: message.suppressed,
            stream: StreamId(load_u128(&message.stream, "SubscribeFramework.stream")?),
            offers_to_keep: message.kept.map(|kept| load_offer_ids(kept.offers)),
        })
    }
}

impl Stored<proto::UpdateFramework> for UpdateFramework {
    fn store(&self) -> proto::UpdateFramework {
        proto::UpdateFramework {
            framework: self.framework.as_str().to_owned(),
            spec: Some(self.spec.store()),
            suppressed: self.suppressed.clone(),
            kept: store_offer_ids(&self.offers_to_keep),
        }
    }

    fn load(message: proto::UpdateFramework) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "UpdateFramework.framework")?,
            spec: FrameworkSpec::load(required(message.spec, "UpdateFramework.spec")?)?,
            suppressed: message.suppressed,
            offers_to_keep: load_offer_ids(message.kept),
        })
    }
}

impl Stored<proto::FrameworkDisconnected> for FrameworkDisconnected {
    fn store(&self) -> proto::FrameworkDisconnected {
        proto::FrameworkDisconnected {
            framework: self.framework.as_str().to_owned(),
            stream: store_u128(self.stream.0),
        }
    }

    fn load(message: proto::FrameworkDisconnected) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "FrameworkDisconnected.framework")?,
            stream: StreamId(load_u128(&message.stream, "FrameworkDisconnected.stream")?),
        })
    }
}

impl Stored<proto::ExpireFramework> for ExpireFramework {
    fn store(&self) -> proto::ExpireFramework {
        proto::ExpireFramework {
            framework: self.framework.as_str().to_owned(),
        }
    }

    fn load(message: proto::ExpireFramework) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "ExpireFramework.framework")?,
        })
    }
}

impl Stored<proto::TeardownFramework> for TeardownFramework {
    fn store(&self) -> proto::TeardownFramework {
        proto::TeardownFramework {
            framework: self.framework.as_str().to_owned(),
        }
    }

    fn load(message: proto::TeardownFramework) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "TeardownFramework.framework")?,
        })
    }
}

impl Stored<proto::ReviveOffers> for ReviveOffers {
    fn store(&self) -> proto::ReviveOffers {
        proto::ReviveOffers {
            framework: self.framework.as_str().to_owned(),
            roles: self.roles.clone(),
        }
    }

    fn load(message: proto::ReviveOffers) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "ReviveOffers.framework")?,
            roles: message.roles,
        })
    }
}

impl Stored<proto::SuppressOffers> for SuppressOffers {
    fn store(&self) -> proto::SuppressOffers {
        proto::SuppressOffers {
            framework: self.framework.as_str().to_owned(),
            roles: self.roles.clone(),
        }
    }

    fn load(message: proto::SuppressOffers) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "SuppressOffers.framework")?,
            roles: message.roles,
        })
    }
}
