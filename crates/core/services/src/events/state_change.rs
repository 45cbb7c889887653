//! A new state of an instance, from which its two events are encoded when a client first reads them.
//!
//! Each instance causes several, every master keeps them, and most clusters have no client.

use std::sync::Arc;

use regency_types::{AgentId, TaskId, TaskState, WallTime};
use regency_workload::constraint::Host;

use super::bodies::{InstanceChange, StatusUpdate, encode};
use crate::instance::instance_id_of_task;
use crate::task_info::InstanceLabels;
use crate::{Instance, view};

/// About the bytes of an event's JSON that are not the values below.
const FIXED_BYTES: usize = 240;
const BYTES_PER_ADDRESS: usize = 60;
const BYTES_PER_PORT: usize = 6;

/// The events about a new state.
#[derive(Debug, Clone, Copy)]
pub(super) enum StateEvent {
    StatusUpdate,
    InstanceChange,
}

impl StateEvent {
    pub(super) fn kind(self) -> &'static str {
        match self {
            Self::StatusUpdate => "status_update_event",
            Self::InstanceChange => "instance_changed_event",
        }
    }
}

/// It leaves out the task's record, which may be large.
#[derive(Debug)]
pub(super) struct StateChange {
    task: TaskId,
    agent: AgentId,
    labels: Arc<InstanceLabels>,
    host: Arc<Host>,
    message: String,
    addresses: Vec<String>,
    state: TaskState,
    at: WallTime,
}

impl StateChange {
    pub(super) fn new(instance: &Instance, state: TaskState, at: WallTime) -> Self {
        Self {
            task: instance.id().clone(),
            agent: instance.task.agent.clone(),
            labels: Arc::clone(&instance.labels),
            host: Arc::clone(&instance.host),
            message: instance.message.clone(),
            addresses: instance.addresses.clone(),
            state,
            at,
        }
    }

    /// About the length of the JSON of each event.
    pub(super) fn bytes(&self) -> usize {
        let texts = [
            self.task.as_str(),
            self.agent.as_str(),
            self.labels.app.as_str(),
            &self.host.name,
            &self.message,
        ];
        FIXED_BYTES
            + texts.iter().map(|it| it.len()).sum::<usize>()
            + self.addresses.len() * BYTES_PER_ADDRESS
            + self.labels.ports.len() * BYTES_PER_PORT
    }

    pub(super) fn encode(&self, event: StateEvent) -> String {
        match event {
            StateEvent::StatusUpdate => encode(event.kind(), self.at, self.status_update()),
            StateEvent::InstanceChange => encode(event.kind(), self.at, self.instance_change()),
        }
    }

    fn status_update(&self) -> StatusUpdate<'_> {
        StatusUpdate {
            app_id: &self.labels.app,
            task_id: &self.task,
            task_status: self.state.name(),
            message: &self.message,
            version: self.labels.version,
            slave_id: &self.agent,
            host: &self.host.name,
            ports: &self.labels.ports,
            ip_addresses: view::task::addresses(&self.addresses),
        }
    }

    fn instance_change(&self) -> InstanceChange<'_> {
        let condition = match self.state {
            TaskState::Lost | TaskState::GoneByOperator => TaskState::Gone,
            other => other,
        };
        // Marathon spells `TASK_RUNNING` as `Running`.
        let (initial, rest) = condition.name().trim_start_matches("TASK_").split_at(1);
        InstanceChange {
            instance_id: instance_id_of_task(&self.task),
            condition: format!("{initial}{}", rest.to_lowercase()),
            run_spec_id: &self.labels.app,
            run_spec_version: self.labels.version,
            agent_id: &self.agent,
            host: &self.host.name,
        }
    }
}
