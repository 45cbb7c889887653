//! The volumes of a container, and their parser. The agent reads them from a `ContainerInfo` when it prepares a
//! launch. Errors name the field and its value; in their texts, to *show* a volume means to make it appear in the
//! container.
//!
//! A volume's source may be a path in the sandbox, where persistent volumes appear too.
//! `redirect_into_persistent_volume` handles a source inside a persistent volume, and `nested_persistent_volumes` a
//! source that contains some.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use regency_wire::abilities::has_image;
use regency_wire::v1;
use v1::volume::Mode;
use v1::volume::source::Type as SourceType;
use v1::volume::source::sandbox_path::Type as PathType;

use super::persistent::PersistentData;
use super::secret::SecretFile;

/// A file or directory that appears at a path in a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Volume {
    pub(crate) source: Source,
    /// Absolute, or below the sandbox. Without `..`.
    pub(crate) container_path: PathBuf,
    pub(crate) read_only: bool,
}

/// The origin of a volume's content.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    /// A file or directory of this machine, by its absolute path.
    Host(PathBuf),
    /// A file or directory in the container's own sandbox; a directory is made when it is missing. Empty: the sandbox.
    OwnSandbox(PathBuf),
    /// A directory in the sandbox of the executor around it, made when it is missing.
    ParentSandbox(PathBuf),
    /// The data of a persistent volume.
    Persistent(PersistentData),
    /// A path inside a persistent volume, which the task named by its path in the sandbox. Empty for the whole volume.
    InPersistent(PersistentData, PathBuf),
    /// A secret, which is always read-only.
    Secret(SecretFile),
    /// A volume that Docker manages.
    Docker(DockerVolume),
}

/// A named volume of Docker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DockerVolume {
    pub(crate) name: String,
    pub(crate) driver: Option<String>,
    /// For its driver, which gets them only when Docker creates the volume.
    pub(crate) options: BTreeMap<String, String>,
}

impl Source {
    /// Returns the host path of the source, for a container with this sandbox; `None` when Docker manages it.
    pub(crate) fn path(&self, sandbox: &Path) -> Option<PathBuf> {
        match self {
            Self::Host(path) => Some(path.clone()),
            Self::OwnSandbox(path) => Some(join_path(sandbox, path)),
            Self::ParentSandbox(path) => Some(super::executor_sandbox(sandbox).join(path)),
            Self::Persistent(data) => Some(data.path().to_owned()),
            Self::InPersistent(data, path) => Some(join_path(data.path(), path)),
            Self::Secret(file) => Some(file.path(sandbox)),
            Self::Docker(_) => None,
        }
    }
}

/// Like `Path::join`, but without a trailing slash if `path` is empty.
fn join_path(base: &Path, path: &Path) -> PathBuf {
    base.components().chain(path.components()).collect()
}

/// Redirects a volume whose source is inside a persistent volume: with one at `data`, the sandbox path `data/db`
/// becomes `db` of that volume. Mesos needs no such step, since it mounts persistent volumes in the sandbox first
/// (`updatePersistentVolumes` in `slave/containerizer/docker.cpp`).
pub(crate) fn redirect_into_persistent_volume(mut volume: Volume, persistent: &[Volume]) -> Volume {
    let Source::OwnSandbox(path) = &volume.source else {
        return volume;
    };
    let enclosing = persistent.iter().filter_map(|candidate| {
        let Source::Persistent(data) = &candidate.source else {
            return None;
        };
        let subpath = path.strip_prefix(&candidate.container_path).ok()?;
        Some((subpath, data, candidate.read_only))
    });
    let innermost = enclosing.min_by_key(|(subpath, ..)| subpath.components().count());
    if let Some((subpath, data, read_only)) = innermost {
        volume.read_only |= read_only;
        volume.source = Source::InPersistent(data.clone(), subpath.to_owned());
    }
    volume
}

