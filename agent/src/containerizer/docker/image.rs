//! Pulling of Docker images, and reading of their default command.
//!
//! A pull takes its credentials from the first of these that exists: the task's `image.docker.config`, a configuration
//! fetched into its sandbox, the operator's `--docker-config`, and the agent's `DOCKER_CONFIG`. All but the last are
//! written to a private directory for the time of the pull. A task may use only the *credential helpers* (programs that
//! the client runs) that the operator's configuration names too; its others are ignored.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::Context;
use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Value, json};

use super::create::DockerLaunch;
use super::{Docker, config};
use crate::containerizer::launcher::LaunchContext;
use crate::os::{files, removal};
use crate::shim::docker::spec::DockerClient;
use crate::shim::open_stderr;
use crate::shim::protocol::spec::OutputLimits;

/// The private directory for the credentials of a pull, within the agent's `folder` for that container.
const CONFIG_FOLDER: &str = "pull";

/// The condition under which an image is pulled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PullPolicy {
    Always,
    Missing,
    Never,
}

/// The default entrypoint, command and working directory of an image.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct ImageConfig {
    pub(super) entrypoint: Option<Vec<String>>,
    pub(super) cmd: Option<Vec<String>>,
    pub(super) working_dir: String,
}

pub(super) async fn config(client: &DockerClient, image: &str) -> anyhow::Result<ImageConfig> {
    let answer = client
        .call(["image", "inspect", "--format", "{{json .Config}}", image])
        .await?;
    let config: Option<ImageConfig> =
        serde_json::from_slice(&answer).context("cannot read the image's configuration")?;
    Ok(config.unwrap_or_default())
}

/// Pulls the image of a container if it is missing or a pull is forced. The client's progress output goes to the
/// sandbox.
///
/// # Errors
/// When there is no such image, or Docker does not respond.
pub(super) async fn pull_if_needed(
    context: &LaunchContext,
    docker: &Docker,
    folder: &Path,
    launch: &DockerLaunch,
) -> anyhow::Result<()> {
    let inspect = ["image", "inspect", "--format", "{{.Id}}", &launch.image];
    match launch.pull {
        PullPolicy::Never => return Ok(()),
        PullPolicy::Missing if docker.client.call(inspect).await.is_ok() => return Ok(()),
        PullPolicy::Missing | PullPolicy::Always => {}
    }
    let directory = folder.join(CONFIG_FOLDER);
    let mesos_image = launch.mesos_image.as_ref();
    let setup = PullSetup {
        inline_config: mesos_image.and_then(|it| it.pull_config.clone()),
        operator_config: docker.config.clone(),
        config_dir: directory.clone(),
        sandbox: launch.sandbox.clone(),
        owner: launch.owner,
        output_limits: context.output_limits,
    };
    let pull = tokio::task::spawn_blocking(move || setup.prepare())
        .await?
        .context("cannot prepare the pull of the image")?;

    let mut command = docker.client.command_for_pull();
    if pull.has_config {
        // Podman reads REGISTRY_AUTH_FILE instead.
        command.env("DOCKER_CONFIG", &directory);
        command.env("REGISTRY_AUTH_FILE", directory.join("config.json"));
    }
    let platform = launch.arguments.platform.iter();
    command
        .arg("pull")
        .args(platform.map(|platform| format!("--platform={platform}")))
        .arg(&launch.image)
        .stdout(Stdio::from(pull.progress));
    let result = docker
        .client
        .run_to_completion(command, docker.pull_timeout)
        .await;
    if let Err(error) = tokio::task::spawn_blocking(move || removal::remove(&directory)).await? {
        tracing::warn!(%error, "cannot remove the credentials of a pull");
    }
    result.with_context(|| pull_failure_message(&launch.image, &pull.ignored_helpers))?;
    Ok(())
}

fn pull_failure_message(image: &str, ignored_helpers: &[String]) -> String {
    if ignored_helpers.is_empty() {
        return format!("cannot pull the image '{image}'");
    }
    format!(
        "cannot pull the image '{image}' without the credential helpers {ignored_helpers:?}, which --docker-config of the \
         agent does not name"
    )
}

/// The sources of a pull's credentials, and the locations of its files.
struct PullSetup {
    /// The task's `image.docker.config`.
    inline_config: Option<Bytes>,
    operator_config: Option<Value>,
    config_dir: PathBuf,
    sandbox: PathBuf,
    owner: Option<(u32, u32)>,
    output_limits: OutputLimits,
}

/// The files that were prepared for a pull.
struct PreparedPull {
    /// The sandbox's `stderr`, for the client's progress output.
    progress: std::fs::File,
    /// Whether a `config.json` was written for this pull.
    has_config: bool,
    /// The credential helpers that the task names and may not use.
    ignored_helpers: Vec<String>,
}

impl PullSetup {
    /// Writes the credentials into `config_dir`, and opens the file for the progress output. Blocks.
    fn prepare(&self) -> anyhow::Result<PreparedPull> {
        let (config, ignored_helpers) = match self.task_config()? {
            Some(task_config) => {
                let (config, ignored_helpers) =
                    config::restrict(&task_config, self.operator_config.as_ref());
                (Some(config), ignored_helpers)
            }
            None => (self.default_config(), Vec::new()),
        };
        if let Some(config) = &config {
            files::create_private_directory(&self.config_dir)?;
            let mut file = files::create_private(&self.config_dir.join("config.json"))?;
            write!(file, "{config}")?;
        }
        Ok(PreparedPull {
            progress: open_stderr(&self.sandbox, self.owner, self.output_limits)?,
            has_config: config.is_some(),
            ignored_helpers,
        })
    }

    fn task_config(&self) -> anyhow::Result<Option<Value>> {
        match &self.inline_config {
            Some(bytes) => config::parse(bytes)
                .map(Some)
                .context("cannot use 'image.docker.config'"),
            None => config::read_from_sandbox(&self.sandbox),
        }
    }

    /// The configuration for a task that brings none; `None` if the agent's own `DOCKER_CONFIG` applies.
    fn default_config(&self) -> Option<Value> {
        match &self.operator_config {
            Some(config) => Some(config.clone()),
            None if std::env::var_os("DOCKER_CONFIG").is_some() => None,
            None => Some(json!({})),
        }
    }
}
