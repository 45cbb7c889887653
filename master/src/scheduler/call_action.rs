//! Translation of a scheduler call into the action that carries it out, which is usually a command to propose.

use prost::Message;
use regency_runtime::IdGenerator;
use regency_state::model::ExecutorKey;
use regency_state::{
    AcceptOffers, AcknowledgeOperation, AcknowledgeUpdate, AnswerInverseOffers, Command,
    DeclineOffers, KillTask, ReviveOffers, ShutdownExecutor, State, SuppressOffers,
    TeardownFramework, bounds,
};
use regency_types::{
    AgentId, DurationMs, ExecutorId, FrameworkId, OfferId, OperationId, OperationKey, TaskId,
    TaskKey, UpdateUuid,
};
use regency_wire::v1::scheduler::Call;
use regency_wire::v1::scheduler::call::{self, Type};
use regency_wire::v1::{self, Filters, KillPolicy};

use super::launch_target::LaunchTarget;
use super::{launch, same_executor};
use crate::leader::FrameworkMessage;
use crate::query::{operation, reconcile};

/// The action that a call translates to.
#[derive(Debug)]
pub(super) enum CallAction {
    /// Propose a command.
    Propose(Command),
    /// Send the statuses of these tasks, or of all if the list is empty.
    Reconcile(Vec<reconcile::ReconcileItem>),
    /// Send the statuses of these operations, or of all if the list is empty.
    ReconcileOperations(Vec<operation::ReconcileItem>),
    /// Forward a message to an executor, with best effort.
    SendToExecutor(AgentId, FrameworkMessage),
    /// There is nothing to do, as in Mesos.
    Nothing,
    /// The call type with this name is not supported.
    NotImplemented(String),
}

/// Translates a call into the action that carries it out.
pub(super) fn action_for_call(
    state: &State,
    ids: &dyn IdGenerator,
    framework: &FrameworkId,
    call: Call,
    call_type: Type,
) -> CallAction {
    let framework = framework.clone();
    match call_type {
        Type::Teardown => {
            CallAction::Propose(Command::TeardownFramework(TeardownFramework { framework }))
        }
        Type::Accept => accept(state, ids, framework, call.accept.unwrap_or_default()),
        Type::Decline => decline(state, framework, call.decline.unwrap_or_default()),
        Type::AcceptInverseOffers => {
            let call = call.accept_inverse_offers.unwrap_or_default();
            let accepted = true;
            answer_inverse(
                state,
                framework,
                accepted,
                &call.inverse_offer_ids,
                call.filters,
            )
        }
        Type::DeclineInverseOffers => {
            let call = call.decline_inverse_offers.unwrap_or_default();
            let accepted = false;
            answer_inverse(
                state,
                framework,
                accepted,
                &call.inverse_offer_ids,
                call.filters,
            )
        }
        Type::Revive => {
            let roles = call.revive.map(|c| c.roles).unwrap_or_default();
            CallAction::Propose(Command::ReviveOffers(ReviveOffers { framework, roles }))
        }
        Type::Suppress => {
            let roles = call.suppress.map(|c| c.roles).unwrap_or_default();
            CallAction::Propose(Command::SuppressOffers(SuppressOffers { framework, roles }))
        }
        Type::Kill => kill(framework, call.kill.unwrap_or_default()),
        Type::Acknowledge => acknowledge(framework, call.acknowledge.unwrap_or_default()),
        Type::AcknowledgeOperationStatus => acknowledge_operation(
            framework,
            call.acknowledge_operation_status.unwrap_or_default(),
        ),
        Type::ReconcileOperations => CallAction::ReconcileOperations(
            call.reconcile_operations
                .unwrap_or_default()
                .operations
                .into_iter()
                .map(|item| (item.operation_id.value, item.agent_id.map(|id| id.value)))
                .collect(),
        ),
        Type::Reconcile => CallAction::Reconcile(
            call.reconcile
                .unwrap_or_default()
                .tasks
                .into_iter()
                .map(|task| (task.task_id.value, task.agent_id.map(|id| id.value)))
                .collect(),
        ),
        Type::Shutdown => shutdown(state, framework, call.shutdown),
        Type::Message => message(framework, call.message),
        // Mesos' own allocator ignores it.
        Type::Request => CallAction::Nothing,
        other => CallAction::NotImplemented(other.as_str_name().to_owned()),
    }
}

