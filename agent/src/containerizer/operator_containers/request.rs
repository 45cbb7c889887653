//! The request to launch a nested or standalone container, its outcome and its errors.

use regency_agent_core::ProcessRef;
use regency_resources::Resources;
use regency_wire::v1;
use regency_wire::v1::agent::ProcessIo;
use tokio::sync::mpsc;

use super::name::ContainerName;
use super::record::ContainerConfig;
use crate::shim::protocol::confinement::Confinement;
use crate::shim::protocol::spec::Io;

/// A validated launch call.
#[derive(Debug)]
pub(crate) struct LaunchRequest {
    pub(crate) name: ContainerName,
    pub(crate) command: v1::CommandInfo,
    pub(crate) io: Io,
    pub(crate) placement: Placement,
    pub(crate) resources: Resources,
    /// `resources` as the call had them.
    pub(crate) resources_json: String,
    /// Gets all output of a session.
    pub(crate) output: Option<mpsc::Sender<ProcessIo>>,
}

/// The sandbox that a container runs in, relative to its parent.
#[derive(Debug)]
pub(crate) enum Placement {
    /// In a directory of its own below the agent's.
    Standalone,
    /// In a directory of its own below its parent's sandbox.
    BelowParentSandbox(ParentContainer),
    /// In its parent's sandbox, with its parent's environment: a session.
    InParentSandbox(ParentContainer),
}

/// The container that a nested one runs in.
#[derive(Debug, Clone)]
pub(crate) struct ParentContainer {
    pub(crate) config: ContainerConfig,
    pub(crate) process: ProcessRef,
    /// The confinement that all of its nested containers join.
    pub(crate) confinement: Confinement,
}

/// The outcome of a successful request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LaunchOutcome {
    Launched,
    /// An earlier request has launched it.
    AlreadyRunning,
}

/// The reason that a container was not launched.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LaunchError {
    #[error("the container {0} has ended; remove it before its id is used again")]
    Ended(String),
    #[error("there is a container {0} already")]
    Exists(String),
    #[error("as many containers as --operator-containers-max allows run already")]
    Full,
    #[error("the container could not be launched: {0:#}")]
    Failed(anyhow::Error),
}
