//! Conversion of the state machine's updates into Mesos' `TaskStatus`, including the container status.
//!
//! A status is built from two inputs. The `Update` is one change of a task's state. The `Report` is the message that
//! carries it to the master, and has what all updates of the task share, such as its ids and its container.
//!
//! Despite its name, the report's `description` is not text. It is an encoded `TaskStatus` in which the agent stores
//! further fields. Its `data` has one of two meanings, which its `state` distinguishes:
//!
//! - While a Docker task runs, `data` is the output of `docker inspect`. The description also has the container's
//!   network addresses. Both are meant for updates with TASK_RUNNING.
//! - When a task finishes with an output file, `with_output` stores the file's content as `data`, and sets `state` to
//!   TASK_FINISHED. This data is meant for the update with TASK_FINISHED.

use bytes::Bytes;
use prost::Message;
use regency_agent_core::message::Report;
use regency_agent_core::{CheckStatus, DurableState, Exit, Reason, Source, Task, Update};
use regency_types::{AgentId, TaskState};
use regency_wire::v1;

use super::constants::AgentConstants;
use crate::store::work_dir::container_name;

/// The exit as a status of `wait(2)`; `None` if it was not observed.
pub(crate) fn wait_status(exit: Exit) -> Option<i32> {
    match exit {
        Exit::Exited(status) | Exit::Container(status) => Some((status & 0xff) << 8),
        Exit::Signaled(signal) => Some(signal & 0x7f),
        Exit::NotStarted | Exit::Lost => None,
    }
}

/// The encoded status of an update that is reported.
pub(crate) fn encode_for_master(
    update: &Update,
    report: &Report,
    constants: &AgentConstants,
    agent_id: Option<&AgentId>,
) -> Bytes {
    if is_from_custom_executor(update) {
        return executor_status(update);
    }
    build_status(update, report, constants, agent_id)
        .encode_to_vec()
        .into()
}

/// Only the update of a custom executor comes with an encoded status. The agent builds the status of all others.
fn is_from_custom_executor(update: &Update) -> bool {
    !update.status.is_empty()
}

/// The status that an executor sent. If the agent has a reason of its own, its state and reason replace the executor's.
fn executor_status(update: &Update) -> Bytes {
    let Some(reason) = update.reason else {
        return update.status.clone();
    };
    match v1::TaskStatus::decode(update.status.clone()) {
        Ok(status) => v1::TaskStatus {
            state: update.state.number(),
            reason: Some(reason_to_wire(reason) as i32),
            ..status
        }
        .encode_to_vec()
        .into(),
        // Cannot happen: the status was decoded when the executor sent it.
        Err(_) => update.status.clone(),
    }
}

/// An update as frameworks see it; which fields are set follows what a command task of Mesos
/// sends.
fn build_status(
    update: &Update,
    report: &Report,
    constants: &AgentConstants,
    agent_id: Option<&AgentId>,
) -> v1::TaskStatus {
    use v1::task_status::Source as WireSource;
    let is_from_executor = update.source == Source::Executor;
    let source = match update.source {
        Source::Agent => WireSource::Agent,
        Source::Executor => WireSource::Executor,
    };
    let is_running = update.state == TaskState::Running;
    let is_finished = update.state == TaskState::Finished;
    let description = if (is_running || is_finished) && !report.description.is_empty() {
        // This agent encoded the description, so it decodes.
        v1::TaskStatus::decode(report.description.clone()).ok()
    } else {
        None
    };
    // The container's own network addresses are reported only while the task runs.
    let description_if_running = description.as_ref().filter(|_| is_running);
    let task_id = report.id.key.task.to_string();
    let executor_id = match &report.executor {
        // Executors use the same id type as tasks, with the executor id in the field `task`.
        Some(executor) => Some(executor.key.task.to_string()),
        // A command task is its own executor.
        None => is_from_executor.then(|| task_id.clone()),
    };
    v1::TaskStatus {
        task_id: v1::TaskId { value: task_id },
        state: update.state.number(),
        message: update.message.clone(),
        source: Some(source as i32),
        reason: update.reason.map(|reason| reason_to_wire(reason) as i32),
        agent_id: agent_id.map(|id| v1::AgentId {
            value: id.to_string(),
        }),
        executor_id: executor_id.map(|value| v1::ExecutorId { value }),
        timestamp: Some(update.timestamp.as_secs_f64()),
        uuid: Some(Bytes::copy_from_slice(&update.uuid.to_bytes())),
        container_status: is_from_executor
            .then(|| container_status(report, constants, description_if_running)),
        data: description.and_then(|description| status_data(update, description)),
        healthy: update.healthy,
        check_status: update.check_status.map(check_status),
        limitation: decode_limitation(&update.limitation),
        ..v1::TaskStatus::default()
    }
}

