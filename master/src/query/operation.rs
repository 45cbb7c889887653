//! Status messages of resource operations, for frameworks and operators.
//!
//! An operation takes effect in the entry that applies the ACCEPT, so there is nothing pending: it
//! was carried out, or it was not.

use prost::Message;
use regency_state::State;
use regency_state::model::{AgentPhase, FinishedOperation, RefusedOperation};
use regency_types::{AgentId, FrameworkId, OperationId, OperationKey};
use regency_wire::v1::master::response::GetOperations;
use regency_wire::v1::{self, Operation, OperationState, OperationStatus, Uuid, offer};

use super::View;

/// One item of an explicit reconciliation as the framework sent it: the operation id, and the presumed agent.
pub type ReconcileItem = (String, Option<String>);

/// The status of an operation that was carried out, to be acknowledged.
#[must_use]
pub fn finished(operation: &FinishedOperation) -> OperationStatus {
    OperationStatus {
        uuid: Some(uuid(operation)),
        ..status_without_uuid(operation)
    }
}

fn uuid(operation: &FinishedOperation) -> Uuid {
    Uuid {
        value: operation.uuid.to_bytes().to_vec().into(),
    }
}

/// The status of a finished operation as a reconciliation returns it: without a uuid, so it is not acknowledged.
fn status_without_uuid(operation: &FinishedOperation) -> OperationStatus {
    OperationStatus {
        operation_id: Some(id(operation.key.operation.as_str())),
        state: OperationState::OperationFinished as i32,
        agent_id: Some((&operation.agent).into()),
        ..OperationStatus::default()
    }
}

fn id(text: &str) -> v1::OperationId {
    v1::OperationId {
        value: text.to_owned(),
    }
}

/// The status of an operation that was refused. It cannot be acknowledged.
#[must_use]
pub fn refused(refused: &RefusedOperation) -> OperationStatus {
    OperationStatus {
        operation_id: Some(id(&refused.id)),
        state: OperationState::OperationError as i32,
        message: Some(refused.message.clone()),
        ..OperationStatus::default()
    }
}

/// Answers RECONCILE_OPERATIONS: one status per item, or one for each operation that is not
/// acknowledged when there are no items.
#[must_use]
pub fn reconcile(
    state: &State,
    framework: &FrameworkId,
    items: &[ReconcileItem],
) -> Vec<OperationStatus> {
    if items.is_empty() {
        let operations = state.operations_of(framework);
        return operations
            .map(|operation| status_without_uuid(operation))
            .collect();
    }
    items
        .iter()
        .map(|(operation, agent)| {
            let key = OperationId::new(operation)
                .ok()
                .map(|operation| OperationKey {
                    framework: framework.clone(),
                    operation,
                });
            match key.and_then(|key| state.operation(&key)) {
                Some(operation) => status_without_uuid(operation),
                None => unknown_operation_status(state, operation, agent.as_deref()),
            }
        })
        .collect()
}

fn unknown_operation_status(
    state: &State,
    operation: &str,
    agent: Option<&str>,
) -> OperationStatus {
    let agent_id = agent.and_then(|agent| AgentId::new(agent).ok());
    let is_gone = agent_id.as_ref().is_some_and(|agent| state.is_gone(agent));
    let record = agent_id.and_then(|agent| state.agent(&agent));
    let is_unreachable =
        record.is_some_and(|agent| matches!(agent.phase, AgentPhase::Unreachable { .. }));
    let operation_state = if is_gone {
        OperationState::OperationGoneByOperator
    } else if is_unreachable {
        OperationState::OperationUnreachable
    } else {
        OperationState::OperationUnknown
    };
    OperationStatus {
        operation_id: Some(id(operation)),
        state: operation_state as i32,
        message: Some("Reconciliation: no such operation waits for an acknowledgement".to_owned()),
        agent_id: agent.map(|agent| v1::AgentId {
            value: agent.to_owned(),
        }),
        ..OperationStatus::default()
    }
}

/// The answer to GET_OPERATIONS.
pub(super) fn get(view: &View<'_>) -> GetOperations {
    GetOperations {
        operations: view
            .state
            .operations()
            .map(|operation| Operation {
                framework_id: Some((&operation.key.framework).into()),
                agent_id: Some((&operation.agent).into()),
                info: offer::Operation::decode(operation.info.clone()).unwrap_or_default(),
                latest_status: finished(operation),
                statuses: vec![finished(operation)],
                uuid: uuid(operation),
            })
            .collect(),
    }
}

#[cfg(test)]
mod tests {
    use regency_state::model::Capabilities;
    use regency_state::{Command, MarkAgentGone};

    use super::*;
    use crate::query::fixture::Cluster;

    #[test]
    fn an_operation_on_an_agent_that_is_gone_is_gone_with_it() {
        let mut cluster = Cluster::new();
        let agents = [1, 2].map(|epoch| cluster.agent(epoch, "cpus:1"));
        let framework = cluster.subscribe("eng", Capabilities::default());
        let marked = cluster.apply(Command::MarkAgentGone(MarkAgentGone {
            agent: agents[0].clone(),
        }));
        assert!(marked.verdict.is_ok());
        let items = agents.map(|agent| ("o".to_owned(), Some(agent.to_string())));
        let answers = reconcile(&cluster.state, &framework, &items);
        let states: Vec<_> = answers.iter().map(OperationStatus::state).collect();
        assert_eq!(
            states,
            [
                OperationState::OperationGoneByOperator,
                OperationState::OperationUnknown
            ]
        );
    }
}
