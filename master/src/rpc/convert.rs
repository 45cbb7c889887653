//! Validation and conversion of agents' gRPC messages to the state's types.
//!
//! An agent's *faults* keep it from getting new tasks. Its *discovery* listens on the *stable ports*, the fixed port
//! numbers at which tasks reach apps.

use prost::Message;
use regency_leader_core::session::AttachRequest;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_state::model::AgentSpec;
use regency_state::{ReportedUpdate, TaskReport};
use regency_types::digest::Digest;
use regency_types::{
    AgentEpoch, AgentId, BootId, ClusterId, FrameworkId, Generation, TaskId, TaskKey, TaskState,
    Term, UpdateUuid,
};
use regency_wire::v1;
use regency_wire::{ContentType, HasLayout, WireMessage, footprint, resources};

use crate::metrics;

/// A defect in a message from an agent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MessageError {
    /// A field is invalid.
    #[error("{field}: {reason}")]
    Field {
        /// Name of the field.
        field: &'static str,
        /// The reason why the field is invalid.
        reason: String,
    },
}

pub(super) fn invalid_field(field: &'static str, reason: impl ToString) -> MessageError {
    MessageError::Field {
        field,
        reason: reason.to_string(),
    }
}

/// Decodes a Mesos message that is embedded as bytes. The gRPC server has limited only the memory of the outer
/// message, so that of this one is checked here.
pub(super) fn decode<M: WireMessage + HasLayout>(bytes: &[u8]) -> anyhow::Result<M> {
    /// Twice what an agent takes from an executor by default.
    const FOOTPRINT_MAX: usize = 256 << 20;
    if !footprint::fits::<M>(ContentType::Protobuf, bytes, FOOTPRINT_MAX) {
        anyhow::bail!("it is malformed, or would take more than {FOOTPRINT_MAX} bytes of memory");
    }
    Ok(regency_wire::decode(ContentType::Protobuf, bytes)?)
}

/// Reads the notices of an agent. Kinds of later releases are left out, and long texts cut.
pub(super) fn notices(message: &[wire::Notice]) -> crate::leader::Notices {
    const CHARACTERS_MAX: usize = 300;
    let known_notices = message
        .iter()
        .filter(|it| crate::leader::NOTICE_KINDS.contains(&it.kind.as_str()));
    known_notices
        .map(|notice| {
            let text: String = notice.text.chars().take(CHARACTERS_MAX).collect();
            (notice.kind.clone(), text)
        })
        .collect()
}

/// Reads the names of an agent's faults, which are displayed unchanged.
///
/// # Errors
/// If there are too many, or one is not a short lower-case word.
pub(super) fn faults(message: &wire::Faults) -> Result<&[String], MessageError> {
    const FAULTS_MAX: usize = 16;
    const NAME_BYTES_MAX: usize = 64;
    let is_name = |name: &String| {
        let mut bytes = name.bytes();
        name.len() <= NAME_BYTES_MAX && bytes.all(|it| it.is_ascii_lowercase() || it == b'-')
    };
    if message.names.len() <= FAULTS_MAX && message.names.iter().all(is_name) {
        Ok(&message.names)
    } else {
        Err(invalid_field(
            "faults",
            format!("not at most {FAULTS_MAX} short lower-case words"),
        ))
    }
}

/// Reads the stable ports that an agent's discovery cannot bind; `None` if it has no discovery.
///
/// # Errors
/// If there are too many, or one is out of range.
pub(super) fn unbound_ports(message: &wire::Faults) -> Result<Option<Vec<u16>>, MessageError> {
    const FIELD: &str = "faults.discovery.unbound_ports";
    /// An agent with more unbound ports than this reports that it has no discovery.
    const PORTS_MAX: usize = 256;
    let Some(discovery) = &message.discovery else {
        return Ok(None);
    };
    let count = discovery.unbound_ports.len();
    if count > PORTS_MAX {
        return Err(invalid_field(
            FIELD,
            format!("{count} are more than {PORTS_MAX}"),
        ));
    }
    let ports = discovery.unbound_ports.iter().map(|&port| {
        u16::try_from(port).map_err(|_| invalid_field(FIELD, format!("{port} is not a port")))
    });
    ports.collect::<Result<Vec<_>, _>>().map(Some)
}

/// The Docker networks of an agent; none if they would bloat its record.
pub(super) fn docker_networks(message: &wire::Faults) -> &[String] {
    const BYTES_MAX: usize = 1024;
    let names = &message.docker_networks;
    let bytes: usize = names.iter().map(|name| name.len() + 1).sum();
    if bytes <= BYTES_MAX { names } else { &[] }
}

