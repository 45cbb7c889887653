//! Conversion of the state machine's executor events into events of the v1 executor API.

use prost::Message;
use regency_agent_core::{ContainerId, DurableState, ExecutorEvent, InstanceId, LaunchId};
use regency_types::DurationMs;
use regency_wire::v1;
use regency_wire::v1::executor::Event;
use regency_wire::v1::executor::event::{self, Type};

use crate::containerizer::gpus::VisibleGpus;
use crate::store::work_dir::container_name;

fn empty_event(event_type: Type) -> Event {
    Event {
        r#type: Some(event_type as i32),
        ..Event::default()
    }
}

/// A HEARTBEAT event.
pub(crate) fn heartbeat() -> Event {
    empty_event(Type::Heartbeat)
}

/// The event on the wire; `None` if its task or executor no longer exists.
pub(crate) fn to_wire(
    event: ExecutorEvent,
    id: &InstanceId,
    durable: &DurableState,
    agent: &v1::AgentInfo,
    gpus: impl Fn(ContainerId) -> Option<VisibleGpus>,
) -> Option<Event> {
    Some(match event {
        ExecutorEvent::Subscribed => Event {
            subscribed: Some(subscribed(id, durable, agent)?),
            ..empty_event(Type::Subscribed)
        },
        ExecutorEvent::Launch(task) => Event {
            launch: Some(event::Launch {
                task: task_info(&task, durable, &gpus)?,
            }),
            ..empty_event(Type::Launch)
        },
        ExecutorEvent::LaunchGroup(tasks) => {
            let tasks = tasks.iter().map(|task| task_info(task, durable, &gpus));
            let tasks = tasks.collect::<Option<_>>()?;
            Event {
                launch_group: Some(event::LaunchGroup {
                    task_group: v1::TaskGroupInfo { tasks },
                }),
                ..empty_event(Type::LaunchGroup)
            }
        }
        ExecutorEvent::Kill(task, grace) => Event {
            kill: Some(event::Kill {
                task_id: v1::TaskId {
                    value: task.key.task.to_string(),
                },
                kill_policy: grace.map(kill_policy),
            }),
            ..empty_event(Type::Kill)
        },
        ExecutorEvent::Acknowledged(task, uuid) => Event {
            acknowledged: Some(event::Acknowledged {
                task_id: v1::TaskId {
                    value: task.to_string(),
                },
                uuid: uuid.to_bytes().to_vec().into(),
            }),
            ..empty_event(Type::Acknowledged)
        },
        ExecutorEvent::Message(data) => Event {
            message: Some(event::Message { data }),
            ..empty_event(Type::Message)
        },
        ExecutorEvent::Shutdown => empty_event(Type::Shutdown),
    })
}

/// The `TaskInfo` for an executor. The stored one only names its executor, so the full `ExecutorInfo` is filled in.
fn task_info(
    task: &LaunchId,
    durable: &DurableState,
    gpus: impl Fn(ContainerId) -> Option<VisibleGpus>,
) -> Option<v1::TaskInfo> {
    let launch = &durable.tasks.get(task)?.launch;
    let mut task = v1::TaskInfo::decode(launch.task_info.clone()).ok()?;
    let executor = launch.executor.as_ref();
    if let Some(executor) = executor.and_then(|id| durable.executors.get(id)) {
        task.executor = Some(v1::ExecutorInfo::decode(executor.info.clone()).ok()?);
    }
    if let Some(gpus) = gpus(launch.container) {
        gpus.add_label(&mut task);
    }
    Some(task)
}

fn kill_policy(grace: DurationMs) -> v1::KillPolicy {
    let nanoseconds = i64::try_from(grace.0.saturating_mul(1_000_000)).unwrap_or(i64::MAX);
    v1::KillPolicy {
        grace_period: Some(v1::DurationInfo { nanoseconds }),
    }
}

fn subscribed(
    id: &InstanceId,
    durable: &DurableState,
    agent: &v1::AgentInfo,
) -> Option<event::Subscribed> {
    let executor = durable.executors.get(id)?;
    let framework = durable.frameworks.get(&id.key.framework)?;
    // Executors compare the ids with what they were started with.
    let framework_id = v1::FrameworkId {
        value: id.key.framework.to_string(),
    };
    Some(event::Subscribed {
        executor_info: v1::ExecutorInfo {
            framework_id: Some(framework_id.clone()),
            ..v1::ExecutorInfo::decode(executor.info.clone()).ok()?
        },
        framework_info: v1::FrameworkInfo {
            id: Some(framework_id),
            ..v1::FrameworkInfo::decode(framework.clone()).ok()?
        },
        agent_info: v1::AgentInfo {
            id: durable.agent_id.as_ref().map(|id| v1::AgentId {
                value: id.to_string(),
            }),
            ..agent.clone()
        },
        container_id: Some(v1::ContainerId {
            value: container_name(executor.container),
            parent: None,
        }),
    })
}
