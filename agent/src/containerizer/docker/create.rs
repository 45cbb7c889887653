//! Creation of a Docker container that a shim will start: the pull, `docker create`, and the record of its id.
//!
//! A *shim* is the process that runs and watches one container for the agent. *Upstreams* are the ports of other apps
//! that the container connects to.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context;
use regency_agent_core::LaunchId;
use regency_wire::upstreams::BoundUpstreams;

use super::Docker;
use super::arguments::{Arguments, MesosImage};
use super::image::{self, PullPolicy, pull_if_needed};
use super::{driver_volumes, gateway, log_limit};
use crate::containerizer::launcher::{LaunchContext, SetupError, ShimFolder};
use crate::containerizer::volumes::VolumePlan;
use crate::os::files;
use crate::shim::docker::info::DaemonInfo;
use crate::shim::docker::spec::{DockerClient, DockerSpec};
use crate::shim::protocol::constants::{CONTAINER_FILE, INSPECTED_FILE};
use crate::state::steps::StepKind;
use crate::store::format_version::Version;

/// In the folder of a shim: the secret variables of its container.
const SECRETS_FILE: &str = "secrets";
/// How long Docker may take to create a container.
const CREATE_TIMEOUT: Duration = Duration::from_secs(120);
/// In the error of a client that finds no daemon (observed with Docker 20.10).
const CONNECTION_FAILURE: &str = "Cannot connect to the Docker daemon";
/// Pause between probes of an unreachable daemon.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Everything needed to create the Docker container of a task or an executor.
#[derive(Debug)]
pub(crate) struct DockerLaunch {
    pub(crate) image: String,
    pub(crate) pull: PullPolicy,
    /// The image of a container of type MESOS.
    pub(crate) mesos_image: Option<MesosImage>,
    /// The container's name, which is also part of `arguments`.
    pub(crate) name: String,
    pub(crate) arguments: Arguments,
    pub(crate) sandbox: PathBuf,
    /// The directory of its stdout and stderr in the sandbox, for an init step or a sidecar.
    pub(crate) output_directory: Option<PathBuf>,
    pub(crate) kill_after: Option<Duration>,
    pub(crate) volumes: VolumePlan,
    /// The user and group ids of the sandbox's owner; `None` for the agent's user.
    pub(crate) owner: Option<(u32, u32)>,
}

/// Pulls the image if it is missing, and creates the container. Waits for an unresponsive daemon. A container whose
/// creation is cancelled is never started, and is removed later.
///
/// # Errors
/// Why no container was created, for the message of the task's terminal status.
pub(crate) async fn create(
    context: &LaunchContext,
    id: &LaunchId,
    folder: &ShimFolder,
    launch: DockerLaunch,
    upstreams: &BoundUpstreams,
) -> anyhow::Result<DockerSpec> {
    let docker = context.docker.as_deref();
    let docker = docker.context("start the agent with --containerizers=docker,mesos")?;
    let creation = create_when_reachable(context, id, docker, folder.path(), &launch, upstreams);
    let result = tokio::time::timeout(docker.pull_timeout, creation).await;
    let container = result.with_context(|| {
        let limit = humantime::format_duration(docker.pull_timeout);
        let image = &launch.image;
        format!("no container of image '{image}' within {limit} (--docker-pull-timeout)")
    })??;
    // The sources of volumes are checked as late as possible, since Docker resolves their paths when the container
    // starts. On failure the container belongs to no task, and is removed later.
    let volumes = launch.volumes;
    let sandbox = launch.sandbox.clone();
    tokio::task::spawn_blocking(move || volumes.check_sources(&sandbox)).await??;
    Ok(DockerSpec {
        version: Version::default(),
        client: docker.client.clone(),
        container,
        sandbox: launch.sandbox,
        output_directory: launch.output_directory,
        kill_after: launch.kill_after,
        owner: launch.owner,
        output: context.output_limits,
        is_interactive: launch.arguments.is_interactive,
        network_owner: launch.arguments.network_owner,
    })
}

