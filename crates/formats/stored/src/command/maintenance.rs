//! Stored protobuf form of the commands for maintenance: schedule, start, stop, inverse offers.

use regency_state::{
    AnswerInverseOffers, IssueInverseOffers, StartMaintenance, StopMaintenance, UpdateMaintenance,
};
use regency_stored_field::{Stored, StoredError, load_all, load_id, store_all};
use regency_types::DurationMs;

use crate::offer::{load_offer_ids, store_offer_ids};
use crate::proto;

impl Stored<proto::UpdateMaintenance> for UpdateMaintenance {
    fn store(&self) -> proto::UpdateMaintenance {
        proto::UpdateMaintenance {
            windows: store_all(&self.windows),
        }
    }

    fn load(message: proto::UpdateMaintenance) -> Result<Self, StoredError> {
        Ok(Self {
            windows: load_all(message.windows)?,
        })
    }
}

impl Stored<proto::StartMaintenance> for StartMaintenance {
    fn store(&self) -> proto::StartMaintenance {
        proto::StartMaintenance {
            machines: store_all(&self.machines),
        }
    }

    fn load(message: proto::StartMaintenance) -> Result<Self, StoredError> {
        Ok(Self {
            machines: load_all(message.machines)?,
        })
    }
}

impl Stored<proto::StopMaintenance> for StopMaintenance {
    fn store(&self) -> proto::StopMaintenance {
        proto::StopMaintenance {
            machines: store_all(&self.machines),
        }
    }

    fn load(message: proto::StopMaintenance) -> Result<Self, StoredError> {
        Ok(Self {
            machines: load_all(message.machines)?,
        })
    }
}

impl Stored<proto::IssueInverseOffers> for IssueInverseOffers {
    fn store(&self) -> proto::IssueInverseOffers {
        let plans = self.plans.iter();
        proto::IssueInverseOffers {
            plans: plans
                .map(|(framework, agent)| proto::issue_inverse_offers::Plan {
                    framework: framework.as_str().to_owned(),
                    agent: agent.as_str().to_owned(),
                })
                .collect(),
            timeout_ms: self.timeout.map(|time| time.0),
        }
    }

    fn load(message: proto::IssueInverseOffers) -> Result<Self, StoredError> {
        let plans = message.plans.into_iter();
        let plans = plans.map(|plan| {
            Ok((
                load_id(plan.framework, "IssueInverseOffers.Plan.framework")?,
                load_id(plan.agent, "IssueInverseOffers.Plan.agent")?,
            ))
        });
        Ok(Self {
            plans: plans.collect::<Result<_, StoredError>>()?,
            timeout: message.timeout_ms.map(DurationMs),
        })
    }
}

impl Stored<proto::AnswerInverseOffers> for AnswerInverseOffers {
    fn store(&self) -> proto::AnswerInverseOffers {
        proto::AnswerInverseOffers {
            framework: self.framework.as_str().to_owned(),
            offers: store_offer_ids(&self.offers),
            accepted: self.accepted,
            refuse_ms: self.refuse_for.0,
        }
    }

    fn load(message: proto::AnswerInverseOffers) -> Result<Self, StoredError> {
        Ok(Self {
            framework: load_id(message.framework, "AnswerInverseOffers.framework")?,
            offers: load_offer_ids(message.offers),
            accepted: message.accepted,
            refuse_for: DurationMs(message.refuse_ms),
        })
    }
}
