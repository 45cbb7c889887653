//! Stored protobuf form of verdicts (the outcome or refusal of a command), which are kept with consumed offers.

use regency_state::{Outcome, Refusal, Verdict};
use regency_stored_field::{Stored, StoredError, load_all, load_id, required_oneof, store_all};

use crate::offer::{load_offer_ids, store_offer_ids};
use crate::proto;

impl Stored<proto::Verdict> for Verdict {
    fn store(&self) -> proto::Verdict {
        proto::Verdict {
            verdict: Some(match self {
                Ok(outcome) => proto::verdict::Verdict::Outcome(outcome.store()),
                Err(refusal) => proto::verdict::Verdict::Refusal(refusal.store()),
            }),
        }
    }

    fn load(message: proto::Verdict) -> Result<Self, StoredError> {
        Ok(match required_oneof(message.verdict, "Verdict.verdict")? {
            proto::verdict::Verdict::Outcome(outcome) => Ok(Outcome::load(outcome)?),
            proto::verdict::Verdict::Refusal(refusal) => Err(Refusal::load(refusal)?),
        })
    }
}

impl Stored<proto::Outcome> for Outcome {
    fn store(&self) -> proto::Outcome {
        use proto::outcome::{self as stored, Outcome as Proto};
        let outcome = match self {
            Self::Done => Proto::Done(stored::Nothing {}),
            Self::AgentRegistered { agent } => Proto::AgentRegistered(agent.as_str().to_owned()),
            Self::ReportsApplied { report_seq } => Proto::ReportsApplied(*report_seq),
            Self::Subscribed { framework } => Proto::Subscribed(framework.as_str().to_owned()),
            Self::OffersIssued { offers, n_skipped } => Proto::OffersIssued(stored::OffersIssued {
                offers: store_offer_ids(offers),
                n_skipped: *n_skipped,
            }),
            Self::Accepted {
                n_launched,
                n_refused,
            } => Proto::Accepted(stored::Accepted {
                n_launched: *n_launched,
                n_refused: *n_refused,
            }),
            Self::TaskUnknown => Proto::TaskUnknown(stored::Nothing {}),
            Self::Affected { n } => Proto::Removed(*n),
            Self::Batch(verdicts) => Proto::Batch(stored::Batch {
                verdicts: store_all(verdicts),
            }),
        };
        proto::Outcome {
            outcome: Some(outcome),
        }
    }

    fn load(message: proto::Outcome) -> Result<Self, StoredError> {
        use proto::outcome::Outcome as Proto;
        Ok(match required_oneof(message.outcome, "Outcome.outcome")? {
            Proto::Done(_) => Self::Done,
            Proto::AgentRegistered(agent) => Self::AgentRegistered {
                agent: load_id(agent, "Outcome.agent_registered")?,
            },
            Proto::ReportsApplied(report_seq) => Self::ReportsApplied { report_seq },
            Proto::Subscribed(framework) => Self::Subscribed {
                framework: load_id(framework, "Outcome.subscribed")?,
            },
            Proto::OffersIssued(m) => Self::OffersIssued {
                offers: load_offer_ids(m.offers),
                n_skipped: m.n_skipped,
            },
            Proto::Accepted(m) => Self::Accepted {
                n_launched: m.n_launched,
                n_refused: m.n_refused,
            },
            Proto::TaskUnknown(_) => Self::TaskUnknown,
            Proto::Removed(n) => Self::Affected { n },
            Proto::Batch(m) => Self::Batch(load_all(m.verdicts)?),
        })
    }
}

