//! Persistent volumes: the location, creation and destruction of their data.
//!
//! ```text
//! <root>/volumes/roles/<role>/<persistence id>/   data; <root> is the work directory, or that of
//!                                                 a PATH disk; "/" in a role is written " "
//! <root>/volumes/.destroyed/<uuid>/               being removed
//! <root>/                                         data of a volume on a MOUNT disk
//! ```
//!
//! The layout is that of Mesos. The data outlives tasks and agent restarts, and is removed only when the masters report
//! the volume as destroyed.

use std::ffi::OsStr;
use std::io;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use prost::Message;
use regency_resources::{DiskSourceKind, ResourceKey, Resources, VolumeMode};
use regency_wire::app_volumes::MISSING_DATA_TEXT;
use regency_wire::v1;

use super::parse::{Source, Volume, relative};
use super::usage_record::{self, UsageRecord};
use crate::os::{files, removal};
use crate::store::sandbox::{self, SandboxMode};

const ROLES: &str = "volumes/roles";
const DESTROYED: &str = ".destroyed";
/// A directory that belongs to the file system itself.
const LOST_AND_FOUND: &str = "lost+found";

/// The reason that a volume cannot be used or destroyed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VolumeError {
    /// The masters sent something that is no volume.
    #[error("{0}")]
    NoVolume(String),
    /// The container path leaves the sandbox.
    #[error(
        "the container path '{0}' of a volume does not lie in the sandbox; use a relative path \
         without '..'"
    )]
    Outside(String),
    /// The data of an app is gone.
    #[error("{MISSING_DATA_TEXT}: {}", .0.display())]
    MissingData(PathBuf),
    /// The operating system refused.
    #[error("cannot {operation} {}", path.display())]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The path on which it failed.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
}

impl VolumeError {
    /// Whether there was no space on the disk; then it may be tried again.
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if files::is_disk_full(source))
    }
}

fn io_error(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> VolumeError {
    let path = path.to_owned();
    move |source| VolumeError::Io {
        operation,
        path,
        source,
    }
}

/// The location of a volume's data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DataLocation {
    /// In a directory of its own below the root.
    Directory { root: PathBuf, data: PathBuf },
    /// The whole file system of a MOUNT disk.
    MountDisk(PathBuf),
}

impl DataLocation {
    fn for_resource(work_dir: &Path, key: &ResourceKey) -> Result<Self, VolumeError> {
        let no_volume = |reason: &str| VolumeError::NoVolume(format!("{key}: {reason}"));
        let disk = key.disk.as_ref();
        let persistence = disk.and_then(|disk| disk.persistence.as_ref());
        let persistence = persistence.ok_or_else(|| no_volume("it is not persistent"))?;
        let role = key
            .reserved_role()
            .ok_or_else(|| no_volume("it is not reserved"))?;
        // Role and id become path components, so they are validated again here.
        regency_resources::role::validate(role).map_err(|error| no_volume(&error.to_string()))?;
        regency_types::validate_id(&persistence.id)
            .map_err(|error| no_volume(&error.to_string()))?;
        let source = disk.and_then(|disk| disk.source.as_ref());
        let absolute = |root: &Option<String>| {
            let root = root.as_ref().map(PathBuf::from);
            root.filter(|root| root.is_absolute())
                .ok_or_else(|| no_volume("its disk has no absolute root"))
        };
        let root = match source {
            None => work_dir.to_owned(),
            Some(source) => match source.kind {
                DiskSourceKind::Path => absolute(&source.root)?,
                DiskSourceKind::Mount => return Ok(Self::MountDisk(absolute(&source.root)?)),
                DiskSourceKind::Block | DiskSourceKind::Raw => {
                    return Err(no_volume("its disk holds no directories"));
                }
            },
        };
        let data = root
            .join(ROLES)
            .join(role.replace('/', " "))
            .join(&persistence.id);
        Ok(Self::Directory { root, data })
    }

