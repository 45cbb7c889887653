//! Stored protobuf form of outstanding and consumed offers in the replicated state.

use regency_resources::Resources;
use regency_state::Verdict;
use regency_state::model::{ConsumedOffer, Consumption, Offer};
use regency_stored_field::{Stored, StoredError, load_id, required, required_oneof};
use regency_types::{ClusterTime, OfferId, WallTime};

use crate::proto;

impl Stored<proto::Offer> for Offer {
    fn store(&self) -> proto::Offer {
        proto::Offer {
            id: self.id.0,
            framework: self.framework.as_str().to_owned(),
            role: self.role.clone(),
            agent: self.agent.as_str().to_owned(),
            resources: Some(self.resources.store()),
            deadline_ms: self.deadline.map(|time| time.0),
            made_wall_ms: self.created_at.0,
        }
    }

    fn load(message: proto::Offer) -> Result<Self, StoredError> {
        Ok(Self {
            id: OfferId(message.id),
            framework: load_id(message.framework, "Offer.framework")?,
            role: message.role,
            agent: load_id(message.agent, "Offer.agent")?,
            resources: Resources::load(required(message.resources, "Offer.resources")?)?,
            deadline: message.deadline_ms.map(ClusterTime),
            created_at: WallTime(message.made_wall_ms),
        })
    }
}

pub(crate) fn store_consumed(offer: OfferId, consumed: &ConsumedOffer) -> proto::ConsumedOffer {
    use proto::consumed_offer as stored;
    proto::ConsumedOffer {
        offer: offer.0,
        framework: consumed.framework.as_str().to_owned(),
        consumption: Some(match &consumed.consumption {
            Consumption::Call {
                content_digest,
                verdict,
            } => stored::Consumption::Call(stored::Call {
                content: *content_digest,
                verdict: Some(verdict.store()),
            }),
            Consumption::Rescinded => stored::Consumption::Rescinded(stored::Rescinded {}),
        }),
    }
}

pub(crate) fn load_consumed(
    message: proto::ConsumedOffer,
) -> Result<(OfferId, ConsumedOffer), StoredError> {
    use proto::consumed_offer as stored;
    let consumption = match required_oneof(message.consumption, "ConsumedOffer.consumption")? {
        stored::Consumption::Call(call) => Consumption::Call {
            content_digest: call.content,
            verdict: Verdict::load(required(call.verdict, "ConsumedOffer.Call.verdict")?)?,
        },
        stored::Consumption::Rescinded(_) => Consumption::Rescinded,
    };
    let consumed = ConsumedOffer {
        framework: load_id(message.framework, "ConsumedOffer.framework")?,
        consumption,
    };
    Ok((OfferId(message.offer), consumed))
}

pub(crate) fn store_offer_ids(offers: &[OfferId]) -> Vec<u64> {
    offers.iter().map(|id| id.0).collect()
}

pub(crate) fn load_offer_ids(offers: Vec<u64>) -> Vec<OfferId> {
    offers.into_iter().map(OfferId).collect()
}