/// Pulls the image and creates the container, and returns Docker's id of it. After a failure that an unreachable
/// daemon may have caused, waits for the daemon and tries again.
async fn create_when_reachable(
    context: &LaunchContext,
    id: &LaunchId,
    docker: &Docker,
    folder: &Path,
    launch: &DockerLaunch,
    upstreams: &BoundUpstreams,
) -> anyhow::Result<String> {
    let client = &docker.client;
    let mut is_first_attempt = true;
    loop {
        let error = match pull_and_create(context, id, docker, folder, launch, upstreams).await {
            Ok(container) => return Ok(container),
            Err(error) => error,
        };
        // A daemon that was restarting may respond again by now; then only the client's error shows that it was down.
        // That text is trusted once, so that an error that always contains it is not retried without end.
        let was_unreachable = is_first_attempt && format!("{error:#}").contains(CONNECTION_FAILURE);
        is_first_attempt = false;
        if !was_unreachable && is_daemon_reachable(client).await {
            return Err(error);
        }
        tracing::warn!(
            container = launch.name,
            error = format!("{error:#}"),
            "a launch waits for the Docker daemon"
        );
        while !is_daemon_reachable(client).await {
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
        // The container may exist despite the error, and its name would block the retry.
        let _ = client
            .call(["rm", "--force", "--volumes", &launch.name])
            .await;
    }
}

async fn pull_and_create(
    context: &LaunchContext,
    id: &LaunchId,
    docker: &Docker,
    folder: &Path,
    launch: &DockerLaunch,
    upstreams: &BoundUpstreams,
) -> anyhow::Result<String> {
    for volume in &launch.arguments.driver_volumes {
        let _step = context.steps.begin(StepKind::Prepare, id);
        driver_volumes::provide(&docker.client, volume).await?;
    }
    let pull = context.steps.begin(StepKind::Fetch, id);
    pull_if_needed(context, docker, folder, launch).await?;
    drop(pull);
    let _creation = context.steps.begin(StepKind::Prepare, id);
    let client = &docker.client;
    let arguments = &launch.arguments;
    let daemon = DaemonInfo::query(client).await?;
    let log_driver = arguments
        .log_driver
        .as_ref()
        .unwrap_or(&daemon.logging_driver);
    let cgroup_parent = docker
        .cgroup_parent(context)
        .and_then(|name| daemon.cgroup_parent(name));
    let image_options = match &launch.mesos_image {
        Some(mesos_image) => mesos_image.options(&image::config(client, &launch.image).await?),
        None => Vec::new(),
    };
    let (arguments_with_upstreams, secrets) =
        gateway::connect_upstreams(&context.discovery, client, arguments, upstreams).await?;
    let client_variables = secrets.environment.clone();
    let file = folder.join(SECRETS_FILE);
    let env_file = tokio::task::spawn_blocking(move || secrets.write(&file)).await?;
    let mut command = client.command();
    command
        // As in Mesos, so that parameters such as `env-file` find fetched files.
        .current_dir(&launch.sandbox)
        .stdout(Stdio::piped())
        .arg("create")
        .args(log_limit::options(log_driver, context.output_limits))
        .args(cgroup_parent.map(|parent| format!("--cgroup-parent={parent}")))
        .args(image_options)
        .args(env_file.context("cannot write the secrets of the container")?)
        .args(arguments_with_upstreams)
        .envs(client_variables);
    let output = client.run_to_completion(command, CREATE_TIMEOUT).await?;
    parse_container_id(&output).context("'docker create' gave no container id")
}

/// Whether the daemon responds.
async fn is_daemon_reachable(client: &DockerClient) -> bool {
    let version = ["version", "--format", "{{.Server.Version}}"];
    client.call(version).await.is_ok()
}

/// Records which container the shim in `folder` will start. Must be durable before the shim may start it.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write_spec(folder: &ShimFolder, spec: &DockerSpec) -> Result<(), SetupError> {
    let path = folder.path();
    let text = serde_json::to_vec(spec)?;
    std::fs::create_dir_all(path)
        .and_then(|()| files::write_durably(&path.join(CONTAINER_FILE), &text))
        .map_err(SetupError::file("write in", path))
}

/// The container that the shim in `folder` was to start. Waits while the folder cannot be read.
pub(crate) async fn read_spec(folder: &ShimFolder) -> Option<DockerSpec> {
    let text = folder.observe(|it| it.read(CONTAINER_FILE)).await;
    serde_json::from_str(&text?).ok()
}

pub(super) async fn read_spec_in(folder: &Path) -> Option<DockerSpec> {
    let text = tokio::fs::read(folder.join(CONTAINER_FILE)).await;
    serde_json::from_slice(&text.ok()?).ok()
}

/// Returns the `docker inspect` output recorded when the container of the shim in `folder` started running.
pub(crate) async fn read_inspect_output(folder: &ShimFolder) -> Option<Vec<u8>> {
    let output = folder.observe(|it| it.read(INSPECTED_FILE)).await;
    output.filter(|it| !it.is_empty()).map(String::into_bytes)
}

/// Extracts the id from the client's output: the last line, which warnings may precede.
fn parse_container_id(output: &[u8]) -> Option<String> {
    let output = std::str::from_utf8(output).ok()?;
    let id = output
        .lines()
        .map(str::trim)
        .rfind(|line| !line.is_empty())?;
    let is_id = id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| id.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_may_stand_below_warnings() {
        let whole = "0123456789abcdef".repeat(4);
        assert_eq!(
            parse_container_id(format!("warning\n{whole}\n").as_bytes()),
            Some(whole)
        );
        for bad in ["", "0123456789ab\n", "busybox\n"] {
            assert_eq!(parse_container_id(bad.as_bytes()), None, "{bad}");
        }
    }
}