    /// The location of a volume that is given as an encoded `mesos.v1.Resource`.
    pub(super) fn for_encoded(work_dir: &Path, volume: &[u8]) -> Result<Self, VolumeError> {
        let wire = v1::Resource::decode(volume)
            .map_err(|error| VolumeError::NoVolume(format!("a volume cannot be read: {error}")))?;
        let resources = regency_wire::resources::from_wire(&[wire])
            .map_err(|error| VolumeError::NoVolume(error.to_string()))?
            .resources;
        let entry = resources
            .single()
            .ok_or_else(|| VolumeError::NoVolume(format!("{resources} is not one volume")))?;
        Self::for_resource(work_dir, &entry.key)
    }

    /// Whether a task may have left data here. A directory that cannot be read may have some.
    pub(super) fn may_have_data(&self) -> bool {
        match std::fs::read_dir(self.data()) {
            Ok(mut entries) => entries.any(|entry| match entry {
                Ok(entry) => !is_bookkeeping(&entry.file_name()),
                Err(_) => true,
            }),
            Err(error) => error.kind() != io::ErrorKind::NotFound,
        }
    }

    fn usage_record(&self, work_dir: &Path) -> Option<UsageRecord> {
        match self {
            Self::Directory { data, .. } => UsageRecord::for_data(work_dir, data),
            Self::MountDisk(_) => None,
        }
    }

    fn data(&self) -> &Path {
        match self {
            Self::Directory { data, .. } => data,
            Self::MountDisk(root) => root,
        }
    }
}

/// The data of a persistent volume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PersistentData {
    location: DataLocation,
    /// Others may use it at the same time.
    shared: bool,
    usage: Option<UsageRecord>,
}

impl PersistentData {
    pub(super) fn path(&self) -> &Path {
        self.location.data()
    }

    /// Creates the directory on first use, and makes `user` (uid and gid) its owner. `mode` applies unless the volume
    /// is shared.
    pub(super) fn make(
        &self,
        user: Option<(u32, u32)>,
        mode: SandboxMode,
    ) -> Result<(), VolumeError> {
        let data = self.path();
        if matches!(self.location, DataLocation::MountDisk(_)) && !data.is_dir() {
            return Err(VolumeError::NoVolume(format!(
                "there is no disk at {}",
                data.display()
            )));
        }
        let is_new = !data
            .try_exists()
            .map_err(io_error("find the volume", data))?;
        if is_new
            && let Some(usage) = &self.usage
            && usage
                .exists()
                .map_err(io_error("find the record of", data))?
        {
            return Err(VolumeError::MissingData(data.to_owned()));
        }
        if let DataLocation::Directory { root, .. } = &self.location
            && let Some(parent) = data.parent()
            && let Some(name) = data.file_name()
        {
            let result = files::create_traversable(root, parent).and_then(|()| {
                if self.shared {
                    std::fs::create_dir_all(data)
                } else {
                    sandbox::create_if_missing(parent, Path::new(name), None, mode)
                }
            });
            result.map_err(io_error("make the volume", data))?;
        }
        // A shared volume keeps its first owner: other tasks may be using it.
        let takes_ownership = is_new || !self.shared;
        if takes_ownership && let Some((user, group)) = user {
            chown(data, Some(user), Some(group)).map_err(io_error("hand over the volume", data))?;
        }
        if let Some(usage) = &self.usage {
            usage
                .write(data)
                .map_err(io_error("record the use of", data))?;
        }
        Ok(())
    }
}

/// The persistent volumes among some resources.
///
/// # Errors
/// If a volume has no valid location or container path.
pub(crate) fn persistent_volumes(
    work_dir: &Path,
    resources: &Resources,
) -> Result<Vec<Volume>, VolumeError> {
    let mut volumes = Vec::new();
    for entry in resources.persistent_volumes().entries() {
        let location = DataLocation::for_resource(work_dir, &entry.key)?;
        let volume = entry
            .key
            .disk
            .as_ref()
            .and_then(|disk| disk.volume.as_ref());
        let Some(volume) = volume else {
            continue;
        };
        let path = &volume.container_path;
        let container_path = relative(path).ok_or_else(|| VolumeError::Outside(path.clone()))?;
        let shared = entry.key.shared;
        volumes.push(Volume {
            source: Source::Persistent(PersistentData {
                usage: location.usage_record(work_dir),
                location,
                shared,
            }),
            container_path,
            read_only: volume.mode == VolumeMode::ReadOnly,
        });
    }
    Ok(volumes)
}

