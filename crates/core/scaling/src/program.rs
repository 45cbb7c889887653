//! The calls and settings of the operator's machine program.
//!
//! The *machine program* is an executable that manages machines, for example in a cloud. It is called as
//! `list`, `create NAME` or `destroy NAME`.

use std::collections::BTreeMap;
use std::fmt;

use regency_types::DurationMs;

use crate::name::MachineName;

/// The arguments of a call.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Operation {
    /// Print the names of all machines.
    List,
    /// Make sure that this machine exists.
    Create(MachineName),
    /// Make sure that it does not.
    Destroy(MachineName),
}

impl Operation {
    /// The first argument.
    #[must_use]
    pub const fn verb(&self) -> &'static str {
        match self {
            Self::List => "list",
            Self::Create(_) => "create",
            Self::Destroy(_) => "destroy",
        }
    }

    /// The second argument.
    #[must_use]
    pub fn machine(&self) -> Option<&str> {
        match self {
            Self::List => None,
            Self::Create(name) | Self::Destroy(name) => Some(name.as_str()),
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.verb())?;
        self.machine().map_or(Ok(()), |name| write!(f, " {name}"))
    }
}

/// A call that is due. Its result goes to [`Scaler::record_call_result`](crate::Scaler::record_call_result).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProgramCall {
    /// Its arguments.
    pub operation: Operation,
    /// Its environment variables.
    pub environment: BTreeMap<&'static str, String>,
}

/// A failed call of the machine program. All failures are retried alike; the text is shown to operators.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ProgramError(pub String);

/// The settings of the machine program.
#[derive(Debug, Clone, Copy)]
pub struct ProgramSettings<'a> {
    /// The name of the cluster, with which those of its machines begin.
    pub cluster: &'a str,
    /// The time in which a machine must get its agent.
    pub boot_timeout: DurationMs,
    /// Most calls of `create` and `destroy` at the same time.
    pub calls_max: usize,
}