fn accept(
    state: &State,
    ids: &dyn IdGenerator,
    framework: FrameworkId,
    accept: call::Accept,
) -> CallAction {
    // The state machine recognizes a retry of this call by its digest.
    let content_digest = xxhash_rust::xxh3::xxh3_64(&accept.encode_to_vec());
    let offers: Vec<Option<OfferId>> = accept
        .offer_ids
        .iter()
        .map(|id| offer_id(state, id))
        .collect();
    let first_known_offer = offers.iter().flatten().find_map(|id| state.offer(*id));
    let agent = first_known_offer.and_then(|offer| state.agent(&offer.agent));
    let target = LaunchTarget {
        framework: &framework,
        role: first_known_offer.map_or("*", |offer| &offer.role),
        agent: agent.map(|agent| &agent.spec),
    };
    let mut operations = launch::convert_operations(accept.operations, target, ids);
    same_executor::unify_descriptions(state, &framework, &mut operations);
    CallAction::Propose(Command::AcceptOffers(AcceptOffers {
        framework,
        offers,
        operations,
        refuse_for: refuse_duration(accept.filters.as_ref()),
        content_digest,
    }))
}

fn decline(state: &State, framework: FrameworkId, decline: call::Decline) -> CallAction {
    CallAction::Propose(Command::DeclineOffers(DeclineOffers {
        framework,
        offers: decline
            .offer_ids
            .iter()
            .filter_map(|id| offer_id(state, id))
            .collect(),
        refuse_for: refuse_duration(decline.filters.as_ref()),
    }))
}

fn answer_inverse(
    state: &State,
    framework: FrameworkId,
    accepted: bool,
    ids: &[v1::OfferId],
    filters: Option<Filters>,
) -> CallAction {
    CallAction::Propose(Command::AnswerInverseOffers(AnswerInverseOffers {
        framework,
        offers: ids.iter().filter_map(|id| offer_id(state, id)).collect(),
        accepted,
        refuse_for: refuse_duration(filters.as_ref()),
    }))
}

fn offer_id(state: &State, id: &v1::OfferId) -> Option<OfferId> {
    state.cluster()?.parse_offer_id(&id.value)
}

/// The duration of a decline filter: 5 s without a valid value, and at most a year (Mesos 1.11).
fn refuse_duration(filters: Option<&Filters>) -> DurationMs {
    match filters.and_then(|filters| filters.refuse_seconds) {
        Some(seconds) if seconds >= 0.0 => DurationMs::from_secs_f64(seconds)
            .unwrap_or(bounds::REFUSE_MAX)
            .min(bounds::REFUSE_MAX),
        _ => bounds::REFUSE_DEFAULT,
    }
}

fn kill(framework: FrameworkId, kill: call::Kill) -> CallAction {
    let agent_id = kill.agent_id.map(|id| id.value);
    let Ok(task) = TaskId::new(&kill.task_id.value) else {
        // No task can have this id, so there is nothing to kill. Reconciliation tells the framework that it is unknown.
        return CallAction::Reconcile(vec![(kill.task_id.value, agent_id)]);
    };
    let agent = match agent_id.map(AgentId::new).transpose() {
        Ok(agent) => agent,
        // No agent can have this id. The call is ignored, as in Mesos.
        Err(_) => return CallAction::Nothing,
    };
    CallAction::Propose(Command::KillTask(KillTask {
        task: TaskKey { framework, task },
        agent,
        grace: kill.kill_policy.as_ref().and_then(kill_grace_period),
    }))
}

/// The grace of a policy, in whole milliseconds.
pub(crate) fn kill_grace_period(policy: &KillPolicy) -> Option<DurationMs> {
    let nanoseconds = policy.grace_period.as_ref()?.nanoseconds;
    Some(DurationMs(u64::try_from(nanoseconds).ok()? / 1_000_000))
}

/// The executor's key; `None` if the id is invalid.
fn executor_key(framework: FrameworkId, id: &v1::ExecutorId) -> Option<ExecutorKey> {
    let executor = ExecutorId::new(&id.value).ok()?;
    Some(ExecutorKey {
        framework,
        executor,
    })
}

fn shutdown(state: &State, framework: FrameworkId, shutdown: Option<call::Shutdown>) -> CallAction {
    let command = shutdown.and_then(|call| {
        let executor = executor_key(framework, &call.executor_id)?;
        let agent = AgentId::new(&call.agent_id.value).ok()?;
        let command = match command_task(state, &executor, &agent) {
            // A command executor ends with its only task (Mesos, launcher/executor.cpp).
            Some(task) => Command::KillTask(KillTask {
                task,
                agent: Some(agent),
                grace: None,
            }),
            None => Command::ShutdownExecutor(ShutdownExecutor { executor, agent }),
        };
        Some(command)
    });
    // The call is ignored if there is no such executor, as in Mesos.
    command.map_or(CallAction::Nothing, CallAction::Propose)
}