/// Permanently moves the data of a volume out of its location, so that a new volume with the same identity starts
/// empty. Idempotent. The caller removes the returned directory, if any, later. `trash_uuid` becomes its name.
///
/// # Errors
/// When the data may still be in its location.
pub(crate) fn destroy(
    work_dir: &Path,
    volume: &[u8],
    trash_uuid: u128,
) -> Result<Option<PathBuf>, VolumeError> {
    let name = uuid::Uuid::from_u128(trash_uuid).hyphenated().to_string();
    let location = DataLocation::for_encoded(work_dir, volume)?;
    if let Some(usage) = location.usage_record(work_dir) {
        usage
            .remove()
            .map_err(io_error("remove the record of", location.data()))?;
    }
    match location {
        DataLocation::Directory { root, data } => {
            if !data
                .try_exists()
                .map_err(io_error("find the volume", &data))?
            {
                return Ok(None);
            }
            let trash = trash_directory(&root);
            std::fs::create_dir_all(&trash).map_err(io_error("make", &trash))?;
            let target = trash.join(name);
            std::fs::rename(&data, &target).map_err(io_error("destroy the volume", &data))?;
            for folder in [data.parent(), Some(&*trash)].into_iter().flatten() {
                files::sync_directory(folder).map_err(io_error("sync", folder))?;
            }
            Ok(Some(target))
        }
        DataLocation::MountDisk(root) => destroy_on_mount_disk(&root, &name),
    }
}

/// Moves everything in a file system into one directory of it.
fn destroy_on_mount_disk(root: &Path, name: &str) -> Result<Option<PathBuf>, VolumeError> {
    let target = root.join(DESTROYED).join(name);
    std::fs::create_dir_all(&target).map_err(io_error("make", &target))?;
    let entries = std::fs::read_dir(root).map_err(io_error("read", root))?;
    for entry in entries {
        let entry = entry.map_err(io_error("read", root))?;
        let file = entry.file_name();
        if is_bookkeeping(&file) {
            continue;
        }
        let from = entry.path();
        std::fs::rename(&from, target.join(&file)).map_err(io_error("destroy", &from))?;
    }
    files::sync_directory(root).map_err(io_error("sync", root))?;
    Ok(Some(target))
}

/// Removes the data of a destroyed volume. Anything that cannot be removed is logged and left for the next start.
pub(crate) fn remove(path: &Path) {
    if let Err(error) = removal::remove(path) {
        let path = path.display();
        tracing::warn!(%path, %error, "cannot remove data of destroyed volume");
    }
}

/// Removes the data of destroyed volumes that an earlier run of the agent left, and records the use of the others.
/// MOUNT disks are left alone, since a task can create any name on them.
pub(crate) fn recover(work_dir: &Path, agent_resources: &Resources) {
    let sources = agent_resources
        .iter()
        .filter_map(|(key, _)| key.disk.as_ref()?.source.as_ref());
    let path_disks = sources
        .filter(|source| source.kind == DiskSourceKind::Path)
        .filter_map(|source| source.root.as_ref().map(Path::new))
        .filter(|root| root.is_absolute());
    for root in std::iter::once(work_dir).chain(path_disks) {
        remove(&trash_directory(root));
        if let Err(error) = usage_record::write_missing(work_dir, &root.join(ROLES)) {
            tracing::warn!(root = %root.display(), %error, "cannot record which volumes are used");
        }
    }
}

/// Whether a directory entry belongs to the agent or the file system, and so is no data of a task.
fn is_bookkeeping(name: &OsStr) -> bool {
    name == DESTROYED || name == LOST_AND_FOUND
}

fn trash_directory(root: &Path) -> PathBuf {
    root.join("volumes").join(DESTROYED)
}

#[cfg(test)]
mod tests {
    use regency_wire::resources::{ResourceFormat, to_wire};

    use super::super::{ReservationRecord, VolumePlan};
    use super::*;

