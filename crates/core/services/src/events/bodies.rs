//! The JSON bodies of the events about app instances, which masters send to the clients of Marathon's event stream,
//! `/v2/events`. The field names are Marathon's, in which a *run spec* is an app and a *slave* is an agent.
//!
//! These events are frequent, since every instance causes them. They are therefore structs that serialize directly,
//! which is cheaper than building a `serde_json::Value` as the rarer events do.

use regency_types::{AgentId, TaskId, WallTime};
use regency_workload::json::timestamp;
use serde::Serialize;

use crate::view::bodies::IpAddress;
use crate::{PathId, Version};

/// The envelope of every event in the stream, which adds the event's type and time to its own `fields`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct MarathonEvent<T> {
    #[serde(flatten)]
    fields: T,
    event_type: &'static str,
    timestamp: String,
}

/// The JSON of an event, on one line.
pub(super) fn encode(kind: &'static str, at: WallTime, fields: impl Serialize) -> String {
    let event = MarathonEvent {
        fields,
        event_type: kind,
        timestamp: timestamp(at),
    };
    let text = serde_json::to_string(&event).expect("the fields are an object");
    // A copy has no spare room, which the limit of kept events would not count.
    text.as_str().to_owned()
}

/// The fields of `status_update_event`, which reports the Mesos state of an instance's task, such as `TASK_RUNNING`.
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

/// The fields of `instance_changed_event`, which reports an instance's new state as a `condition`, such as `Running`.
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

/// The fields of `health_status_changed_event`, which reports that an instance has become healthy or unhealthy.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct HealthStatusChange<'a> {
    pub(super) app_id: &'a PathId,
    pub(super) instance_id: &'a str,
    pub(super) version: Version,
    pub(super) alive: bool,
}

/// The fields of `instance_health_changed_event`. It has the same content as [`HealthStatusChange`] under other field
/// names. Marathon's API has both events, so both are sent for each change of health.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InstanceHealthChange<'a> {
    pub(super) run_spec_id: &'a PathId,
    pub(super) instance_id: &'a str,
    pub(super) run_spec_version: Version,
    pub(super) healthy: bool,
}
