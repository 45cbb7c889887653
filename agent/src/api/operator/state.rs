//! The JSON of `/state`, in the format that Mesos' web UI and tools read.

use regency_auth::{Action, Caller};
use regency_resources::Resources;
use regency_types::WallTime;
use regency_wire::legacy::{Attributes, Limits, ResourceTotals, agent_capabilities};
use regency_wire::resources::{ResourceFormat, to_wire};
use regency_wire::{WireMessage, v1};
use serde_json::{Value as Json, json};

use super::version::{self, MESOS_VERSION};
use super::{drain, visibility};
use crate::state::description::AgentDescription;
use crate::state::model::{self, Executor, Framework};
use crate::state::view::View;
use crate::store::work_dir::{Paths, container_name};

/// The parts of `/state` that do not come from the [`View`].
#[derive(Debug)]
pub(super) struct AgentDetails<'a> {
    pub(super) description: &'a AgentDescription,
    pub(super) paths: &'a Paths,
    pub(super) started: WallTime,
    pub(super) flags: &'a std::collections::BTreeMap<String, String>,
}

pub(super) fn state(details: &AgentDetails<'_>, view: &View, caller: &Caller) -> Json {
    let description = details.description;
    let total = &description.resources;
    let mut allocated = Resources::empty();
    let mut frameworks = Vec::new();
    let mut completed = Vec::new();
    let all_frameworks = model::frameworks(view, details.paths);
    for executor in all_frameworks
        .values()
        .flat_map(|framework| &framework.executors)
    {
        allocated += &executor.allocated();
    }
    for framework in visibility::frameworks(all_frameworks, caller).values() {
        if framework.is_active {
            frameworks.push(framework_json(framework))
        } else {
            completed.push(framework_json(framework))
        }
    }
    let capabilities = agent_capabilities(&view.constants.support.abilities).into_iter();
    let capabilities: Vec<_> = capabilities
        .map(|capability| capability.as_str_name())
        .collect();
    let mut state = json!({
        "version": MESOS_VERSION,
        "regency_version": version::REGENCY_VERSION,
        "start_time": details.started.as_secs_f64(),
        "id": model::agent_id(view),
        "pid": format!("slave(1)@{}", description.address),
        "hostname": description.info.hostname,
        "capabilities": capabilities,
        "resources": totals_json(total),
        "reserved_resources": reserved_by_role(total, caller, totals_json),
        "unreserved_resources": totals_json(&total.unreserved()),
        "reserved_resources_full": reserved_by_role(total, caller, |part| json!(full_resources_json(part))),
        "unreserved_resources_full": full_resources_json(&total.unreserved()),
        "reserved_resources_allocated": reserved_by_role(&allocated, caller, totals_json),
        "unreserved_resources_allocated": totals_json(&allocated.unreserved()),
        "resource_providers": [],
        "attributes": Attributes::new(description.info.attributes.clone()),
        "attached": view.attached_to.is_some(),
        "term": view.durable.highest_term.0,
        "frameworks": frameworks,
        "completed_frameworks": completed,
    });
    if let Some(master) = &view.master_hostname {
        state["master_hostname"] = json!(master);
    }
    if let Some(drain) = view.drain {
        state["drain_config"] = as_json(&drain::config(drain));
        state["estimated_drain_start_time_seconds"] = json!(drain.since.as_secs_f64());
    }
    if let Some(domain) = &description.info.domain {
        state["domain"] = as_json(domain);
    }
    if caller.may(Action::ViewFlags, None) {
        state["flags"] = json!(details.flags);
        if let Some(file) = details.flags.get("external_log_file") {
            state["external_log_file"] = json!(file);
        }
    }
    state
}

/// Sums by name, as masters show them.
fn totals_json(resources: &Resources) -> Json {
    json!(ResourceTotals(resources.clone()))
}

/// The reserved resources of each role that the caller may see.
fn reserved_by_role(
    resources: &Resources,
    caller: &Caller,
    to_json: impl Fn(&Resources) -> Json,
) -> Json {
    let reserved_by_role = resources.reservations();
    let entries = reserved_by_role
        .iter()
        .filter(|(role, _)| caller.may(Action::ViewRoles, Some(role)))
        .map(|(role, part)| (role.clone(), to_json(part)));
    Json::Object(entries.collect())
}

