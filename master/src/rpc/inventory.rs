//! Decoding of the inventory that an agent sends to a restored cluster: tasks, frameworks, reservations and volumes.
//!
//! An *inventory* is a Resync message that also describes how each task was launched, because these masters may not
//! know it. A framework is *recovered* from it if the state has no description of that framework.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use regency_leader_core::session::message::Inventory;
use regency_resources::Resources;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_state::model::{Capabilities, FrameworkSpec};
use regency_state::{
    InventoryTask, LastStatus, RecoveredFramework, ReportedExecutor, State, TaskReport, TaskSpec,
};
use regency_types::{AgentId, DurationMs, FrameworkId};
use regency_wire::{resources, v1};
use regency_workload::framework::{JOBS, SERVICES};

use super::convert::{MessageError, decode, invalid_field, report, without_data};
use super::pings::ms;
use crate::leader::LeaderConfig;
use crate::scheduler::recovered_spec;

/// Reads an inventory whose `executors` are read already.
///
/// # Errors
/// If a field is invalid.
pub(super) fn read(
    message: wire::Resync,
    executors: &[ReportedExecutor],
    agent: &AgentId,
    state: &State,
    config: &LeaderConfig,
    status_bytes_max: usize,
) -> Result<Inventory, MessageError> {
    let tasks: Vec<InventoryTask> = message
        .tasks
        .into_iter()
        .map(|task| inventory_task(task, agent, state, status_bytes_max))
        .collect::<Result<_, _>>()?;
    let frameworks = roles_by_framework(&tasks, executors)
        .into_iter()
        .filter(|(id, _)| {
            state
                .framework(id)
                .is_none_or(|framework| framework.is_undescribed())
        })
        .map(|(id, roles)| RecoveredFramework {
            spec: framework_spec(&id, roles, &message.frameworks, config),
            subscribe_timeout: DurationMs(ms(config.recovered_framework_timeout)),
            id,
        })
        .collect();
    Ok(Inventory {
        tasks,
        frameworks,
        checkpointed: message
            .reservations
            .as_ref()
            .map(reservations)
            .transpose()?,
    })
}

fn roles_by_framework(
    tasks: &[InventoryTask],
    executors: &[ReportedExecutor],
) -> BTreeMap<FrameworkId, BTreeSet<String>> {
    let tasks = tasks
        .iter()
        .map(|task| (&task.report.task.framework, &task.role));
    let executors = executors
        .iter()
        .map(|executor| (&executor.key.framework, &executor.role));
    let mut roles = BTreeMap::<_, BTreeSet<_>>::new();
    for (framework, role) in tasks.chain(executors) {
        roles
            .entry(framework.clone())
            .or_default()
            .insert(role.as_deref().unwrap_or("*").to_owned());
    }
    roles
}

/// The spec of a recovered framework, or a placeholder. An agent reports no `FrameworkInfo` if it knows the
/// framework only from a launch that the masters cancelled before it arrived.
fn framework_spec(
    id: &FrameworkId,
    roles: BTreeSet<String>,
    reported: &[wire::ReportedFramework],
    config: &LeaderConfig,
) -> FrameworkSpec {
    let builtin = [SERVICES, JOBS]
        .into_iter()
        .find(|it| it.has_id(id.as_str()));
    let reported = reported.iter().find(|it| it.framework_id == id.as_str());
    let info = match (builtin, reported) {
        (Some(builtin), _) => Ok(builtin.info(id, &roles)),
        (None, Some(reported)) => decode::<v1::FrameworkInfo>(&reported.framework_info),
        (None, None) => Err(anyhow::anyhow!("the agent sent none")),
    };
    let spec = info.and_then(|info| Ok(recovered_spec(&info, config.pattern_limits)?));
    spec.unwrap_or_else(|error| {
        let error = error.to_string();
        tracing::warn!(framework_id = %id, error, "recovering framework without its FrameworkInfo");
        FrameworkSpec {
            info: Bytes::new(),
            name: id.to_string(),
            user: String::new(),
            principal: None,
            roles,
            failover_timeout: DurationMs(0),
            checkpoint: false,
            capabilities: Capabilities::default(),
            offer_constraints: Bytes::new(),
        }
    })
}

fn reservations(message: &wire::Reservations) -> Result<Resources, MessageError> {
    let entries: Result<Vec<v1::Resource>, _> =
        message.resources.iter().map(|it| decode(it)).collect();
    let entries = entries.map_err(|error| invalid_field("reservations", error))?;
    let allocation =
        resources::from_wire(&entries).map_err(|error| invalid_field("reservations", error))?;
    Ok(allocation.resources)
}

fn last_status(
    message: &wire::Report,
    bytes_max: usize,
) -> Result<Option<LastStatus>, MessageError> {
    let encoded = &message.last_status;
    if encoded.is_empty() {
        return Ok(None);
    }
    let status: v1::TaskStatus =
        decode(encoded).map_err(|error| invalid_field("last_status", error))?;
    Ok(Some(LastStatus {
        task_seq: message.last_task_seq,
        status: if encoded.len() > bytes_max {
            without_data(status, encoded.len(), bytes_max)
        } else {
            encoded.clone()
        },
    }))
}

/// Reads a task of an inventory. Its spec is included only if `state` lacks the task: all specs would not fit into an
/// entry.
///
/// # Errors
/// If a field of the report is invalid.
fn inventory_task(
    message: wire::Report,
    agent: &AgentId,
    state: &State,
    status_bytes_max: usize,
) -> Result<InventoryTask, MessageError> {
    // Tasks of apps and jobs may hold the values of secrets, which must not reach the log.
    let info = if regency_workload::framework::is_builtin_id(&message.framework_id) {
        crate::secrets::delivery::redact(&message.task_info)
    } else {
        message.task_info.clone()
    };
    let last_status = last_status(&message, status_bytes_max)?;
    let report = report(message, status_bytes_max)?;
    let is_known = state
        .task(&report.task)
        .is_some_and(|task| task.generation == report.generation);
    let launch = if is_known {
        TaskLaunch::default()
    } else {
        launched_task(&info, &report, agent).unwrap_or_default()
    };
    Ok(InventoryTask {
        report,
        spec: launch.spec,
        role: launch.role,
        last_status,
    })
}

/// How a task was launched. Empty if the state already has the task, or its `TaskInfo` is invalid.
#[derive(Default)]
struct TaskLaunch {
    spec: Option<TaskSpec>,
    /// The role that its resources are allocated to.
    role: Option<String>,
}

fn launched_task(info: &[u8], report: &TaskReport, agent: &AgentId) -> Option<TaskLaunch> {
    let task: v1::TaskInfo = decode(info).ok()?;
    let allocated = resources::from_wire(&task.resources).ok()?;
    let spec = TaskSpec {
        task: report.task.task.clone(),
        agent: agent.clone(),
        name: task.name,
        resources: allocated.resources,
        info: info.to_vec().into(),
        executor: task.executor.as_ref().and_then(super::executor::spec),
    };
    Some(TaskLaunch {
        spec: Some(spec),
        role: allocated.role,
    })
}
