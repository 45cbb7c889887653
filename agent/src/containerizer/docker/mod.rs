//! The Docker containerizer: pulls images, creates containers, resizes them and removes orphans.
//!
//! It uses Docker's command-line client, because a task's `parameters` are options of that client and no other
//! interface takes them. A container is created first, its id is written to disk, and only then may a shim start it. So
//! a container that was removed by its id can never start late.
//!
//! The client, and the code that follows a running container, are in [`crate::shim::docker`], since shims use them too.
//!
//! * [`arguments`]: the options of `docker create`. [`labels`]: the labels that mark this agent's containers.
//! * [`policy`]: the operator's restrictions on tasks.
//! * [`create`]: `docker create`, with the [`image`], the [`config`] for its pull, the [`driver_volumes`] and the [`log_limit`].
//! * [`describe`]: the container's details in status updates. [`gateway`]: its way to stable ports and VIPs.
//! * [`checks`]: check commands in it. [`shares`]: its CPU and memory. [`grace`]: its default kill grace period.
//! * [`daemon`]: polling of the daemon. [`orphans`]: removal of leftover containers.
//!
//! A *shim* is the process that supervises one container and outlives the agent; its `folder` holds its files.

pub(crate) mod arguments;
pub(crate) mod checks;
mod config;
mod create;
pub(crate) mod daemon;
mod describe;
mod driver_volumes;
pub(crate) mod gateway;
mod grace;
mod image;
mod labels;
mod log_limit;
mod orphans;
mod policy;
pub(crate) mod shares;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use anyhow::Context;
use regency_agent_core::ContainerId;
use regency_wire::v1::ResourceStatistics;
use tokio::sync::{SetOnce, watch};

use create::read_spec_in;
pub(crate) use create::{DockerLaunch, create, read_inspect_output, read_spec, write_spec};
pub(crate) use describe::describe;
pub(crate) use grace::set_default_grace;
pub(crate) use image::PullPolicy;
pub(crate) use labels::labels;
pub(crate) use policy::DockerPolicy;

use self::arguments::limits::LimitRules;
use crate::containerizer::isolation::{self, Isolator};
use crate::containerizer::launcher::LaunchContext;
use crate::containerizer::volumes::Volume;
use crate::flags::{AgentFlags, ContainerDns, DockerFlags};
use crate::shim::docker::client;
use crate::shim::docker::inspect::InspectedContainer;
use crate::shim::docker::spec::DockerClient;
use crate::shim::protocol::constants::INSPECTED_FILE;
use crate::store::work_dir::container_name;

/// The Docker client, settings and daemon status of this agent.
#[derive(Debug)]
pub(crate) struct Docker {
    pub(crate) client: DockerClient,
    /// The client's config.json for pulls, unless a task brings credentials.
    config: Option<serde_json::Value>,
    /// How long a launch may wait for its image, and for the daemon.
    pull_timeout: Duration,
    removes_orphans: bool,
    /// How long containers are kept after their end.
    remove_delay: Duration,
    pub(crate) limits: LimitRules,
    /// The top-level control group of its containers; empty for that of the daemon.
    cgroup_parent: String,
    /// Whether the agent takes no tasks without the daemon.
    is_required: bool,
    /// Set once no container of an earlier agent with the same address or work directory runs.
    pub(crate) predecessors_removed: SetOnce<()>,
    /// The names of the daemon's networks; empty while they are unknown.
    pub(crate) networks: watch::Sender<Vec<String>>,
    /// The mount point of the cgroup file systems.
    cgroups: PathBuf,
    /// Name servers of containers that bring none.
    pub(crate) dns: Option<ContainerDns>,
    pub(crate) policy: DockerPolicy,
    /// Whether the last probe of the daemon failed.
    pub(crate) is_unreachable: AtomicBool,
}

impl Docker {
    /// Sets up Docker from the flags; `None` when Docker is disabled.
    ///
    /// # Errors
    /// When the client is not found. The daemon may start later.
    pub(crate) fn new(flags: &AgentFlags, memory_bytes: u64) -> anyhow::Result<Option<Arc<Self>>> {
        let docker_flags = &flags.docker;
        if !docker_flags.is_on() {
            return Ok(None);
        }
        let client = client_from_flags(flags)?;
        let limits_host_paths = flags.volumes.allowed_host_paths.is_some();
        warn_if_unrestricted(docker_flags, limits_host_paths);
        Ok(Some(Arc::new(Self {
            client,
            policy: DockerPolicy {
                refuses_privileged: docker_flags.docker_allow_privileged == Some(false),
                limits_host_paths,
                parameters: docker_flags.docker_allowed_parameters.clone(),
            },
            config: docker_flags.docker_config.clone().map(|config| config.0),
            pull_timeout: docker_flags.docker_pull_timeout,
            removes_orphans: docker_flags.docker_kill_orphans,
            remove_delay: docker_flags.docker_remove_delay,
            limits: LimitRules {
                memory_bytes,
                is_cpu_limited: flags.isolation.cgroups_enable_cfs,
                is_swap_limited: flags.isolation.cgroups_limit_swap,
            },
            cgroup_parent: docker_flags
                .docker_cgroup_parent
                .clone()
                .unwrap_or_else(|| default_cgroup_parent(&flags.isolation.cgroups_root)),
            is_required: docker_flags.docker_required,
            predecessors_removed: SetOnce::new(),
            networks: watch::Sender::default(),
            cgroups: flags.isolation.cgroups_hierarchy.clone(),
            dns: docker_flags.default_container_dns.clone(),
            is_unreachable: AtomicBool::new(false),
        })))
    }

