//! The specs that describe what a shim, the process that supervises a command, is to run. The agent sends one as the
//! first line.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::confinement::Confinement;
use super::constants::CONTAINER_FLAG;
use crate::store::format_version::Version;

/// A spec that can be sent to a shim.
pub(crate) trait ShimSpec: Serialize {
    /// The command-line flag that tells a shim to expect this kind of spec; `None` for the default kind.
    const FLAG: Option<&'static str>;

    /// Its confinement; `None` if the shim is not the one to apply it.
    fn confinement(&self) -> Option<&Confinement> {
        None
    }
}

/// A program and its arguments.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Program {
    /// The program and its arguments.
    pub(crate) argv: Vec<String>,
    /// Its `argv[0]`, if that is another name.
    #[serde(default)]
    pub(crate) arg0: Option<String>,
}

/// Limits on the output that a sandbox keeps. A full `stdout` is renamed to `stdout.1`, the previous `stdout.1` to
/// `stdout.2`, and so on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OutputLimits {
    /// Most bytes of the file `stdout`; 0 for no limit.
    pub(crate) stdout: u64,
    /// Most bytes of the file `stderr`; 0 for no limit.
    pub(crate) stderr: u64,
    /// The number of rotated files kept for each output.
    pub(crate) rotated: usize,
}

/// The command of a task, an executor or a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CommandSpec {
    #[serde(default)]
    pub(crate) version: Version,
    /// The program is searched in the PATH of `environment`.
    #[serde(flatten)]
    pub(crate) program: Program,
    /// All of the command's environment.
    pub(crate) environment: Vec<(String, String)>,
    /// Its working directory, where its `stdout` and `stderr` go.
    pub(crate) sandbox: PathBuf,
    /// For an init step or a sidecar: the directory of `stdout` and `stderr`, relative to the sandbox.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) output_directory: Option<PathBuf>,
    /// The time from SIGTERM until the shim kills the command by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kill_after: Option<Duration>,
    /// User and group to run it as; absent: those of the agent.
    pub(crate) owner: Option<(u32, u32)>,
    #[serde(default)]
    pub(crate) confinement: Confinement,
    #[serde(default)]
    pub(crate) output: OutputLimits,
}

impl ShimSpec for CommandSpec {
    const FLAG: Option<&'static str> = None;

    fn confinement(&self) -> Option<&Confinement> {
        Some(&self.confinement)
    }
}

/// The command of a container that an operator or an executor launched.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ContainerSpec {
    #[serde(default)]
    pub(crate) version: Version,
    /// The program is searched in the PATH of `environment`.
    #[serde(flatten)]
    pub(crate) program: Program,
    /// All of the command's environment.
    pub(crate) environment: Vec<(String, String)>,
    /// User and group to run it as; absent: those of the agent.
    pub(crate) owner: Option<(u32, u32)>,
    /// A trusted directory, which no task can have replaced.
    pub(crate) base: PathBuf,
    /// The working directory relative to `base`; "." for `base` itself.
    pub(crate) within: PathBuf,
    /// The pid and start time of the parent container's shim. This container is killed when that exits.
    pub(crate) parent: Option<(u32, u64)>,
    /// The source of input and the destination of output.
    pub(crate) io: Io,
    #[serde(default)]
    pub(crate) confinement: Confinement,
    #[serde(default)]
    pub(crate) output: OutputLimits,
}

impl ShimSpec for ContainerSpec {
    const FLAG: Option<&'static str> = Some(CONTAINER_FLAG);

    fn confinement(&self) -> Option<&Confinement> {
        Some(&self.confinement)
    }
}

/// Input and output of a container's command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Io {
    /// No input, output to the files `stdout` and `stderr`.
    Files,
    /// Pipes, which the agent relays.
    Pipes,
    /// A terminal, through the agent; `log` also writes what it shows to the file `stdout`.
    Terminal { rows: u16, columns: u16, log: bool },
}