/// The task of a command executor. Such an executor has no record in the state, and its id is that of its task.
fn command_task(state: &State, executor: &ExecutorKey, agent: &AgentId) -> Option<TaskKey> {
    let key = TaskKey {
        framework: executor.framework.clone(),
        task: TaskId::new(executor.executor.as_str()).ok()?,
    };
    let task = state.task(&key)?;
    let is_custom_executor = state.agent(agent)?.executors.contains_key(executor);
    (task.executor.is_none() && task.agent == *agent && !is_custom_executor).then_some(key)
}

fn message(framework: FrameworkId, message: Option<call::Message>) -> CallAction {
    let delivery = message.and_then(|call| {
        let executor_message = FrameworkMessage {
            executor: executor_key(framework, &call.executor_id)?,
            data: call.data,
        };
        Some((AgentId::new(&call.agent_id.value).ok()?, executor_message))
    });
    delivery.map_or(CallAction::Nothing, |(agent, executor_message)| {
        CallAction::SendToExecutor(agent, executor_message)
    })
}

fn acknowledge(framework: FrameworkId, acknowledge: call::Acknowledge) -> CallAction {
    let ids = (
        TaskId::new(&acknowledge.task_id.value),
        AgentId::new(&acknowledge.agent_id.value),
        UpdateUuid::from_bytes(&acknowledge.uuid),
    );
    let (Ok(task), Ok(agent), Some(uuid)) = ids else {
        // No update was sent with an invalid id.
        return CallAction::Nothing;
    };
    CallAction::Propose(Command::AcknowledgeUpdate(AcknowledgeUpdate {
        task: TaskKey { framework, task },
        agent,
        uuid,
    }))
}

fn acknowledge_operation(
    framework: FrameworkId,
    acknowledge: call::AcknowledgeOperationStatus,
) -> CallAction {
    let ids = (
        OperationId::new(&acknowledge.operation_id.value),
        UpdateUuid::from_bytes(&acknowledge.uuid),
    );
    let (Ok(operation), Some(uuid)) = ids else {
        // No status was sent with an invalid id.
        return CallAction::Nothing;
    };
    CallAction::Propose(Command::AcknowledgeOperation(AcknowledgeOperation {
        operation: OperationKey {
            framework,
            operation,
        },
        uuid,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;

    #[test]
    fn a_shutdown_of_the_executor_of_a_command_task_ends_the_task() {
        let (mut cluster, key) = Cluster::with_task();
        let on = cluster.state.task(&key).expect("it runs").agent.clone();
        let other = cluster.agent(9, "cpus:4;mem:64");
        cluster.launch_in_executor(&key.framework, &other, "inner", "cpus:1", "e");
        let decided = |executor: &str, agent: &AgentId| {
            let call = call::Shutdown {
                executor_id: v1::ExecutorId {
                    value: executor.to_owned(),
                },
                agent_id: agent.into(),
            };
            match shutdown(&cluster.state, key.framework.clone(), Some(call)) {
                CallAction::Propose(Command::KillTask(kill)) => Some((kill.task, kill.grace)),
                CallAction::Propose(Command::ShutdownExecutor(_)) => None,
                action => panic!("{action:?}"),
            }
        };
        let task = key.task.as_str();
        assert_eq!(decided(task, &on), Some((key.clone(), None)));
        assert_eq!(decided(task, &other), None, "of another agent");
        assert_eq!(decided("e", &other), None, "an executor of its own");
        assert_eq!(decided("inner", &other), None, "a task of such an executor");
    }

    #[test]
    fn an_unlimited_refusal_lasts_one_year() {
        let year = DurationMs::from_secs(365 * 24 * 3600);
        for (seconds, expect) in [
            (None, bounds::REFUSE_DEFAULT),
            (Some(-1.0), bounds::REFUSE_DEFAULT),
            (Some(f64::NAN), bounds::REFUSE_DEFAULT),
            (Some(0.0), DurationMs(0)),
            (Some(0.5), DurationMs(500)),
            (Some(1e9), year),
            (Some(1e40), year),
            (Some(f64::INFINITY), year),
        ] {
            let filters = Filters {
                refuse_seconds: seconds,
            };
            assert_eq!(refuse_duration(Some(&filters)), expect, "{seconds:?}");
        }
    }
}
