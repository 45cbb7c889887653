//! Stateless validation of Mesos API calls.
//!
//! Mesos answers an invalid call with a 400 and one fixed sentence, which users know and search for; the texts are
//! therefore Mesos' own. Whether a framework, an agent or an offer exists is not checked here.

pub mod agent;
pub mod container;
pub mod executor;
pub mod extension;
pub mod operator;
pub mod scheduler;
pub mod task;

/// Length in bytes of a uuid on the wire.
const UUID_BYTES: usize = 16;

/// A call that fails stateless validation; the text is suitable for a 400 response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Failed to validate {api}::Call: {reason}")]
pub struct InvalidCall {
    /// The API the call belongs to, such as `scheduler`.
    pub api: &'static str,
    /// The reason why the call is invalid.
    pub reason: CallDefect,
}

/// The defect of an invalid call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CallDefect {
    /// A part that calls of this type have is not there. A `type` that is not known here counts
    /// as none.
    #[error("Expecting '{0}' to be present")]
    Missing(&'static str),
    /// The framework id of the call and that of the framework info in it are not the same.
    #[error("'framework_id' differs from '{0}'")]
    FrameworkIdDiffers(&'static str),
    /// A uuid is not 16 bytes long.
    #[error("Not a valid UUID")]
    BadUuid,
    /// The principal in the framework info is not the one that was authenticated.
    #[error(
        "Authenticated principal '{authenticated}' does not match principal '{declared}' set in \
         `FrameworkInfo`"
    )]
    PrincipalDiffers {
        /// The authenticated principal of the caller.
        authenticated: String,
        /// The principal in the `FrameworkInfo`.
        declared: String,
    },
    /// A field has a value that it must not have.
    #[error("Not expecting '{field}' to be {value}")]
    BadValue {
        /// The field.
        field: &'static str,
        /// Its value.
        value: String,
    },
}

/// A defect in the command, container, limits or checks of a task or executor. Callers treat all defects alike: the
/// text becomes the message of a TASK_ERROR or of a refused request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidTask(String);

/// Requires an optional part of a call.
fn require_field<T>(part: Option<&T>, name: &'static str) -> Result<(), CallDefect> {
    part.map(|_| ()).ok_or(CallDefect::Missing(name))
}

/// Requires a uuid of the right length.
fn check_uuid_length(bytes: &[u8]) -> Result<(), CallDefect> {
    if bytes.len() == UUID_BYTES {
        Ok(())
    } else {
        Err(CallDefect::BadUuid)
    }
}
