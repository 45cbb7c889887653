//! The JSON of the events that every instance causes. Each master writes them, so they are not built as a `Value` first.

use regency_types::{AgentId, TaskId};
use serde::Serialize;

use crate::view::bodies::IpAddress;
use crate::{PathId, Version};

/// Any event.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MarathonEvent<T> {
    #[serde(flatten)]
    pub(super) fields: T,
    pub(super) event_type: &'static str,
    pub(super) timestamp: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StatusUpdate<'a> {
    pub(super) app_id: &'a PathId,
    pub(super) task_id: &'a TaskId,
    pub(super) task_status: &'a str,
    pub(super) message: &'a str,
    pub(super) version: Version,
    pub(super) slave_id: &'a AgentId,
    pub(super) host: &'a str,
    pub(super) ports: &'a [u16],
    pub(super) ip_addresses: Vec<IpAddress<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InstanceChange<'a> {
    pub(super) instance_id: &'a str,
    pub(super) condition: String,
    pub(super) run_spec_id: &'a PathId,
    pub(super) run_spec_version: Version,
    pub(super) agent_id: &'a AgentId,
    pub(super) host: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HealthStatusChange<'a> {
    pub(super) app_id: &'a PathId,
    pub(super) instance_id: &'a str,
    pub(super) version: Version,
    pub(super) alive: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InstanceHealthChange<'a> {
    pub(super) run_spec_id: &'a PathId,
    pub(super) instance_id: &'a str,
    pub(super) run_spec_version: Version,
    pub(super) healthy: bool,
}