/// Reads an Attach.
///
/// # Errors
/// If a field is invalid.
pub(crate) fn attach(message: wire::Attach) -> Result<AttachRequest, MessageError> {
    let info: v1::AgentInfo =
        decode(&message.agent_info).map_err(|error| invalid_field("agent_info", error))?;
    let total = resources::from_wire(&info.resources)
        .map_err(|error| invalid_field("agent_info.resources", error))?
        .resources;
    if !total.checkpointed().is_empty() {
        return Err(invalid_field(
            "agent_info.resources",
            "dynamic reservations and persistent volumes are made by operations, not by --resources",
        ));
    }
    if message.address.parse::<std::net::SocketAddr>().is_err() {
        return Err(invalid_field(
            "address",
            format!("'{}' is not of the form ip:port", message.address),
        ));
    }
    let mut spec = AgentSpec {
        hostname: info.hostname.clone(),
        address: message.address,
        total,
        version: message.version,
        abilities: message.abilities,
        info: message.agent_info,
    };
    let fault_report = message.faults.unwrap_or_default();
    spec.set_faults(faults(&fault_report)?);
    spec.set_docker_networks(docker_networks(&fault_report));
    spec.set_discovery(unbound_ports(&fault_report)?.as_deref());
    Ok(AttachRequest {
        cluster: non_empty(&message.cluster_id)
            .map(|bytes| {
                ClusterId::from_bytes(bytes)
                    .ok_or_else(|| invalid_field("cluster_id", "not 16 bytes"))
            })
            .transpose()?,
        agent: non_empty(&message.agent_id)
            .map(|id| AgentId::new(id).map_err(|error| invalid_field("agent_id", error)))
            .transpose()?,
        epoch: AgentEpoch::from_bytes(&message.epoch)
            .ok_or_else(|| invalid_field("epoch", "not 16 bytes"))?,
        boot: BootId::from_bytes(&message.boot_id)
            .ok_or_else(|| invalid_field("boot_id", "not 16 bytes"))?,
        highest_term: Term(message.highest_term),
        spec,
        has_domain: info.domain.is_some(),
        report_seq: message.report_seq,
        command_seq: message.command_seq,
        digest: <[u8; 16]>::try_from(message.digest.as_ref())
            .ok()
            .map(|bytes| Digest(u128::from_be_bytes(bytes))),
    })
}

/// `None` for an empty field, which is how protobuf represents an absent string or byte array.
fn non_empty<T: AsRef<[u8]> + ?Sized>(value: &T) -> Option<&T> {
    (!value.as_ref().is_empty()).then_some(value)
}

/// Reads a task report. A status above `status_bytes_max` is truncated rather than refused, because the agent would
/// resend it forever.
///
/// # Errors
/// If a field is invalid.
pub(crate) fn report(
    message: wire::Report,
    status_bytes_max: usize,
) -> Result<TaskReport, MessageError> {
    let framework = FrameworkId::new(&message.framework_id)
        .map_err(|error| invalid_field("framework_id", error))?;
    let task = TaskId::new(&message.task_id).map_err(|error| invalid_field("task_id", error))?;
    let latest_state = task_state("latest_state", message.latest_state)?;
    // The head is the task's oldest unacknowledged status update, if the report carries one.
    let head = if message.status.is_empty() {
        None
    } else {
        Some(reported_update(message.status, status_bytes_max)?)
    };
    Ok(TaskReport {
        report_seq: message.report_seq,
        task: TaskKey { framework, task },
        generation: Generation(message.generation),
        task_seq: message.task_seq,
        head,
        latest_state,
    })
}

fn reported_update(
    encoded: bytes::Bytes,
    bytes_max: usize,
) -> Result<ReportedUpdate, MessageError> {
    let status: v1::TaskStatus =
        decode(&encoded).map_err(|error| invalid_field("status", error))?;
    let uuid = status.uuid.as_deref().and_then(UpdateUuid::from_bytes);
    Ok(ReportedUpdate {
        uuid: uuid.ok_or_else(|| invalid_field("status.uuid", "not 16 bytes"))?,
        state: task_state("status.state", status.state)?,
        status: if encoded.len() > bytes_max {
            without_data(status, encoded.len(), bytes_max)
        } else {
            encoded
        },
    })
}

fn task_state(field: &'static str, number: i32) -> Result<TaskState, MessageError> {
    TaskState::from_number(number)
        .ok_or_else(|| invalid_field(field, format!("no state has number {number}")))
}

/// Encodes a status without its fields of unbounded size, such as data and labels.
pub(super) fn without_data(status: v1::TaskStatus, bytes: usize, bytes_max: usize) -> bytes::Bytes {
    ::metrics::counter!(metrics::UPDATES_CUT).increment(1);
    tracing::warn!(
        task_id = status.task_id.value,
        bytes,
        bytes_max,
        "status update is larger than --max-proposal-bytes allows; dropping its data"
    );
    let truncated_status = v1::TaskStatus {
        message: Some(format!(
            "The data of this update was dropped: it has {bytes} bytes, the masters take {bytes_max}"
        )),
        task_id: status.task_id,
        state: status.state,
        source: status.source,
        reason: status.reason,
        agent_id: status.agent_id,
        executor_id: status.executor_id,
        timestamp: status.timestamp,
        uuid: status.uuid,
        healthy: status.healthy,
        ..v1::TaskStatus::default()
    };
    truncated_status.encode_to_vec().into()
}