    fn volume(id: &str, source: Option<(&str, &Path)>) -> v1::Resource {
        let source = source.map_or_else(String::new, |(kind, root)| {
            format!(
                r#","source":{{"type":"{kind}","{}":{{"root":"{}"}}}}"#,
                kind.to_lowercase(),
                root.display()
            )
        });
        let json = format!(
            r#"{{"name":"disk","type":"SCALAR","scalar":{{"value":8}},
            "reservations":[{{"type":"DYNAMIC","role":"eng/web"}}],
            "disk":{{"persistence":{{"id":"{id}"}},
            "volume":{{"mode":"RW","container_path":"in/data"}}{source}}}}}"#
        );
        serde_json::from_str(&json).expect("a resource")
    }

    fn resources(volume: &v1::Resource) -> Resources {
        let list = std::slice::from_ref(volume);
        let read = regency_wire::resources::from_wire(list);
        read.expect("a volume").resources
    }

    /// As a task sees them for whom nothing is mounted.
    fn show(work_dir: &Path, sandbox: &Path, resources: &Resources) {
        let volumes = persistent_volumes(work_dir, resources).expect("good volumes");
        let plan = VolumePlan {
            volumes,
            ..VolumePlan::default()
        };
        plan.make_before_fetch(sandbox, None).expect("shown");
    }

    fn bytes(volume: &v1::Resource) -> Vec<u8> {
        let wire = to_wire(
            &resources(volume),
            ResourceFormat::PostReservationRefinement,
            None,
        );
        wire[0].encode_to_vec()
    }

    #[test]
    fn data_outlives_sandboxes_and_goes_when_destroyed() {
        let folder = tempfile::tempdir().expect("a folder");
        let work_dir = folder.path();
        let volume = volume("v", None);
        for (sandbox, before) in [("one", None), ("two", Some("kept")), ("three", None)] {
            let sandbox = work_dir.join(sandbox);
            std::fs::create_dir(&sandbox).expect("a sandbox");
            show(work_dir, &sandbox, &resources(&volume));
            let file = sandbox.join("in/data/file");
            assert_eq!(std::fs::read_to_string(&file).ok().as_deref(), before);
            std::fs::write(&file, "kept").expect("written");
            assert!(work_dir.join("volumes/roles/eng web/v/file").is_file());
            if before.is_some() {
                let trash = destroy(work_dir, &bytes(&volume), 7).expect("destroyed");
                remove(&trash.expect("there was data"));
                let again = destroy(work_dir, &bytes(&volume), 8).expect("nothing to do");
                assert_eq!(again, None);
                let left = std::fs::read_dir(trash_directory(work_dir)).expect("a folder");
                assert_eq!(left.count(), 0);
            }
        }
    }

    #[test]
    fn the_used_volume_of_an_app_is_not_made_again_until_it_is_destroyed() {
        for is_of_earlier_release in [false, true] {
            let folder = tempfile::tempdir().expect("a folder");
            let work_dir = folder.path();
            let [of_app, foreign] = ["db.instance-1.0", "v"].map(|id| volume(id, None));
            let make = |volume: &v1::Resource| {
                let volumes = persistent_volumes(work_dir, &resources(volume)).expect("a volume");
                let Source::Persistent(data) = &volumes[0].source else {
                    panic!("it is persistent");
                };
                data.make(None, SandboxMode::default())
            };
            make(&of_app).expect("new");
            make(&foreign).expect("new");
            if is_of_earlier_release {
                remove(&work_dir.join("used-volumes"));
                recover(work_dir, &Resources::new());
            }
            remove(&work_dir.join("volumes"));
            make(&foreign).expect("as in Mesos");
            assert!(matches!(make(&of_app), Err(VolumeError::MissingData(_))));
            destroy(work_dir, &bytes(&of_app), 7).expect("destroyed");
            make(&of_app).expect("new again");
        }
    }

    #[test]
    fn an_interrupted_removal_on_a_path_disk_is_finished() {
        let work_dir = tempfile::tempdir().expect("a folder");
        let disk = tempfile::tempdir().expect("a folder");
        let volume = volume("v", Some(("PATH", disk.path())));
        let role = disk.path().join("volumes/roles/eng web");
        for id in ["v", "other"] {
            std::fs::create_dir_all(role.join(id)).expect("created");
        }
        let trash = destroy(work_dir.path(), &bytes(&volume), 7).expect("destroyed");
        recover(work_dir.path(), &resources(&volume));
        assert!(!trash.expect("there was data").exists());
        assert!(role.join("other").exists());
    }

    #[test]
    fn tasks_that_run_at_the_same_time_see_one_shared_volume() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut volume = volume("v", None);
        volume.shared = Some(v1::resource::SharedInfo {});
        let sandboxes = ["one", "two"].map(|name| folder.path().join(name));
        for sandbox in &sandboxes {
            std::fs::create_dir(sandbox).expect("a sandbox");
            show(folder.path(), sandbox, &resources(&volume));
        }
        std::fs::write(sandboxes[0].join("in/data/file"), "one").expect("written");
        let read = std::fs::read_to_string(sandboxes[1].join("in/data/file"));
        assert_eq!(read.expect("the same data"), "one");
        let trash = destroy(folder.path(), &bytes(&volume), 7).expect("destroyed");
        remove(&trash.expect("there was data"));
        assert!(!sandboxes[0].join("in/data/file").exists());
    }

    #[test]
    fn disks_of_their_own_hold_their_volumes() {
        let folder = tempfile::tempdir().expect("a folder");
        let work_dir = folder.path().join("work");
        let disk = folder.path().join("disk");
        std::fs::create_dir(&disk).expect("a disk");
        for (kind, data) in [("PATH", "volumes/roles/eng web/v"), ("MOUNT", "")] {
            let volume = volume("v", Some((kind, &disk)));
            let sandbox = work_dir.join(kind);
            std::fs::create_dir_all(&sandbox).expect("a sandbox");
            show(&work_dir, &sandbox, &resources(&volume));
            let link = std::fs::read_link(sandbox.join("in/data")).expect("a link");
            assert_eq!(link, disk.join(data));
            std::fs::write(link.join("file"), "kept").expect("written");
            let trash = destroy(&work_dir, &bytes(&volume), 7).expect("destroyed");
            assert!(!link.join("file").exists());
            remove(&trash.expect("there was data"));
        }
    }

    #[test]
    fn an_inventory_has_the_recorded_volumes_and_the_known_ones_with_data() {
        let folder = tempfile::tempdir().expect("a folder");
        let directory = crate::store::work_dir::WorkDirectory::open(folder.path()).expect("free");
        for id in ["recorded", "missed"] {
            let data = directory.root().join("volumes/roles/eng web").join(id);
            std::fs::create_dir_all(data.join("rows")).expect("made");
        }
        let encoded = |id| ::bytes::Bytes::from(bytes(&volume(id, None)));
        let known = ["recorded", "missed", "destroyed"].map(encoded);
        let record = ReservationRecord::new(directory.paths());
        assert_eq!(record.inventory(&known).expect("no file"), None);
        let sent = regency_rpc::proto::regency::agent::v1::Reservations {
            resources: ["recorded", "unused"].map(encoded).into(),
        };
        record.store(&sent.encode_to_vec()).expect("written");
        let reported = record.inventory(&known).expect("readable").expect("stored");
        assert_eq!(
            reported.resources,
            ["recorded", "unused", "missed"].map(encoded)
        );
    }

    #[test]
    fn nothing_outside_is_touched() {
        let folder = tempfile::tempdir().expect("a folder");
        for bad in ["..", "a/b", ""] {
            let volume = volume(bad, None);
            let error = destroy(folder.path(), &bytes(&volume), 7).expect_err(bad);
            assert!(matches!(error, VolumeError::NoVolume(_)), "{error}");
        }
        for (path, is_inside) in [
            ("/etc", false),
            ("a/../../x", false),
            ("", false),
            ("a", true),
        ] {
            let mut volume = volume("v", None);
            let mount = volume.disk.as_mut().and_then(|disk| disk.volume.as_mut());
            path.clone_into(&mut mount.expect("a volume").container_path);
            let found = persistent_volumes(folder.path(), &resources(&volume));
            assert_eq!(found.is_ok(), is_inside, "{path}");
        }
    }
}
