//! The reasons why a task or executor of an ACCEPT is invalid. The text becomes the message of a TASK_ERROR.

use regency_types::{FrameworkId, IdError};
use regency_wire::resources::InvalidValue;
use regency_wire::validate::InvalidTask;

/// A defect in a `TaskInfo`, an `ExecutorInfo` or a task group.
#[derive(Debug, thiserror::Error)]
pub(super) enum LaunchError {
    #[error("'{field}' is invalid: {error}")]
    Id { field: &'static str, error: IdError },
    /// A failed check of `regency_wire`, which agents share.
    #[error(transparent)]
    Validation(InvalidTask),
    #[error("{missing}")]
    MissingAbility { missing: String },

    #[error("{subject} uses invalid resources: {error}")]
    Resources {
        subject: &'static str,
        error: Box<InvalidValue>,
    },
    #[error("{subject} uses resources allocated to role '{role}', its offer is for '{offer_role}'")]
    OtherRole {
        subject: &'static str,
        role: String,
        offer_role: String,
    },
    #[error("The 'gpus' resource must be an unsigned integer")]
    FractionalGpus,
    #[error("Task (and its executor) mixes revocable and non-revocable '{0}'")]
    MixedRevocable(String),

    #[error("Task should have at least one (but not both) of CommandInfo or ExecutorInfo present")]
    CommandOrExecutor,
    #[error("Task's '{0}' must be non-negative")]
    NegativeDuration(&'static str),

    #[error("ExecutorInfo has an invalid FrameworkID (Actual: {actual} vs Expected: {expected})")]
    OtherFramework {
        actual: String,
        expected: FrameworkId,
    },
    #[error("ExecutorInfo's 'shutdown_grace_period' must be non-negative")]
    NegativeGracePeriod,
    #[error("'ExecutorInfo.command' must be set for 'CUSTOM' executor")]
    CustomExecutorWithoutCommand,
    #[error("The 'DEFAULT' executor runs task groups only; launch the task with LAUNCH_GROUP")]
    DefaultExecutorWithoutGroup,
    #[error("'ExecutorInfo.command' must not be set for 'DEFAULT' executor")]
    DefaultExecutorCommand,
    #[error("'ExecutorInfo.container.type' must be 'MESOS' for 'DEFAULT' executor")]
    DefaultExecutorContainerType,
    #[error("'ExecutorInfo.container.mesos.image' must not be set for 'DEFAULT' executor")]
    DefaultExecutorImage,

    #[error("The 'id' field cannot be set for LAUNCH_GROUP operations")]
    GroupOperationId,
    #[error("'ExecutorInfo.type' of executor '{0}' must be set to launch a task group")]
    GroupExecutorWithoutType(String),
    #[error("Executor '{id}' uses {amount} {name}, less than a task group needs")]
    GroupExecutorTooSmall {
        id: String,
        name: &'static str,
        amount: f64,
    },
    #[error("Task '{id}' of the group is invalid: {reason}")]
    GroupTask { id: String, reason: Box<Self> },
    #[error("it has another executor than its group")]
    GroupTaskExecutor,
    #[error("'TaskInfo.command' must be set for 'DEFAULT' executor")]
    GroupTaskWithoutCommand,
    #[error("a task of a group cannot run in a Docker container")]
    GroupTaskInDocker,
    #[error("a task with a network of its own cannot have a health check over HTTP or TCP")]
    GroupTaskNetworkCheck,
    #[error("'limits' of a task in a group need 'linux_info.share_cgroups' false")]
    GroupTaskLimits,
}
