//! The settings and shared services that every launch needs.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use regency_agent_core::ContainerId;
use regency_types::{AgentEpoch, BootId};
use tokio::sync::Notify;

use super::fork_server::ForkServer;
use super::program::ShimProgram;
use super::unwritten_files::UnwrittenFiles;
use crate::containerizer::discovery::DiscoveryClient;
use crate::containerizer::docker::Docker;
use crate::containerizer::gpus::{GpuAllocator, VisibleGpus};
use crate::containerizer::isolation::{DiskUsages, Isolation};
use crate::containerizer::self_test::SelfTest;
use crate::containerizer::volumes::VolumeRules;
use crate::flags::AllowedCapabilities;
use crate::security::tokens::TokenKey;
use crate::shim::protocol::spec::OutputLimits;
use crate::state::faults::Faults;
use crate::state::steps::StepsInProgress;
use crate::store::work_dir::Paths;

/// Built when the agent starts, and unchanged until it ends.
#[derive(Debug)]
pub(crate) struct LaunchContext {
    pub(crate) paths: Paths,
    /// Distinguishes the work directory from those of agents that have the same path in other mount namespaces.
    pub(crate) work_dir_id: String,
    pub(crate) faults: Arc<Faults>,
    pub(crate) self_test: SelfTest,
    pub(crate) steps: Arc<StepsInProgress>,
    pub(crate) unwritten_files: Arc<UnwrittenFiles>,
    pub(crate) discovery: DiscoveryClient,
    /// The executable of shims, the processes that supervise commands.
    pub(crate) shim_program: ShimProgram,
    pub(crate) fork_server: ForkServer,
    pub(crate) epoch: AgentEpoch,
    pub(crate) boot: BootId,
    /// The advertised address of the agent's HTTP port.
    pub(crate) address: SocketAddr,
    /// Whether tasks run as the user their framework asks for.
    pub(crate) switch_user: bool,
    /// Variables of everything that the agent starts.
    pub(crate) environment: Vec<(String, String)>,
    /// The shutdown grace period of executors that do not set their own.
    pub(crate) shutdown_grace: Duration,
    /// The time that executors are configured to wait for an unreachable agent.
    pub(crate) recovery_timeout: Duration,
    /// The longest backoff between attempts to resubscribe, passed to executors.
    pub(crate) backoff_max: Duration,
    /// Signs the tokens of executors, if they get any.
    pub(crate) token_key: Option<TokenKey>,
    /// Whether executors that are started now must send their token.
    pub(crate) requires_tokens: bool,
    /// Runs Docker tasks, when this agent does (`--containerizers`).
    pub(crate) docker: Option<Arc<Docker>>,
    /// The size limits of a command's output.
    pub(crate) output_limits: OutputLimits,
    pub(crate) volume_rules: Arc<VolumeRules>,
    /// The capabilities that tasks of other users than root may have.
    pub(crate) capabilities: AllowedCapabilities,
    /// The measured disk usage of containers.
    pub(crate) disk_usages: Arc<DiskUsages>,
    /// Notified when something finds no space on the disk: old sandboxes go then.
    pub(crate) disk_full: Arc<Notify>,
    /// The isolation of containers.
    pub(crate) isolation: Arc<Isolation>,
    /// Assigns GPUs, when this agent does (`--nvidia-gpu-devices`).
    pub(crate) gpus: Option<GpuAllocator>,
}

impl LaunchContext {
    /// The GPUs of a task or an executor; `None` if this agent assigns none.
    pub(crate) fn visible_gpus(&self, container: ContainerId) -> Option<VisibleGpus> {
        Some(self.gpus.as_ref()?.visible(container))
    }
}