/// Each resource with all its fields, for the keys that end in `_full`.
fn full_resources_json(resources: &Resources) -> Vec<Json> {
    let wire = to_wire(resources, ResourceFormat::Endpoint, None);
    wire.iter().map(as_json).collect()
}

pub(super) fn as_json<M: WireMessage>(message: &M) -> Json {
    // JSON that was just encoded always parses.
    serde_json::from_slice(&regency_wire::json::to_vec(message)).unwrap_or_default()
}

fn framework_json(framework: &Framework) -> Json {
    let info = &framework.info;
    let executors = |list: &[Executor]| -> Vec<Json> { list.iter().map(executor_json).collect() };
    let mut object = json!({
        "id": info.id.as_ref().map_or("", |id| &id.value),
        "name": info.name,
        "user": info.user,
        "failover_timeout": info.failover_timeout.unwrap_or(0.0),
        "checkpoint": info.checkpoint.unwrap_or(false),
        "hostname": info.hostname.as_deref().unwrap_or_default(),
        "principal": info.principal.as_deref().unwrap_or_default(),
        "executors": executors(&framework.executors),
        "completed_executors": executors(&framework.completed),
    });
    if info.roles.is_empty() {
        object["role"] = json!(info.role());
    } else {
        object["roles"] = json!(info.roles);
    }
    object
}

fn executor_json(executor: &Executor) -> Json {
    let info = &executor.info;
    let tasks = |list: &[v1::Task]| -> Vec<Json> { list.iter().map(task_json).collect() };
    let completed_tasks: Vec<Json> = executor
        .terminated
        .iter()
        .chain(&executor.completed)
        .map(task_json)
        .collect();
    let mut object = json!({
        "id": info.executor_id.value,
        "name": info.name.as_deref().unwrap_or_default(),
        "source": info.source.as_deref().unwrap_or_default(),
        "container": container_name(executor.container),
        "directory": executor.directory.display().to_string(),
        "resources": totals_json(&executor.allocated()),
        "role": executor.role().unwrap_or("*"),
        "tasks": tasks(&executor.launched),
        "queued_tasks": tasks(&executor.queued),
        "completed_tasks": completed_tasks,
    });
    if !executor.command_task {
        let kind = info
            .r#type
            .map_or("CUSTOM", |_| info.r#type().as_str_name());
        object["type"] = json!(kind);
    }
    if let Some(process) = executor.process {
        object["executor_pid"] = json!(process.pid);
    }
    if let Some(labels) = &info.labels {
        object["labels"] = labels_json(labels);
    }
    object
}

fn labels_json(labels: &v1::Labels) -> Json {
    json!(labels.labels.iter().map(as_json).collect::<Vec<_>>())
}

fn task_json(task: &v1::Task) -> Json {
    let executor = task.executor_id.as_ref();
    let mut object = json!({
        "id": task.task_id.value,
        "name": task.name,
        "framework_id": task.framework_id.value,
        "executor_id": executor.map_or("", |id| &id.value),
        "slave_id": task.agent_id.value,
        "state": task.state().as_str_name(),
        "resources": totals_json(&model::sum_resources(&task.resources)),
        "role": model::allocation_role(&task.resources).unwrap_or("*"),
        "statuses": task.statuses.iter().map(status_json).collect::<Vec<_>>(),
    });
    let optional = [
        ("labels", task.labels.as_ref().map(labels_json)),
        ("discovery", task.discovery.as_ref().map(as_json)),
        ("container", task.container.as_ref().map(as_json)),
        ("health_check", task.health_check.as_ref().map(as_json)),
        ("user", task.user.as_ref().map(|user| json!(user))),
    ];
    for (name, value) in optional {
        if let Some(value) = value {
            object[name] = value;
        }
    }
    if !task.limits.is_empty() {
        object["limits"] = json!(Limits(task.limits.clone()));
    }
    object
}

fn status_json(status: &v1::TaskStatus) -> Json {
    let mut object = json!({
        "state": status.state().as_str_name(),
        "timestamp": status.timestamp.unwrap_or_default(),
    });
    if let Some(labels) = &status.labels {
        object["labels"] = labels_json(labels);
    }
    if let Some(container) = &status.container_status {
        object["container_status"] = as_json(container);
    }
    if let Some(healthy) = status.healthy {
        object["healthy"] = json!(healthy);
    }
    object
}
