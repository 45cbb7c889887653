//! Volume and mount options of `docker create`.
//!
//! Host paths, and named volumes without a driver or options of their own, are passed with `--volume`, for which Docker
//! creates a missing source. All others are passed with `--mount`.

use std::path::{Path, PathBuf};

use regency_wire::v1;
use regency_wire::v1::container_info::DockerInfo;
use regency_wire::v1::mount_propagation::Mode as Propagation;

use super::{ContainerSettings, SANDBOX};
use crate::containerizer::volumes::{
    DockerVolume, Source, Volume, VolumeConsumer, nested_persistent_volumes, parse_volumes,
    redirect_into_persistent_volume,
};

/// The volumes of a container, as Docker gets them.
pub(super) struct VolumeOptions {
    /// In this order: the task's volumes, the persistent volumes that lie within those, the sandbox, all persistent
    /// volumes at their own paths, and the container's volume driver.
    pub(super) options: Vec<String>,
    pub(super) driver_volumes: Vec<DockerVolume>,
}

pub(super) fn options(
    container: &v1::ContainerInfo,
    docker: &DockerInfo,
    settings: &ContainerSettings,
) -> anyhow::Result<VolumeOptions> {
    let volumes = parse_volumes(
        container,
        VolumeConsumer::for_task(Some(container), settings.is_in_group),
    )?;
    let named_volume = |name: &str, volume, wire| {
        let checked = settings.policy.check_volume_name(name);
        checked.map(|()| volume_option(name, volume, wire))
    };
    let mut options = Vec::new();
    let mut driver_volumes = Vec::new();
    // The extra mounts for persistent volumes that lie within one of the task's volumes.
    let mut nested_mounts = Vec::new();
    // `wire` is the protobuf message from which `volume` was parsed.
    for (volume, wire) in volumes.iter().zip(&container.volumes) {
        let option = match (&volume.source, &wire.host_path) {
            (Source::Docker(named), _) if needs_driver(named) => {
                let named = DockerVolume {
                    driver: named.driver.clone().or(docker.volume_driver.clone()),
                    ..named.clone()
                };
                let mount = driver_mount(&named, volume);
                if !named.options.is_empty() {
                    settings.policy.check_driver_options(&named.name, &mount)?;
                }
                driver_volumes.push(named);
                format!("--mount={mount}")
            }
            (Source::Docker(named), _) => named_volume(&named.name, volume, wire)?,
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

    let driver = docker.volume_driver.iter();
    options.extend(driver.map(|driver| format!("--volume-driver={driver}")));
    Ok(VolumeOptions {
        options,
        driver_volumes,
    })
}

/// Mesos passes every name with `--volume`, where an absolute one is a path of the host whatever the driver is.
fn needs_driver(volume: &DockerVolume) -> bool {
    !volume.options.is_empty() || (volume.driver.is_some() && !volume.name.starts_with('/'))
}

/// The value of `--mount` for a volume of a driver. It repeats the options with which the volume was created, or else
/// one that is pruned during the pull would come back as an empty folder.
fn driver_mount(named: &DockerVolume, volume: &Volume) -> String {
    let mut fields = vec![
        "type=volume".to_owned(),
        mount_field("source", &named.name),
        mount_field("target", &container_path(volume).to_string_lossy()),
    ];
    fields.extend(
        named
            .driver
            .iter()
            .map(|it| mount_field("volume-driver", it)),
    );
    let options = named.options.iter();
    fields.extend(options.map(|(key, value)| mount_field("volume-opt", &format!("{key}={value}"))));
    fields.extend(volume.read_only.then(|| "readonly".to_owned()));
    fields.join(",")
}

/// The value of `--mount` is a line of CSV (`MountOpt.Set` in `opts/mount.go` of docker/cli), so each field is quoted.
fn mount_field(key: &str, value: &str) -> String {
    format!("\"{key}={}\"", value.replace('"', "\"\""))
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

/// The `--mount` option for a host path. Unlike `--volume`, it allows the colons of task ids.
fn mount_option(from: &Path, to: &Path, read_only: bool) -> String {
    let source = mount_field("source", &from.to_string_lossy());
    let target = mount_field("target", &to.to_string_lossy());
    let mode = if read_only { ",readonly" } else { "" };
    format!("--mount=type=bind,{source},{target}{mode}")
}