/// The `data` of a status. The output of `docker inspect` comes only with the first TASK_RUNNING, as in Mesos
/// (docker/executor.cpp); a later one has a reason, such as a new result of a health check. The output file comes only
/// with TASK_FINISHED.
fn status_data(update: &Update, description: v1::TaskStatus) -> Option<Bytes> {
    // `with_output` sets this state when it stores the file.
    let holds_output_file = description.state == TaskState::Finished.number();
    let is_finished = update.state == TaskState::Finished;
    // A TASK_RUNNING update may be sent after the output file was stored, and a task may finish without an output
    // file. In both cases the description holds the data for the other state, which must be left out.
    let is_data_for_this_state = is_finished == holds_output_file;
    if update.reason.is_none() && is_data_for_this_state {
        description.data
    } else {
        None
    }
}

/// A task's description with the content of its output file as `data`. The state marks that as the data of TASK_FINISHED;
/// it replaces the output of `docker inspect`, whose container has ended.
pub(crate) fn with_output(description: &Bytes, output: Bytes) -> Bytes {
    let status = v1::TaskStatus {
        state: TaskState::Finished.number(),
        data: Some(output),
        // This agent encoded the description, so it decodes.
        ..v1::TaskStatus::decode(description.clone()).unwrap_or_default()
    };
    // The marker lets the state machine see that there is output without decoding. It is the encoded `state` once more:
    // protobuf allows a field twice, and in any order.
    [&Task::OUTPUT_MARKER[..], &status.encode_to_vec()]
        .concat()
        .into()
}

/// The resources that were exceeded, when there are any.
pub(crate) fn decode_limitation(encoded: &Bytes) -> Option<v1::TaskResourceLimitation> {
    if encoded.is_empty() {
        return None;
    }
    // This agent encoded the limitation, so it decodes.
    v1::TaskResourceLimitation::decode(encoded.clone()).ok()
}

fn check_status(status: CheckStatus) -> v1::CheckStatusInfo {
    use v1::check_info::Type;
    use v1::check_status_info::{Command, Http, Tcp};
    let mut wire = v1::CheckStatusInfo::default();
    let kind = match status {
        CheckStatus::Command(exit_code) => {
            wire.command = Some(Command { exit_code });
            Type::Command
        }
        CheckStatus::Http(status_code) => {
            wire.http = Some(Http { status_code });
            Type::Http
        }
        CheckStatus::Tcp(succeeded) => {
            wire.tcp = Some(Tcp { succeeded });
            Type::Tcp
        }
    };
    wire.r#type = Some(kind as i32);
    wire
}

fn container_status(
    report: &Report,
    constants: &AgentConstants,
    description: Option<&v1::TaskStatus>,
) -> v1::ContainerStatus {
    let container_networks = description
        .and_then(|description| description.container_status.as_ref())
        .map(|status| status.network_infos.clone())
        .filter(|networks| !networks.is_empty());
    v1::ContainerStatus {
        container_id: Some(v1::ContainerId {
            value: container_name(report.container),
            parent: report.parent.map(|parent| {
                Box::new(v1::ContainerId {
                    value: container_name(parent),
                    parent: None,
                })
            }),
        }),
        network_infos: container_networks
            .unwrap_or_else(|| vec![network_info(constants.address.ip())]),
        cgroup_info: None,
        executor_pid: report.executor_pid,
    }
}

