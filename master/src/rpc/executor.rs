//! Conversion of agents' gRPC messages about executors to the state's types.
//!
//! A *Resync* lists all tasks and executors of an agent. An *inventory* is a Resync that also describes how they were
//! launched, so that masters that do not know them can adopt them.

use prost::Message;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_state::model::ExecutorKey;
use regency_state::{ExecutorExit, ExecutorSpec, ReportedExecutor};
use regency_types::{ExecutorId, FrameworkId, Generation};
use regency_wire::{resources, v1};

use super::convert::{MessageError, invalid_field};

fn key(framework: &str, executor: &str) -> Result<ExecutorKey, MessageError> {
    Ok(ExecutorKey {
        framework: FrameworkId::new(framework)
            .map_err(|error| invalid_field("framework_id", error))?,
        executor: ExecutorId::new(executor).map_err(|error| invalid_field("executor_id", error))?,
    })
}

fn key_and_generation(
    name: Option<wire::ExecutorInstance>,
) -> Result<(ExecutorKey, Generation), MessageError> {
    let name = name.ok_or_else(|| invalid_field("executor", "it is missing"))?;
    let key = key(&name.framework_id, &name.executor_id)?;
    Ok((key, Generation(name.instance)))
}

/// Reads the end of an executor.
///
/// # Errors
/// If a field is invalid.
pub(super) fn read_exit(message: wire::executor_exits::Exit) -> Result<ExecutorExit, MessageError> {
    let (executor, instance) = key_and_generation(message.executor)?;
    Ok(ExecutorExit {
        report_seq: message.report_seq,
        executor,
        instance,
        status: message.status,
    })
}

/// Reads an executor of a Resync. Its description is read only for an inventory, to adopt it.
///
/// # Errors
/// If a field is invalid.
pub(super) fn read_reported(
    message: wire::ReportedExecutor,
    inventory: bool,
) -> Result<ReportedExecutor, MessageError> {
    let (key, instance) = key_and_generation(message.executor)?;
    let info = super::convert::decode::<v1::ExecutorInfo>(&message.executor_info).ok();
    let info = info.filter(|_| inventory);
    let role = info.as_ref().and_then(|info| {
        let allocated = resources::from_wire(&info.resources).ok()?;
        allocated.role
    });
    Ok(ReportedExecutor {
        key,
        instance,
        spec: info.as_ref().and_then(spec),
        role,
    })
}

/// Converts an `ExecutorInfo` to the state's spec; `None` if it is invalid.
pub(super) fn spec(info: &v1::ExecutorInfo) -> Option<ExecutorSpec> {
    Some(ExecutorSpec {
        executor: ExecutorId::new(&info.executor_id.value).ok()?,
        resources: resources::from_wire(&info.resources).ok()?.resources,
        info: info.encode_to_vec().into(),
    })
}

/// Reads which executor sent a message.
///
/// # Errors
/// If a field is invalid.
pub(super) fn read_sender(message: &wire::ExecutorMessage) -> Result<ExecutorKey, MessageError> {
    key(&message.framework_id, &message.executor_id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_inventory_carries_the_executor_description() {
        let info = v1::ExecutorInfo {
            executor_id: v1::ExecutorId { value: "e".into() },
            ..v1::ExecutorInfo::default()
        };
        let message = |bytes: Vec<u8>| wire::ReportedExecutor {
            executor: Some(wire::ExecutorInstance {
                framework_id: "f".into(),
                executor_id: "e".into(),
                instance: 3,
            }),
            executor_info: bytes.into(),
        };
        let whole = message(info.encode_to_vec());
        let read = |message, inventory| read_reported(message, inventory).expect("it can be read");
        assert_eq!(read(whole.clone(), false).spec, None);
        assert_eq!(read(whole, true).spec, spec(&info));
        assert_eq!(read(message(vec![1, 2, 3]), true).spec, None);
        let nameless = wire::ReportedExecutor::default();
        assert!(read_reported(nameless, true).is_err());
    }
}