impl Stored<proto::Refusal> for Refusal {
    fn store(&self) -> proto::Refusal {
        use proto::refusal::{Nothing, Refusal as Proto};
        let refusal = match self {
            Self::WrongCluster => Proto::WrongCluster(Nothing {}),
            Self::TermOver(term) => Proto::TermOver(*term),
            Self::AgentUnknown(agent) => Proto::AgentUnknown(agent.as_str().to_owned()),
            Self::AgentEpochDiffers(agent) => Proto::AgentEpochDiffers(agent.as_str().to_owned()),
            Self::TotalBelowUsed(reason) => Proto::TotalBelowUsed(reason.clone()),
            Self::AgentNotOverdue(agent) => Proto::AgentNotOverdue(agent.as_str().to_owned()),
            Self::MachineDown(machine) => Proto::MachineDown(machine.clone()),
            Self::MaintenanceInvalid(reason) => Proto::MaintenanceInvalid(reason.clone()),
            Self::AgentScheduled(agent) => Proto::AgentScheduled(agent.as_str().to_owned()),
            Self::AgentDraining(agent) => Proto::AgentDraining(agent.as_str().to_owned()),
            Self::AgentNotDeactivated(agent) => {
                Proto::AgentNotDeactivated(agent.as_str().to_owned())
            }
            Self::AgentNotEmpty(agent) => Proto::AgentNotEmpty(agent.as_str().to_owned()),
            Self::FrameworkUnknown(framework) => {
                Proto::FrameworkUnknown(framework.as_str().to_owned())
            }
            Self::FrameworkRemoved => Proto::FrameworkRemoved(Nothing {}),
            Self::PrincipalChanged => Proto::PrincipalChanged(Nothing {}),
            Self::FieldImmutable(field) => Proto::FieldImmutable(field.clone()),
            Self::StreamSuperseded => Proto::StreamSuperseded(Nothing {}),
            Self::DeadlineNotReached => Proto::DeadlineNotReached(Nothing {}),
            Self::RoleNotSubscribed(role) => Proto::RoleNotSubscribed(role.clone()),
            Self::OffersInvalid(reason) => Proto::OffersInvalid(reason.clone()),
            Self::UpdateUnknown => Proto::UpdateUnknown(Nothing {}),
            Self::RoleConfigInvalid(reason) => Proto::RoleConfigInvalid(reason.clone()),
            Self::QuotaOvercommitted(reason) => Proto::QuotaOvercommitted(reason.clone()),
            Self::QuotaExceeded(reason) => Proto::QuotaExceeded(reason.clone()),
            Self::PoolChanged(reason) => Proto::PoolChanged(reason.clone()),
            Self::DocumentChanged(reason) => Proto::DocumentChanged(reason.clone()),
            Self::DocumentLimit(reason) => Proto::DocumentLimit(reason.clone()),
            Self::QuotaExists(role) => Proto::QuotaExists(role.clone()),
            Self::QuotaUnknown(role) => Proto::QuotaUnknown(role.clone()),
            Self::Internal(reason) => Proto::Internal(reason.clone()),
            Self::OperationInvalid(reason) => Proto::OperationInvalid(reason.clone()),
            Self::ResourcesInUse(reason) => Proto::ResourcesInUse(reason.clone()),
        };
        proto::Refusal {
            refusal: Some(refusal),
        }
    }

    fn load(message: proto::Refusal) -> Result<Self, StoredError> {
        use proto::refusal::Refusal as Proto;
        Ok(match required_oneof(message.refusal, "Refusal.refusal")? {
            Proto::WrongCluster(_) => Self::WrongCluster,
            Proto::TermOver(term) => Self::TermOver(term),
            Proto::AgentUnknown(agent) => {
                Self::AgentUnknown(load_id(agent, "Refusal.agent_unknown")?)
            }
            Proto::AgentEpochDiffers(agent) => {
                Self::AgentEpochDiffers(load_id(agent, "Refusal.agent_epoch_differs")?)
            }
            Proto::TotalBelowUsed(reason) => Self::TotalBelowUsed(reason),
            Proto::AgentNotOverdue(agent) => {
                Self::AgentNotOverdue(load_id(agent, "Refusal.agent_not_overdue")?)
            }
            Proto::MachineDown(machine) => Self::MachineDown(machine),
            Proto::MaintenanceInvalid(reason) => Self::MaintenanceInvalid(reason),
            Proto::AgentScheduled(agent) => {
                Self::AgentScheduled(load_id(agent, "Refusal.agent_scheduled")?)
            }
            Proto::AgentDraining(agent) => {
                Self::AgentDraining(load_id(agent, "Refusal.agent_draining")?)
            }
            Proto::AgentNotDeactivated(agent) => {
                Self::AgentNotDeactivated(load_id(agent, "Refusal.agent_not_deactivated")?)
            }
            Proto::AgentNotEmpty(agent) => {
                Self::AgentNotEmpty(load_id(agent, "Refusal.agent_not_empty")?)
            }
            Proto::FrameworkUnknown(framework) => {
                Self::FrameworkUnknown(load_id(framework, "Refusal.framework_unknown")?)
            }
            Proto::FrameworkRemoved(_) => Self::FrameworkRemoved,
            Proto::PrincipalChanged(_) => Self::PrincipalChanged,
            Proto::FieldImmutable(field) => Self::FieldImmutable(field),
            Proto::StreamSuperseded(_) => Self::StreamSuperseded,
            Proto::DeadlineNotReached(_) => Self::DeadlineNotReached,
            Proto::RoleNotSubscribed(role) => Self::RoleNotSubscribed(role),
            Proto::OffersInvalid(reason) => Self::OffersInvalid(reason),
            Proto::UpdateUnknown(_) => Self::UpdateUnknown,
            Proto::RoleConfigInvalid(reason) => Self::RoleConfigInvalid(reason),
            Proto::QuotaOvercommitted(reason) => Self::QuotaOvercommitted(reason),
            Proto::QuotaExceeded(reason) => Self::QuotaExceeded(reason),
            Proto::PoolChanged(reason) => Self::PoolChanged(reason),
            Proto::DocumentChanged(reason) => Self::DocumentChanged(reason),
            Proto::DocumentLimit(reason) => Self::DocumentLimit(reason),
            Proto::QuotaExists(role) => Self::QuotaExists(role),
            Proto::QuotaUnknown(role) => Self::QuotaUnknown(role),
            Proto::Internal(reason) => Self::Internal(reason),
            Proto::OperationInvalid(reason) => Self::OperationInvalid(reason),
            Proto::ResourcesInUse(reason) => Self::ResourcesInUse(reason),
        })
    }
}