/// The persistent volumes below the source of `volume`, which need mounts of their own: if the sandbox is mounted at
/// `/app`, the persistent volume `data` is mounted at `/app/data`.
pub(crate) fn nested_persistent_volumes(volume: &Volume, persistent: &[Volume]) -> Vec<Volume> {
    let Source::OwnSandbox(path) = &volume.source else {
        return Vec::new();
    };
    let inner_volumes = persistent.iter().filter_map(|inner| {
        let subpath = inner.container_path.strip_prefix(path).ok()?;
        Some(Volume {
            container_path: volume.container_path.join(subpath),
            read_only: inner.read_only || volume.read_only,
            source: inner.source.clone(),
        })
    });
    inner_volumes.collect()
}

/// The kind of container that gets the volumes; not every kind supports every source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VolumeConsumer {
    /// A command without an image, outside of a task group.
    Ungrouped,
    /// A command without an image, in a task group.
    InGroup,
    /// A Docker container.
    Docker,
    /// A Docker container in a task group.
    DockerInGroup,
}

impl VolumeConsumer {
    /// Returns the consumer kind of a command task.
    pub(crate) fn for_task(container: Option<&v1::ContainerInfo>, is_in_group: bool) -> Self {
        match (container.is_some_and(has_image), is_in_group) {
            (false, false) => Self::Ungrouped,
            (false, true) => Self::InGroup,
            (true, false) => Self::Docker,
            (true, true) => Self::DockerInGroup,
        }
    }

    pub(crate) fn is_docker(self) -> bool {
        matches!(self, Self::Docker | Self::DockerInGroup)
    }
}

/// The volumes in the description of a container.
///
/// # Errors
/// The first invalid field, for the message of a TASK_ERROR.
pub(crate) fn parse_volumes(
    container: &v1::ContainerInfo,
    consumer: VolumeConsumer,
) -> anyhow::Result<Vec<Volume>> {
    let volumes = container.volumes.iter().enumerate();
    volumes
        .map(|(i, volume)| {
            parse_volume(i, volume, consumer).map_err(|InvalidField { field, reason }| {
                anyhow::anyhow!("'container.volumes[{i}].{field}' {reason}")
            })
        })
        .collect()
}

/// A field, and the reason that it is invalid.
struct InvalidField {
    field: &'static str,
    reason: String,
}

fn invalid<T>(field: &'static str, reason: impl Into<String>) -> Result<T, InvalidField> {
    let reason = reason.into();
    Err(InvalidField { field, reason })
}

fn parse_volume(
    index: usize,
    volume: &v1::Volume,
    consumer: VolumeConsumer,
) -> Result<Volume, InvalidField> {
    if volume.image.is_some() {
        return invalid(
            "image",
            "cannot be shown: no agent of this release has images as volumes",
        );
    }
    let source = match (&volume.host_path, &volume.source) {
        (Some(path), None) if path.starts_with('/') => Source::Host(absolute("host_path", path)?),
        // In Mesos a relative host path is relative to the sandbox.
        (Some(path), None) if Path::new(path) == Path::new(".") => {
            Source::OwnSandbox(PathBuf::new())
        }
        (Some(path), None) => Source::OwnSandbox(sandbox_relative("host_path", path)?),
        (None, Some(source)) => parse_source(index, source, consumer)?,
        (Some(_), Some(_)) => return invalid("source", "excludes 'host_path'; give one of them"),
        (None, None) => return invalid("source", "is missing; give it, or 'host_path'"),
    };
    let path = &volume.container_path;
    let container_path = if path.starts_with('/') {
        absolute("container_path", path)?
    } else {
        sandbox_relative("container_path", path)?
    };
    Ok(Volume {
        read_only: volume.mode == Mode::Ro as i32 || matches!(source, Source::Secret(_)),
        source,
        container_path,
    })
}

fn parse_docker_volume(
    volume: &v1::volume::source::DockerVolume,
) -> Result<DockerVolume, InvalidField> {
    const OPTIONS: &str = "source.docker_volume.driver_options";
    if volume.name.is_empty() {
        return invalid("source.docker_volume.name", "is empty");
    }
    let mut options = BTreeMap::new();
    for option in volume.driver_options.iter().flat_map(|it| &it.parameter) {
        let key = &option.key;
        if key.is_empty() || key.contains('=') {
            return invalid(
                OPTIONS,
                format!("has the key '{key:.100}', which is empty or has a '='"),
            );
        }
        if options.insert(key.clone(), option.value.clone()).is_some() {
            return invalid(OPTIONS, format!("has the key '{key:.100}' twice"));
        }
    }
    Ok(DockerVolume {
        name: volume.name.clone(),
        driver: volume.driver.clone(),
        options,
    })
}

