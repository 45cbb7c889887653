//! Events of the operator API, derived from the difference between two states.
//!
//! They depend only on the replicated state, so all masters send the same events.

mod update_origin;

use std::sync::Arc;

use prost::Message;
use regency_state::model::{Agent, Capabilities, Executor, Framework, Task};
use regency_state::{Change, State};
use regency_types::{FrameworkId, TaskState, WallTime};
use regency_wire::events::HEARTBEAT_INTERVAL_SECONDS;
use regency_wire::v1::TaskStatus;
use regency_wire::v1::master::Event;
use regency_wire::v1::master::event::{self, Type};
use regency_wire::v1::master::response::{get_agents, get_frameworks};

pub use self::update_origin::UpdateOrigin;
use super::{agents, frameworks};
use crate::query::status::{from_master_decision, reported_state, time_info};
use crate::query::task::{self, last_agent_status};
use crate::query::usage::ResourceUsage;
use crate::query::{LocalState, MasterIdentity, View};

/// Calls `read` with a view that is the same on every master: registered agents and subscribed frameworks count as
/// connected.
fn with_replicated_view<T>(
    state: &State,
    identity: &MasterIdentity,
    read: impl FnOnce(&View<'_>) -> T,
) -> T {
    read(&View {
        state,
        local: &LocalState::default(),
        identity,
    })
}

/// Builds the first event of a stream. Without a state, the stream resumes at the subscriber's last position.
#[must_use]
pub fn subscribed(state: Option<&State>, identity: &MasterIdentity) -> Event {
    let get_state = state.and_then(|state| {
        let read = |view: &View<'_>| super::answer(view, super::Type::GetState);
        with_replicated_view(state, identity, read).get_state
    });
    Event {
        subscribed: Some(event::Subscribed {
            get_state,
            heartbeat_interval_seconds: Some(HEARTBEAT_INTERVAL_SECONDS),
        }),
        ..empty_event(Type::Subscribed)
    }
}

/// Builds a HEARTBEAT event.
#[must_use]
pub fn heartbeat() -> Event {
    empty_event(Type::Heartbeat)
}

/// An operator event, with all that is needed to encode it later. Tasks are shared with the state, so keeping the event
/// costs little.
#[derive(Debug, Clone, PartialEq)]
pub enum OperatorEvent {
    /// An event that is already a message.
    Event(Box<Event>),
    /// A new agent that runs nothing. As a message it would take some 4 KB.
    IdleAgentAdded(Arc<Agent>),
    /// A new task.
    TaskAdded {
        /// The task.
        task: Arc<Task>,
        /// The capabilities of the task's framework at the time of the event.
        capabilities: Capabilities,
    },
    /// Another state of a task.
    TaskUpdated {
        /// The task.
        task: Arc<Task>,
        /// The capabilities of the task's framework at the time of the event.
        capabilities: Capabilities,
        /// The origin of the task's new status.
        origin: UpdateOrigin,
    },
}

/// The framework, user and executor of an event, by which it is filtered for restricted callers.
#[derive(Debug, Clone)]
pub(crate) struct EventOwner {
    pub(crate) framework: FrameworkId,
    /// The framework's user.
    pub(crate) user: String,
    /// The executor of the event's task.
    pub(crate) executor: Option<Arc<Executor>>,
}

impl OperatorEvent {
    pub(crate) fn task(&self) -> Option<&Task> {
        match self {
            Self::Event(_) | Self::IdleAgentAdded(_) => None,
            Self::TaskAdded { task, .. } | Self::TaskUpdated { task, .. } => Some(task),
        }
    }

    /// The event's owner, from the states before and after it; `None` for an event about an agent.
    pub(crate) fn owner(&self, states: [&State; 2]) -> Option<EventOwner> {
        let id = match self {
            Self::IdleAgentAdded(_) => return None,
            Self::TaskAdded { task, .. } | Self::TaskUpdated { task, .. } => {
                task.key.framework.clone()
            }
            Self::Event(event) => framework_id_of(event)?,
        };
        let framework = states.iter().find_map(|state| state.framework(&id));
        Some(EventOwner {
            framework: id,
            user: framework
                .map(|framework| framework.spec.user.clone())
                .unwrap_or_default(),
            executor: states
                .iter()
                .find_map(|state| state.executor_of(self.task()?))
                .cloned(),
        })
    }

    /// The approximate memory that retaining the event costs.
    #[must_use]
    pub fn bytes(&self) -> usize {
        const RECORD_BYTES: usize = 256;
        let shared_bytes = match self {
            Self::Event(event) => event.encoded_len(),
            Self::IdleAgentAdded(agent) => agent.spec.info.len(),
            Self::TaskAdded { task, .. } | Self::TaskUpdated { task, .. } => {
                task.info.len() + task.status.len()
            }
        };
        RECORD_BYTES + shared_bytes
    }

    /// Mesos' name of its type in lower case.
    #[must_use]
    pub fn name(&self) -> &'static str {
        let event_type = match self {
            Self::Event(event) => event.r#type(),
            Self::IdleAgentAdded(_) => Type::AgentAdded,
            Self::TaskAdded { .. } => Type::TaskAdded,
            Self::TaskUpdated { .. } => Type::TaskUpdated,
        };
        match event_type {
            Type::TaskAdded => "task_added",
            Type::TaskUpdated => "task_updated",
            Type::AgentAdded => "agent_added",
            Type::AgentRemoved => "agent_removed",
            Type::FrameworkAdded => "framework_added",
            Type::FrameworkUpdated => "framework_updated",
            Type::FrameworkRemoved => "framework_removed",
            Type::Unknown | Type::Subscribed | Type::Heartbeat => "other",
        }
    }

    /// Builds the event's message.
    #[must_use]
    pub fn event(&self) -> Event {
        match self {
            Self::Event(event) => Event::clone(event),
            Self::IdleAgentAdded(agent) => agent_added(agents::encode_with_usage(
                agent,
                &ResourceUsage::default(),
                !agent.deactivated,
            )),
            Self::TaskAdded { task, capabilities } => Event {
                task_added: Some(event::TaskAdded {
                    task: task::encode(task, capabilities),
                }),
                ..empty_event(Type::TaskAdded)
            },
            Self::TaskUpdated {
                task,
                capabilities,
                origin,
            } => Event {
                task_updated: Some(event::TaskUpdated {
                    framework_id: (&task.key.framework).into(),
                    status: match *origin {
                        UpdateOrigin::Agent => newest_status(task, capabilities),
                        UpdateOrigin::Masters { reason, at } => {
                            from_master_decision(task, reason, capabilities, at)
                        }
                    },
                    state: reported_state(task.state, capabilities).number(),
                }),
                ..empty_event(Type::TaskUpdated)
            },
        }
    }
}