/// An update of a task as the operator API returns it.
pub(crate) fn for_operator(
    update: &Update,
    task: &Task,
    constants: &AgentConstants,
    agent_id: Option<&AgentId>,
) -> v1::TaskStatus {
    if is_from_custom_executor(update)
        && let Ok(status) = v1::TaskStatus::decode(&update.status[..])
    {
        return status;
    }
    // This report is never sent. It only passes the task's ids, container and description to `build_status`.
    let report = Report {
        report_seq: task.report_seq,
        id: task.launch.id.clone(),
        container: task.launch.container,
        parent: task.launch.parent,
        executor_pid: task.executor_pid,
        executor: task.launch.executor.clone(),
        description: task.description.clone(),
        oldest_unacknowledged_update: None,
        latest_state: task.latest_state,
        task_info: Bytes::new(),
    };
    let mut status = build_status(update, &report, constants, agent_id);
    // The `data` of TASK_FINISHED is the task's output file, which the right to view the task does not cover.
    if update.state == TaskState::Finished {
        status.data = None;
    }
    status
}

/// The newest status of a task whose updates are all acknowledged, rebuilt from the checkpoints.
pub(crate) fn last_acknowledged(
    task: &Task,
    durable: &DurableState,
    constants: &AgentConstants,
) -> Option<v1::TaskStatus> {
    let update = task.last_acknowledged()?;
    let mut status = for_operator(&update, task, constants, durable.agent_id.as_ref());
    // The agent keeps neither the UUID nor the time of an acknowledged update. The start of the task, if it has
    // started, is used as the time.
    status.uuid = None;
    status.timestamp = task.started.map(|started| started.as_secs_f64());
    if !task.launch.is_run_by_agent() {
        // The task runs in the container of its executor.
        let executor = durable.executors.get(task.launch.executor.as_ref()?)?;
        status.container_status.get_or_insert_default().container_id = Some(v1::ContainerId {
            value: container_name(executor.container),
            parent: None,
        });
    }
    Some(status)
}

/// The host network, with the agent's address.
pub(crate) fn network_info(ip: std::net::IpAddr) -> v1::NetworkInfo {
    use v1::network_info::{IpAddress, Protocol};
    let protocol = if ip.is_ipv4() {
        Protocol::IPv4
    } else {
        Protocol::IPv6
    };
    v1::NetworkInfo {
        ip_addresses: vec![IpAddress {
            protocol: Some(protocol as i32),
            ip_address: Some(ip.to_string()),
        }],
        ..v1::NetworkInfo::default()
    }
}

/// Converts a reason to the enum of Mesos.
pub(crate) fn reason_to_wire(reason: Reason) -> v1::task_status::Reason {
    use v1::task_status::Reason as Wire;
    match reason {
        Reason::AgentDraining => Wire::AgentDraining,
        Reason::AgentRestarted => Wire::AgentRestarted,
        Reason::ContainerLaunchFailed => Wire::ContainerLaunchFailed,
        Reason::ContainerLimitation => Wire::ContainerLimitation,
        Reason::ContainerLimitationDisk => Wire::ContainerLimitationDisk,
        Reason::ContainerLimitationMemory => Wire::ContainerLimitationMemory,
        Reason::ExecutorRegistrationTimeout => Wire::ExecutorRegistrationTimeout,
        Reason::ExecutorReregistrationTimeout => Wire::ExecutorReregistrationTimeout,
        Reason::ExecutorTerminated => Wire::ExecutorTerminated,
        Reason::Reconciliation => Wire::Reconciliation,
        Reason::TaskInvalid => Wire::TaskInvalid,
        Reason::TaskGroupInvalid => Wire::TaskGroupInvalid,
        Reason::TaskKilledDuringLaunch => Wire::TaskKilledDuringLaunch,
        Reason::TaskHealthCheckStatusUpdated => Wire::TaskHealthCheckStatusUpdated,
        Reason::TaskCheckStatusUpdated => Wire::TaskCheckStatusUpdated,
        Reason::MaxCompletionTimeReached => Wire::MaxCompletionTimeReached,
    }
}
