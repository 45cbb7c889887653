//! The blocking first step of the launch of a nested or standalone container: its sandbox, record and cgroups.

use std::path::Path;

use anyhow::Context;

use super::name::ContainerName;
use super::record::{self, ContainerConfig, Record};
use super::request::{LaunchRequest, Placement};
use super::{limits, sandbox};
use crate::containerizer::launcher::command::{SpecError, program};
use crate::containerizer::launcher::{LaunchContext, ShimFolder};
use crate::shim::protocol::confinement::Confinement;
use crate::shim::protocol::spec::{ContainerSpec, Io, Program};
use crate::store::format_version::Version;

/// Creates the container's sandbox and writes its record. Returns the spec to run there.
pub(super) fn set_up_container(
    context: &LaunchContext,
    folder: &ShimFolder,
    request: LaunchRequest,
) -> anyhow::Result<(ContainerSpec, ContainerConfig)> {
    let LaunchRequest {
        name,
        command,
        io,
        placement,
        resources,
        resources_json,
        ..
    } = request;
    let mut confinement = match &placement {
        Placement::Standalone => Confinement::default(),
        Placement::BelowParentSandbox(parent_container)
        | Placement::InParentSandbox(parent_container) => parent_container.confinement.clone(),
    };
    let (config, parent) = sandbox::make(context, &name, &command, placement)?;
    let finish_setup = || -> anyhow::Result<Program> {
        write_record(context, folder.path(), &name, &config, &io, resources_json)?;
        limits::set_up_cgroups(context, folder.path(), &name, &resources, &mut confinement)?;
        Ok(program(command).ok_or(SpecError::NoCommand)?)
    };
    let program = match finish_setup() {
        Ok(program) => program,
        Err(error) => {
            // A leftover sandbox would block the next launch with this id.
            sandbox::remove(&config)?;
            return Err(error);
        }
    };
    let mut environment = config.environment.clone();
    environment.extend(folder.markers().variables());
    let spec = ContainerSpec {
        version: Version::default(),
        program,
        environment,
        owner: config.owner,
        base: config.base.clone(),
        within: config.within.clone(),
        parent: parent.map(|process| (process.pid, process.start_ticks)),
        io,
        confinement,
        output: context.output_limits,
    };
    Ok((spec, config))
}

/// Writes the record from which the container is recovered after a crash.
fn write_record(
    context: &LaunchContext,
    folder: &Path,
    name: &ContainerName,
    config: &ContainerConfig,
    io: &Io,
    resources: String,
) -> anyhow::Result<()> {
    // A container whose input and output the agent relays is tied to the agent: it ends when the agent does.
    let tied = is_relayed_by_agent(*io);
    let mut config = config.clone();
    if tied {
        // The environment may hold secrets, and is not needed after a restart of the agent, which ends this container.
        config.environment.clear();
    }
    let record = Record {
        version: Version::default(),
        name: name.clone(),
        epoch: context.epoch,
        tied,
        config,
        resources,
    };
    // Files left by an earlier container with this id would be mistaken for this one's exit.
    record::remove(folder)?;
    record::create(folder, &record).context("cannot note the container")
}

/// Whether the command's input and output pass through the agent, over the shim's socket.
pub(super) fn is_relayed_by_agent(io: Io) -> bool {
    !matches!(io, Io::Files)
}
