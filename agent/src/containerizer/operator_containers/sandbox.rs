//! The working directory, user and environment of a nested or standalone container.
//!
//! A working directory is given in two parts. The `base` is a directory that no task can have replaced. The path
//! `within` it may contain symlinks that a task has planted, so the agent never follows one out of the base. For the
//! base itself, `within` is ".".
//!
//! A standalone container gets a new base. A nested container gets `containers/ID` below its parent's directory, or
//! shares that directory. An *owner* is a uid and a gid.

use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use regency_agent_core::ProcessRef;
use regency_wire::v1;

use super::name::ContainerName;
use super::record::ContainerConfig;
use super::request::Placement;
use crate::containerizer::gpus::GPU_VARIABLES;
use crate::containerizer::launcher::LaunchContext;
use crate::containerizer::launcher::command::{SpecError, owner};
use crate::containerizer::launcher::environment::{
    command_variables, common_variables, owned_variables,
};
use crate::os::files;
use crate::store::sandbox;

/// Directory of nested containers in their parent's sandbox (Mesos).
const NESTED: &str = "containers";

/// Creates the container's sandbox, if it gets its own. Also returns the process of its parent.
///
/// # Errors
/// When the sandbox cannot be created, or the command cannot run there as the requested user.
pub(super) fn make(
    context: &LaunchContext,
    name: &ContainerName,
    command: &v1::CommandInfo,
    placement: Placement,
) -> anyhow::Result<(ContainerConfig, Option<ProcessRef>)> {
    match placement {
        Placement::Standalone => {
            let config = make_standalone(context, name, command)?;
            Ok((config, None))
        }
        Placement::BelowParentSandbox(parent) => {
            let config = make_below_parent(context, name, command, parent.config)?;
            Ok((config, Some(parent.process)))
        }
        Placement::InParentSandbox(parent) => {
            let owner = requested_or_parent_owner(context, command, parent.config.owner)?;
            let mut config = parent.config;
            config.owner = owner;
            config.own = false;
            config.environment.extend(command_variables(command));
            Ok((config, Some(parent.process)))
        }
    }
}

fn make_standalone(
    context: &LaunchContext,
    name: &ContainerName,
    command: &v1::CommandInfo,
) -> anyhow::Result<ContainerConfig> {
    let owner = requested_or_parent_owner(context, command, None)?;
    let root = context.paths.standalone_sandboxes();
    files::create_traversable(context.paths.root(), &root)?;
    let config = own_sandbox_config(
        context,
        name,
        command,
        owner,
        root.join(name.leaf_id()),
        ".".into(),
    );
    sandbox::make(
        &root,
        Path::new(name.leaf_id()),
        owner,
        context.volume_rules.mode,
    )
    .with_context(|| format!("cannot make the sandbox {}", config.base.display()))?;
    Ok(config)
}

fn make_below_parent(
    context: &LaunchContext,
    name: &ContainerName,
    command: &v1::CommandInfo,
    parent: ContainerConfig,
) -> anyhow::Result<ContainerConfig> {
    let owner = requested_or_parent_owner(context, command, parent.owner)?;
    let base = parent.base;
    let within = if parent.within == Path::new(".") {
        Path::new(NESTED).join(name.leaf_id())
    } else {
        parent.within.join(NESTED).join(name.leaf_id())
    };
    sandbox::make(&base, &within, owner, context.volume_rules.mode)
        .with_context(|| format!("cannot make the sandbox {}", within.display()))?;
    let mut config = own_sandbox_config(context, name, command, owner, base, within);
    if context.gpus.is_some() {
        // The parent's GPU variables come first, so that the command can override them with fewer devices.
        let mut inherited = parent.environment;
        inherited.retain(|(name, _)| GPU_VARIABLES.contains(&name.as_str()));
        config.environment.splice(..0, inherited);
    }
    Ok(config)
}

/// Removes the directory that was made for a container.
///
/// # Errors
/// Any I/O error.
pub(super) fn remove(config: &ContainerConfig) -> io::Result<()> {
    let shares_parent_directory = !config.own;
    if shares_parent_directory {
        return Ok(());
    }
    if config.within != Path::new(".") {
        return sandbox::remove(&config.base, &config.within);
    }
    // The directory of a standalone container is the base itself.
    match (config.base.parent(), config.base.file_name()) {
        (Some(root), Some(name)) => sandbox::remove(root, Path::new(name)),
        _ => Ok(()),
    }
}

/// Returns the configuration of a container with its own directory.
fn own_sandbox_config(
    context: &LaunchContext,
    name: &ContainerName,
    command: &v1::CommandInfo,
    owner: Option<(u32, u32)>,
    base: PathBuf,
    within: PathBuf,
) -> ContainerConfig {
    let mut config = ContainerConfig {
        environment: Vec::new(),
        owner,
        base,
        within,
        own: true,
    };
    config.environment = environment(context, &name.to_string(), &config.directory(), command);
    config
}

/// Returns the user of a container that an operator or executor launched: the user that its command names, or else that
/// of the parent container.
fn requested_or_parent_owner(
    context: &LaunchContext,
    command: &v1::CommandInfo,
    parent_owner: Option<(u32, u32)>,
) -> Result<Option<(u32, u32)>, SpecError> {
    match command.user.as_deref() {
        Some(user) if context.switch_user && !user.is_empty() => owner(user),
        _ => Ok(parent_owner),
    }
}

/// Variables of a container with a sandbox of its own that an operator or executor launched.
fn environment(
    context: &LaunchContext,
    name: &str,
    sandbox: &Path,
    command: &v1::CommandInfo,
) -> Vec<(String, String)> {
    let sandbox = sandbox.to_string_lossy().into_owned();
    let mesos_variables = owned_variables([
        ("MESOS_CONTAINER_IP", context.address.ip().to_string()),
        ("MESOS_CONTAINER_ID", name.to_owned()),
        ("MESOS_SANDBOX", sandbox.clone()),
        ("MESOS_DIRECTORY", sandbox),
        ("MESOS_AGENT_ENDPOINT", context.address.to_string()),
    ]);
    common_variables(context)
        .chain(mesos_variables)
        .chain(command_variables(command))
        .collect()
}