fn parse_source(
    index: usize,
    source: &v1::volume::Source,
    consumer: VolumeConsumer,
) -> Result<Source, InvalidField> {
    match source.r#type() {
        SourceType::HostPath => match &source.host_path {
            Some(host) => Ok(Source::Host(absolute("source.host_path.path", &host.path)?)),
            None => invalid("source.host_path", "is missing"),
        },
        SourceType::SandboxPath => match &source.sandbox_path {
            Some(path) => parse_sandbox_path(path, consumer),
            None => invalid("source.sandbox_path", "is missing"),
        },
        SourceType::DockerVolume => match (&source.docker_volume, consumer.is_docker()) {
            (Some(volume), true) => parse_docker_volume(volume).map(Source::Docker),
            (None, true) => invalid("source.docker_volume", "is missing"),
            _ => invalid(
                "source.type",
                "is DOCKER_VOLUME, which needs a container of type DOCKER",
            ),
        },
        SourceType::Secret => match source.secret.as_ref().and_then(|it| it.value.as_ref()) {
            Some(value) => Ok(Source::Secret(SecretFile {
                index,
                data: value.data.clone(),
            })),
            None => invalid(
                "source.secret",
                "has no value; the masters resolve references only for apps and jobs",
            ),
        },
        SourceType::CsiVolume => invalid(
            "source.type",
            "is none that agents of this release show; use HOST_PATH or SANDBOX_PATH",
        ),
        SourceType::Unknown => invalid("source.type", "is missing"),
    }
}

fn parse_sandbox_path(
    path: &v1::volume::source::SandboxPath,
    consumer: VolumeConsumer,
) -> Result<Source, InvalidField> {
    let subpath = sandbox_relative("source.sandbox_path.path", &path.path)?;
    match (path.r#type(), consumer) {
        (PathType::Self_, _) => Ok(Source::OwnSandbox(subpath)),
        // With a path such as `a/b`, another task of the group could replace `b` by a symbolic link before
        // Docker mounts it, and Docker would follow that link as root.
        (PathType::Parent, VolumeConsumer::DockerInGroup) if subpath.components().count() > 1 => {
            invalid(
                "source.sandbox_path.path",
                format!("is '{}'; with an image it must be one name", path.path),
            )
        }
        (PathType::Parent, VolumeConsumer::InGroup | VolumeConsumer::DockerInGroup) => {
            Ok(Source::ParentSandbox(subpath))
        }
        (PathType::Parent, _) => invalid(
            "source.sandbox_path.type",
            "is PARENT, which only tasks of groups have; use SELF",
        ),
        (PathType::Unknown, _) => invalid(
            "source.sandbox_path.type",
            "is missing; give SELF or PARENT",
        ),
    }
}

/// An absolute path without `..`.
fn absolute(field: &'static str, path: &str) -> Result<PathBuf, InvalidField> {
    let path = Path::new(path);
    let is_plain = !path.components().any(|part| part == Component::ParentDir);
    if path.is_absolute() && is_plain {
        Ok(path.to_owned())
    } else {
        invalid(
            field,
            format!(
                "is '{}'; give an absolute path without '..'",
                path.display()
            ),
        )
    }
}

/// Parses a path below the sandbox.
fn sandbox_relative(field: &'static str, path: &str) -> Result<PathBuf, InvalidField> {
    match relative(path) {
        Some(path) => Ok(path),
        None => invalid(
            field,
            format!(
                "is '{path}', which does not lie in the sandbox; give a relative path without '..'"
            ),
        ),
    }
}

