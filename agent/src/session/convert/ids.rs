//! Decoding of the ids in messages from the master, and the error of an invalid message.

use regency_agent_core::{InstanceId, LaunchId};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_types::{FrameworkId, Generation, IdError, TaskId, TaskKey};

/// The reason that a message from the master is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MessageError {
    /// A field that must be there is not.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A field that should hold a 16-byte id holds something else.
    #[error("{0} is not 16 bytes long")]
    Uuid(&'static str),
    /// A field that should hold an id holds something else.
    #[error("{field} is not an id")]
    Id {
        /// The field.
        field: &'static str,
        /// The reason that the id is invalid.
        source: IdError,
    },
}

/// Adds the field's name to the error of an invalid id.
pub(super) fn with_field_name<T>(
    field: &'static str,
    result: Result<T, IdError>,
) -> Result<T, MessageError> {
    result.map_err(|source| MessageError::Id { field, source })
}

pub(super) fn launch_id(
    framework: &str,
    task: &str,
    generation: u64,
) -> Result<LaunchId, MessageError> {
    Ok(LaunchId {
        key: TaskKey {
            framework: with_field_name("framework_id", FrameworkId::new(framework))?,
            task: with_field_name("task_id", TaskId::new(task))?,
        },
        generation: Generation(generation),
    })
}

pub(super) fn decode_instance(
    executor: Option<rpc::ExecutorInstance>,
) -> Result<InstanceId, MessageError> {
    let executor = executor.ok_or(MessageError::Missing("executor"))?;
    // The executor's id takes the place of a task's; ids of both kinds follow the same rules.
    launch_id(
        &executor.framework_id,
        &executor.executor_id,
        executor.instance,
    )
}
