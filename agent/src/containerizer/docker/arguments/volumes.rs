//! Volume and mount options of `docker create`.
//!
//! Named Docker volumes and host paths are passed with `--volume`, for which Docker creates a missing source. Files
//! and directories that the agent provides, such as the sandbox and persistent volumes, are passed with `--mount`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use regency_wire::v1;
use regency_wire::v1::container_info::DockerInfo;
use regency_wire::v1::mount_propagation::Mode as Propagation;

use super::{ContainerSettings, SANDBOX};
use crate::containerizer::volumes::{
    Source, Volume, VolumeConsumer, nested_persistent_volumes, parse_volumes,
    redirect_into_persistent_volume,
};

/// Returns the options in this order: the task's volumes, the persistent volumes that lie within those, the sandbox,
/// all persistent volumes at their own paths, and the volume driver.
pub(super) fn options(
    container: &v1::ContainerInfo,
    docker: &DockerInfo,
    settings: &ContainerSettings,
) -> anyhow::Result<Vec<String>> {
    let volumes = parse_volumes(
        container,
        VolumeConsumer::for_task(Some(container), settings.is_in_group),
    )?;
    let named_volume = |name: &str, volume, wire| {
        let checked = settings.policy.check_volume_name(name);
        checked.map(|()| volume_option(name, volume, wire))
    };
    let mut options = Vec::new();
    // The extra mounts for persistent volumes that lie within one of the task's volumes.
    let mut nested_mounts = Vec::new();
    // `wire` is the protobuf message from which `volume` was parsed.
    for (volume, wire) in volumes.iter().zip(&container.volumes) {
        let option = match (&volume.source, &wire.host_path) {
            (Source::Docker { name, .. }, _) => named_volume(name, volume, wire)?,
            // With a volume driver, a relative host path is the name of a volume.
            (Source::OwnSandbox(_), Some(name)) if docker.volume_driver.is_some() => {
                named_volume(name, volume, wire)?
            }
            (Source::Host(path), _) => volume_option(&path.to_string_lossy(), volume, wire),
            // The agent provides the source: a path in a sandbox, a persistent volume or a secret.
            _ => {
                // With a persistent volume at `data`, the sandbox path `data/db` means `db` in that volume.
                let volume = redirect_into_persistent_volume(volume.clone(), &settings.persistent);
                // If the whole sandbox is mounted at `/app`, that volume needs its own mount at `/app/data`.
                let inner_volumes = nested_persistent_volumes(&volume, &settings.persistent);
                nested_mounts.extend(
                    inner_volumes
                        .iter()
                        .map(|it| agent_volume_mount(it, &settings.sandbox)),
                );
                agent_volume_mount(&volume, &settings.sandbox)
            }
        };
        options.push(option);
    }
    options.append(&mut nested_mounts);

    let read_only = false;
    options.push(mount_option(
        &settings.sandbox,
        Path::new(SANDBOX),
        read_only,
    ));
    let persistent = settings.persistent.iter();
    options.extend(persistent.map(|volume| agent_volume_mount(volume, &settings.sandbox)));

    // The container and each of its volumes may name a volume driver, but Docker accepts only one.
    let mut drivers: BTreeSet<&str> = docker.volume_driver.as_deref().into_iter().collect();
    for volume in &volumes {
        if let Source::Docker { driver, .. } = &volume.source {
            drivers.extend(driver.as_deref());
        }
    }
    if drivers.len() > 1 {
        let names = drivers.into_iter().collect::<Vec<_>>().join(", ");
        return Err(anyhow::anyhow!(
            "'container.volumes' name several drivers ({names}), and Docker takes one for a container"
        ));
    }
    options.extend(
        drivers
            .first()
            .map(|driver| format!("--volume-driver={driver}")),
    );
    Ok(options)
}

/// The `--volume` option for a named volume, or for a host path, which Docker creates if it is missing.
fn volume_option(from: &str, volume: &Volume, wire: &v1::Volume) -> String {
    let mode = if volume.read_only { "ro" } else { "rw" };
    let source = wire
        .source
        .as_ref()
        .and_then(|source| source.host_path.as_ref());
    let propagation = source.and_then(|host| host.mount_propagation.as_ref());
    let propagation = match propagation.map(v1::MountPropagation::mode) {
        Some(Propagation::HostToContainer) => ",rslave",
        Some(Propagation::Bidirectional) => ",rshared",
        Some(Propagation::Unknown) | None => "",
    };
    let to = container_path(volume);
    format!("--volume={from}:{}:{mode}{propagation}", to.display())
}

/// The bind mount of a file or directory that the agent created.
fn agent_volume_mount(volume: &Volume, sandbox: &Path) -> String {
    let from = volume.source.path(sandbox).unwrap_or_default();
    mount_option(&from, &container_path(volume), volume.read_only)
}

/// Returns the path of a volume inside its container; relative paths start at the sandbox.
fn container_path(volume: &Volume) -> PathBuf {
    Path::new(SANDBOX).join(&volume.container_path)
}

/// The `--mount` option for a host path. The option is a line of CSV, so the paths are quoted: they may contain commas,
/// and colons from task ids.
fn mount_option(from: &Path, to: &Path, read_only: bool) -> String {
    let quoted = |key: &str, path: &Path| {
        let path = path.to_string_lossy().replace('"', "\"\"");
        format!("\"{key}={path}\"")
    };
    let source = quoted("source", from);
    let target = quoted("target", to);
    let mode = if read_only { ",readonly" } else { "" };
    format!("--mount=type=bind,{source},{target}{mode}")
}