    /// Returns the resource usage of the container of the shim in `folder`, while it runs. Blocks.
    pub(crate) fn usage(&self, folder: &Path) -> Option<ResourceStatistics> {
        let mount_point = &self.cgroups;
        let container_cgroups = recorded_inspection(folder)?.cgroups()?;
        Some(isolation::cgroup_usage(mount_point, &container_cgroups))
    }

    /// The configured `cgroup_parent`, if it applies to new containers: it is not empty, and the `cgroups/cpu` isolator
    /// is in force, so that they share CPU with the other tasks of this agent.
    fn cgroup_parent(&self, context: &LaunchContext) -> Option<&str> {
        let shares_cpu =
            context.isolation.has(Isolator::CgroupsCpu) && !self.cgroup_parent.is_empty();
        shares_cpu.then_some(&self.cgroup_parent)
    }
}

/// Removes the containers of the work directory that `work_dir_id` identifies, running or not.
///
/// # Errors
/// If one may be left.
pub(crate) async fn remove_containers(flags: &AgentFlags, work_dir_id: &str) -> anyhow::Result<()> {
    Ok(orphans::remove_all(&client_from_flags(flags)?, work_dir_id).await?)
}

fn client_from_flags(flags: &AgentFlags) -> anyhow::Result<DockerClient> {
    let agent_variables = std::env::vars_os()
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let executor_variables = flags.executor_environment_variables.list();
    Ok(DockerClient {
        program: find_client_program(&flags.docker.docker)?,
        socket: flags.docker.docker_socket.clone(),
        environment: client::environment(agent_variables, executor_variables),
    })
}

/// For the root `my-tasks`, this is `my_tasks_docker`.
fn default_cgroup_parent(cgroups_root: &str) -> String {
    cgroups_root.replace(|it: char| !it.is_ascii_alphanumeric(), "_") + "_docker"
}

/// Warns of each missing flag that limits how a Docker task can become root on this machine.
fn warn_if_unrestricted(flags: &DockerFlags, limits_host_paths: bool) {
    let limits = [
        ("--allowed-host-paths", limits_host_paths),
        (
            "--docker-allow-privileged",
            flags.docker_allow_privileged.is_some(),
        ),
        (
            "--docker-allowed-parameters",
            flags.docker_allowed_parameters.is_some(),
        ),
    ];
    let missing: Vec<_> = limits
        .iter()
        .filter(|(_, is_given)| !is_given)
        .map(|(flag, _)| *flag)
        .collect();
    if !missing.is_empty() {
        tracing::warn!(
            "whoever may launch a Docker task can be root on this machine; limit that with {} (docs/security/agent-security.md)",
            missing.join(", ")
        );
    }
}

/// Returns the Docker name of a container, with the same prefix as in Mesos.
pub(crate) fn docker_name(container: ContainerId) -> String {
    format!("mesos-{}", container_name(container))
}

/// Whether the running container of the shim in `folder` has these volumes. Blocks.
pub(crate) fn has_mounted(folder: &Path, volumes: &[Volume]) -> bool {
    let mounts = recorded_inspection(folder)
        .map(|it| it.mounts)
        .unwrap_or_default();
    volumes.iter().all(|volume| {
        let target = Path::new(arguments::SANDBOX).join(&volume.container_path);
        volume
            .source
            .path(folder)
            .is_some_and(|source| mounts.contains(&(source, target)))
    })
}

/// The `docker inspect` output that the shim in `folder` recorded at the container's start. Blocks.
fn recorded_inspection(folder: &Path) -> Option<InspectedContainer> {
    InspectedContainer::read(std::fs::read(folder.join(INSPECTED_FILE)).ok()?).ok()
}

/// The absolute path of the client: shims have another PATH and directory.
fn find_client_program(program: &Path) -> anyhow::Result<PathBuf> {
    let missing = || {
        format!(
            "cannot find the Docker client '{}' (--docker)",
            program.display()
        )
    };
    if program.components().count() > 1 {
        // Symlinks are not resolved: a snap is a symlink to a program that checks its own name.
        program.metadata().with_context(missing)?;
        return std::path::absolute(program).with_context(missing);
    }
    let path = std::env::var_os("PATH").unwrap_or_default();
    let mut candidates = std::env::split_paths(&path).map(|candidate| candidate.join(program));
    candidates
        .find(|candidate| candidate.is_absolute() && candidate.is_file())
        .with_context(missing)
}
