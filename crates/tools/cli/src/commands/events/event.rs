//! One line of `regency events`, and its conversion from the messages of the operator API.

use std::time::{SystemTime, UNIX_EPOCH};

use regency_api::short_id;
use regency_wire::v1::master::event::Type as EventType;
use regency_wire::v1::master::response::get_frameworks::Framework;
use regency_wire::v1::{
    AgentInfo, FrameworkId, FrameworkInfo, TaskId, TaskState, TaskStatus, TimeInfo, master,
};
use serde::Serialize;

use crate::commands::frameworks::connection_state;

/// A change in the state of a task, agent, framework or app; also the form of `--json`.
#[derive(Debug, Clone, Serialize)]
pub(super) struct ClusterEvent {
    /// Seconds since 1970.
    pub(super) time: f64,
    pub(super) kind: &'static str,
    pub(super) id: String,
    pub(super) name: String,
    pub(super) state: String,
    pub(super) message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) framework: String,
}

pub(super) fn now_in_seconds() -> f64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs_f64()
}

impl ClusterEvent {
    pub(super) fn new(kind: &'static str, id: String, name: String, state: &str) -> Self {
        Self {
            time: now_in_seconds(),
            kind,
            id,
            name,
            state: state.to_owned(),
            message: String::new(),
            framework: String::new(),
        }
    }

    pub(super) fn with_time(mut self, time: Option<TimeInfo>) -> Self {
        self.time = time.map_or(self.time, |it| it.nanoseconds as f64 / 1e9);
        self
    }

    pub(super) fn from_status(framework: &FrameworkId, task: &TaskId, status: &TaskStatus) -> Self {
        let state = match (status.state(), status.healthy) {
            (TaskState::TaskRunning, Some(true)) => "healthy",
            (TaskState::TaskRunning, Some(false)) => "unhealthy",
            (state, _) => state.as_str_name().trim_start_matches("TASK_"),
        };
        let time = status.timestamp.filter(|it| it.is_finite());
        let first_line = status.message().lines().next();
        Self {
            time: time.unwrap_or_else(now_in_seconds),
            kind: "task",
            id: task.value.clone(),
            name: short_id::task(&task.value),
            state: state.to_lowercase(),
            message: first_line.unwrap_or_default().to_owned(),
            framework: framework.value.clone(),
        }
    }

    pub(super) fn from_agent(agent: AgentInfo) -> Self {
        let id = agent.id.unwrap_or_default();
        Self::new("agent", id.value, agent.hostname, "added")
    }

    fn from_framework(framework: FrameworkInfo, state: &str) -> Self {
        let id = framework.id.unwrap_or_default();
        Self::new("framework", id.value, framework.name, state)
    }

    pub(super) fn from_connection(framework: Framework) -> Self {
        let state = connection_state(framework.connected);
        Self::from_framework(framework.framework_info, state)
    }

    pub(super) fn from_record(record: master::Event) -> Option<Self> {
        Some(match record.r#type() {
            EventType::TaskAdded => {
                let task = record.task_added?.task;
                let status = TaskStatus {
                    state: task.state,
                    ..TaskStatus::default()
                };
                Self::from_status(&task.framework_id, &task.task_id, &status)
            }
            EventType::TaskUpdated => {
                let update = record.task_updated?;
                Self::from_status(&update.framework_id, &update.status.task_id, &update.status)
            }
            EventType::AgentAdded => Self::from_agent(record.agent_added?.agent.agent_info),
            EventType::AgentRemoved => {
                let id = record.agent_removed?.agent_id.value;
                Self::new("agent", id.clone(), id, "removed")
            }
            EventType::FrameworkAdded => Self::from_connection(record.framework_added?.framework),
            EventType::FrameworkUpdated => {
                Self::from_connection(record.framework_updated?.framework)
            }
            EventType::FrameworkRemoved => {
                Self::from_framework(record.framework_removed?.framework_info, "removed")
            }
            _ => return None,
        })
    }

    /// The kind, framework and id, which together identify the subject of the event.
    pub(super) fn subject_key(&self) -> (&'static str, String, String) {
        (self.kind, self.framework.clone(), self.id.clone())
    }
}
