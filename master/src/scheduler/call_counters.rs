//! Counting of scheduler calls and their outcomes under Mesos' metric keys.

use regency_state::{Command, Outcome, Refusal, State};
use regency_types::FrameworkId;
use regency_wire::v1::offer::operation::Type as OperationType;
use regency_wire::v1::scheduler::Call;
use regency_wire::v1::scheduler::call::Type;

use crate::metrics::mesos::{Count, OfferOutcome, count, count_either, framework_counters};

/// Counts a call of a subscribed framework.
pub(super) fn count_call(framework: &FrameworkId, state: &State, call: &Call, call_type: Type) {
    let counters = framework_counters(framework, state);
    counters.count_call(call_type);
    for operation in call.accept.iter().flat_map(|accept| &accept.operations) {
        counters.count_operation(operation.r#type());
    }
    let launches_tasks = |call: &Call| {
        let mut operations = call.accept.iter().flat_map(|accept| &accept.operations);
        operations.any(|operation| {
            matches!(
                operation.r#type(),
                OperationType::Launch | OperationType::LaunchGroup
            )
        })
    };
    let message = match call_type {
        Type::Accept if launches_tasks(call) => Count::MessagesLaunchTasks,
        Type::Decline => Count::MessagesDeclineOffers,
        Type::Revive => Count::MessagesReviveOffers,
        Type::Suppress => Count::MessagesSuppressOffers,
        Type::Kill => Count::MessagesKillTask,
        Type::Acknowledge => Count::MessagesAcknowledge,
        Type::AcknowledgeOperationStatus => Count::MessagesAcknowledgeOperation,
        Type::Reconcile => Count::MessagesReconcileTasks,
        Type::ReconcileOperations => Count::MessagesReconcileOperations,
        Type::Message => Count::MessagesFrameworkToExecutor,
        Type::Request => Count::MessagesResourceRequest,
        Type::Teardown => Count::MessagesUnregisterFramework,
        Type::Unknown
        | Type::Subscribe
        | Type::Accept
        | Type::AcceptInverseOffers
        | Type::DeclineInverseOffers
        | Type::Shutdown
        | Type::UpdateFramework => return,
    };
    count(message);
}

/// The kind of a call's command, as far as its verdict is counted.
#[derive(Debug, Clone, Copy)]
pub(super) enum CountedCommand {
    Acknowledgement,
    OperationAcknowledgement,
    /// The number of accepted offers.
    Accept(usize),
    /// The number of declined offers.
    Decline(usize),
    Other,
}

impl CountedCommand {
    pub(super) fn from_command(command: &Command) -> Self {
        match command {
            Command::AcknowledgeUpdate(_) => Self::Acknowledgement,
            Command::AcknowledgeOperation(_) => Self::OperationAcknowledgement,
            Command::AcceptOffers(accept) => Self::Accept(accept.offers.iter().flatten().count()),
            Command::DeclineOffers(decline) => Self::Decline(decline.offers.len()),
            _ => Self::Other,
        }
    }

    /// Counts the command as valid or dropped, by its verdict.
    pub(super) fn count_verdict(
        self,
        framework: &FrameworkId,
        state: &State,
        verdict: &Result<Outcome, Refusal>,
    ) {
        let is_valid = verdict.is_ok();
        let offers = |outcome, n| framework_counters(framework, state).count_offers(outcome, n);
        match self {
            Self::Acknowledgement => count_either(
                is_valid,
                Count::ValidAcknowledgements,
                Count::InvalidAcknowledgements,
            ),
            Self::OperationAcknowledgement => count_either(
                is_valid,
                Count::ValidOperationAcknowledgements,
                Count::InvalidOperationAcknowledgements,
            ),
            Self::Accept(n) if is_valid => offers(OfferOutcome::Accepted, n),
            Self::Decline(n) if is_valid => offers(OfferOutcome::Declined, n),
            Self::Accept(_) | Self::Decline(_) | Self::Other => {}
        }
        if !is_valid {
            count(Count::DroppedMessages);
        }
    }
}