/// Normalizes a relative path; `None` if it is empty or absolute, or contains `..`.
pub(super) fn relative(path: &str) -> Option<PathBuf> {
    let mut names = PathBuf::new();
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => names.push(name),
            Component::CurDir => {}
            Component::ParentDir | Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    (!names.as_os_str().is_empty()).then_some(names)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(volume: &Value, consumer: VolumeConsumer) -> Result<Volume, String> {
        let container = json!({"type": "MESOS", "volumes": [volume]});
        let container = serde_json::from_value(container).expect("a container");
        parse_volumes(&container, consumer)
            .map(|mut volumes| volumes.remove(0))
            .map_err(|error| error.to_string())
    }

    fn sandbox_volume(kind: &str, path: &str) -> Value {
        json!({"type": "SANDBOX_PATH", "sandbox_path": {"type": kind, "path": path}})
    }

    #[test]
    fn each_kind_is_read() {
        let sandbox = Path::new("/e/containers/t");
        for (consumer, source, path) in [
            (
                VolumeConsumer::Ungrouped,
                json!({"host_path": "/data"}),
                Some("/data"),
            ),
            (
                VolumeConsumer::Docker,
                json!({"host_path": "./d"}),
                Some("/e/containers/t/d"),
            ),
            (
                VolumeConsumer::Ungrouped,
                json!({"source": {"type": "HOST_PATH", "host_path": {"path": "/data"}}}),
                Some("/data"),
            ),
            (
                VolumeConsumer::InGroup,
                json!({"source": sandbox_volume("PARENT", "a/./b")}),
                Some("/e/a/b"),
            ),
            (
                VolumeConsumer::Ungrouped,
                json!({"source": sandbox_volume("SELF", "d")}),
                Some("/e/containers/t/d"),
            ),
            (
                VolumeConsumer::Docker,
                json!({"source": {"type": "DOCKER_VOLUME", "docker_volume": {"name": "v"}}}),
                None,
            ),
        ] {
            let mut volume = json!({"mode": "RO", "container_path": "c"});
            let (field, value) = source
                .as_object()
                .and_then(|s| s.iter().next())
                .expect("one");
            volume[field] = value.clone();
            let volume = read(&volume, consumer).expect("a good volume");
            let found = volume.source.path(sandbox);
            assert_eq!(found.as_deref(), path.map(Path::new));
            assert!(volume.read_only);
            assert_eq!(volume.container_path, Path::new("c"));
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        let with = |more: Value| {
            let mut volume = json!({"mode": "RW", "container_path": "c"});
            for (field, value) in more.as_object().expect("an object") {
                volume[field] = value.clone();
            }
            volume
        };
        for (more, named) in [
            (json!({"host_path": "../x"}), "[0].host_path' is '../x'"),
            (json!({"host_path": "/a/../x"}), "'/a/../x'"),
            (
                json!({"host_path": "a", "container_path": ""}),
                "container_path' is ''",
            ),
            (
                json!({"host_path": "a", "container_path": "."}),
                "container_path' is '.'",
            ),
            (
                json!({"host_path": "a", "container_path": "/c/../.."}),
                "'/c/../..'",
            ),
            (json!({}), "source' is missing"),
            (
                json!({"host_path": "a", "source": sandbox_volume("SELF", "a")}),
                "excludes 'host_path'",
            ),
            (
                json!({"source": sandbox_volume("PARENT", "a")}),
                "only tasks of groups",
            ),
            (
                json!({"source": sandbox_volume("SELF", "/a")}),
                "sandbox_path.path' is '/a'",
            ),
            (
                json!({"source": {"type": "HOST_PATH", "host_path": {"path": "a"}}}),
                "source.host_path.path' is 'a'",
            ),
            (
                json!({"source": {"type": "DOCKER_VOLUME", "docker_volume": {"name": "v"}}}),
                "needs a container of type DOCKER",
            ),
            (json!({"source": {"type": "SECRET"}}), "source.secret"),
            (json!({"source": {"type": "CSI_VOLUME"}}), "source.type"),
        ] {
            let error = read(&with(more), VolumeConsumer::Ungrouped).expect_err(named);
            assert!(error.contains(named), "{error}");
        }
    }
}