/// The events of the step from one state to the next, in order.
#[must_use]
pub fn events_for(before: &State, after: &State, identity: &MasterIdentity) -> Vec<OperatorEvent> {
    let changes = after.changes_since(before);
    changes
        .into_iter()
        .filter_map(|change| event_for_change(change, before, after, identity))
        .collect()
}

fn event_for_change(
    change: Change,
    before: &State,
    after: &State,
    identity: &MasterIdentity,
) -> Option<OperatorEvent> {
    let capabilities = |task: &Task| {
        let id = &task.key.framework;
        let framework = after.framework(id).or_else(|| before.framework(id));
        framework.map_or_else(Capabilities::default, |framework| {
            framework.spec.capabilities
        })
    };
    let event = match change {
        Change::TaskAdded(task) => {
            let capabilities = capabilities(&task);
            return Some(OperatorEvent::TaskAdded { task, capabilities });
        }
        Change::TaskUpdated {
            before: old,
            after: task,
        } => {
            let origin = update_origin::infer(&old, &task, after)?;
            let capabilities = capabilities(&task);
            return Some(OperatorEvent::TaskUpdated {
                task,
                capabilities,
                origin,
            });
        }
        Change::AgentAdded(agent)
            if agent.tasks.is_empty() && agent.executors.is_empty() && agent.offers.is_empty() =>
        {
            return Some(OperatorEvent::IdleAgentAdded(agent));
        }
        Change::AgentAdded(agent) => agent_added(with_replicated_view(after, identity, |view| {
            agents::encode(view, &agent)
        })),
        Change::AgentRemoved(id) => Event {
            agent_removed: Some(event::AgentRemoved {
                agent_id: (&id).into(),
            }),
            ..empty_event(Type::AgentRemoved)
        },
        Change::FrameworkAdded(framework) => Event {
            framework_added: Some(event::FrameworkAdded {
                framework: framework_summary(&framework),
            }),
            ..empty_event(Type::FrameworkAdded)
        },
        Change::FrameworkUpdated(framework) => Event {
            framework_updated: Some(event::FrameworkUpdated {
                framework: framework_summary(&framework),
            }),
            ..empty_event(Type::FrameworkUpdated)
        },
        Change::FrameworkRemoved(framework) => Event {
            framework_removed: Some(event::FrameworkRemoved {
                framework_info: frameworks::info(&framework),
            }),
            ..empty_event(Type::FrameworkRemoved)
        },
    };
    Some(OperatorEvent::Event(Box::new(event)))
}

fn agent_added(agent: get_agents::Agent) -> Event {
    Event {
        agent_added: Some(event::AgentAdded { agent }),
        ..empty_event(Type::AgentAdded)
    }
}

/// The id of the framework that an event adds, updates or removes.
fn framework_id_of(event: &Event) -> Option<FrameworkId> {
    let info = if let Some(added) = &event.framework_added {
        &added.framework.framework_info
    } else if let Some(updated) = &event.framework_updated {
        &updated.framework.framework_info
    } else {
        &event.framework_removed.as_ref()?.framework_info
    };
    FrameworkId::new(&info.id.as_ref()?.value).ok()
}

/// A framework without its resources and offers, as Mesos sends it in events.
fn framework_summary(framework: &Framework) -> get_frameworks::Framework {
    get_frameworks::Framework {
        // Zero in Mesos, too.
        unregistered_time: Some(time_info(WallTime(0))),
        ..frameworks::summary(framework, framework.is_subscribed())
    }
}

/// The newest status that the agent sent, as its framework receives it.
fn newest_status(task: &Task, capabilities: &Capabilities) -> TaskStatus {
    let mut status = last_agent_status(task).unwrap_or_default();
    if let Some(state) = TaskState::from_number(status.state) {
        status.state = reported_state(state, capabilities).number();
    }
    status.task_id = (&task.key.task).into();
    status.agent_id = Some((&task.agent).into());
    status
}

fn empty_event(event_type: Type) -> Event {
    Event {
        r#type: Some(event_type as i32),
        ..Event::default()
    }
}
