//! The spec of a shim that starts a Docker container. It is part of the [`protocol`](crate::shim::protocol), and
//! follows its rules of compatibility.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::shim::protocol::constants::DOCKER_FLAG;
use crate::shim::protocol::spec::{OutputLimits, ShimSpec};
use crate::store::format_version::Version;

/// The executable, socket and environment for calls of Docker.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DockerClient {
    /// The command-line client.
    pub(crate) program: PathBuf,
    /// The daemon's socket.
    pub(crate) socket: PathBuf,
    /// Variables of the client.
    #[serde(default)]
    pub(crate) environment: Vec<(String, String)>,
}

/// A container that was created and not started yet. The spec is also written into the shim's folder before the
/// start, so that the agent finds the container if the shim is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DockerSpec {
    #[serde(default)]
    pub(crate) version: Version,
    pub(crate) client: DockerClient,
    /// Docker's id of the container.
    pub(crate) container: String,
    /// The directory of the container's `stdout` and `stderr`.
    pub(crate) sandbox: PathBuf,
    /// For an init step or a sidecar: the directory of `stdout` and `stderr`, relative to the sandbox.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) output_directory: Option<PathBuf>,
    /// The time from SIGTERM until the shim kills the command by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) kill_after: Option<Duration>,
    /// User and group that these files belong to; absent: those of the agent.
    pub(crate) owner: Option<(u32, u32)>,
    /// The size limits of the container's output.
    #[serde(default)]
    pub(crate) output: OutputLimits,
    /// Whether the container has a standard input, which is to be closed immediately.
    #[serde(default)]
    pub(crate) is_interactive: bool,
    /// The name of the container whose network namespace it joins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) network_owner: Option<String>,
}

impl ShimSpec for DockerSpec {
    const FLAG: Option<&'static str> = Some(DOCKER_FLAG);
}
