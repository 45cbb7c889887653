//! Setup of a container's volumes: the directories and links that the agent creates before the container starts, and
//! the mounts that it leaves to the *shim*, the process that starts and supervises the container's command.
//!
//! A volume makes a *source* appear at a path in the container. The source is one of these:
//!
//! - a path on the host, or in the container's own sandbox;
//! - a path in the sandbox of the container's *parent*, which for a task in a group is the group's executor;
//! - a persistent volume, or a path in one;
//! - a secret, or a volume that Docker manages.
//!
//! The agent uses a `VolumePlan` in this order:
//!
//! 1. `make_before_fetch` sets up most volumes, as soon as the sandbox exists.
//! 2. The agent fetches the task's URIs into the sandbox. `relink_secrets` restores links that this has overwritten.
//! 3. `make_after_fetch` sets up the volumes whose source is in the own sandbox, and so may be a fetched file.
//! 4. `fill_secret` writes those config files of the task that are provided as secret volumes.
//! 5. `check_sources` looks for forbidden symlinks before Docker, or a later container of the task, uses the volumes.
//!
//! A *built-in* executor is part of the agent: it has a sandbox, but no process. Throughout this file, `user` is the
//! container's uid and gid, or `None` for the agent's user.

use std::fs::Metadata;
use std::io;
use std::path::Path;
use std::sync::Arc;

use cap_std::ambient_authority;
use cap_std::fs::{Dir, MetadataExt as _, OpenOptions, PermissionsExt};
use regency_resources::Resources;
use regency_wire::v1;

use super::error::{MountError, VolumeSetupError};
use super::rules::resolve_symlinks;
use super::{
    Source, Volume, VolumeConsumer, VolumeRules, parse_volumes, persistent_volumes,
    redirect_into_persistent_volume,
};
use crate::containerizer::isolation::Isolator;
use crate::containerizer::launcher::LaunchContext;
use crate::containerizer::launcher::command::SpecError;
use crate::os::files;
use crate::shim::protocol::confinement::Mount;
use crate::store::sandbox::SandboxMode;

/// The directories in which the agent keeps the sandboxes of a group's tasks, and the links to them. No volume may take
/// them over.
const RESERVED_DIRECTORIES: [&str; 2] = ["containers", "tasks"];
/// Lets others read a directory.
const OPEN_TO_OTHERS: u32 = 0o055;

/// The means by which volumes appear in a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum MountMethod {
    /// By links in the sandbox.
    #[default]
    Linked,
    /// Mounted by the shim, in a mount namespace of the container's own.
    Mounted,
    /// Mounted by Docker, which creates the mount points itself.
    Docker,
}

/// The volumes of a container.
#[derive(Debug, Clone, Default)]
pub(crate) struct VolumePlan {
    pub(crate) volumes: Vec<Volume>,
    pub(crate) method: MountMethod,
    pub(crate) rules: Arc<VolumeRules>,
    /// Whether the volumes belong to the built-in executor of a task group.
    pub(crate) is_for_built_in_executor: bool,
}

impl VolumePlan {
    /// Plans the volumes that a container requests, and the persistent volumes among its resources.
    ///
    /// # Errors
    /// When a volume is invalid or not allowed.
    pub(crate) fn new(
        context: &LaunchContext,
        container: Option<&v1::ContainerInfo>,
        resources: &Resources,
        consumer: VolumeConsumer,
    ) -> Result<Self, SpecError> {
        let persistent = persistent_volumes(context.paths.root(), resources);
        let persistent = persistent.map_err(|error| SpecError::Volumes(error.to_string()))?;
        let declared = container.map(|it| parse_volumes(it, consumer)).transpose();
        let declared = declared.map_err(|error| SpecError::Volumes(error.to_string()))?;
        let declared = declared.into_iter().flatten();
        let mut volumes = persistent.clone();
        volumes.extend(declared.map(|it| redirect_into_persistent_volume(it, &persistent)));
        let method = if consumer.is_docker() {
            MountMethod::Docker
        } else if context.isolation.has(Isolator::FilesystemLinux) {
            MountMethod::Mounted
        } else {
            MountMethod::Linked
        };
        Ok(Self {
            volumes,
            method,
            rules: Arc::clone(&context.volume_rules),
            is_for_built_in_executor: false,
        })
    }

    /// Creates the volumes' missing sources, and their mount points or symlinks. `user` is the container's user. When
    /// called again after the disk was full, continues where it stopped.
    ///
    /// # Errors
    /// When a volume cannot be provided.
    pub(crate) fn make_before_fetch(
        &self,
        sandbox: &Path,
        user: Option<(u32, u32)>,
    ) -> Result<(), VolumeSetupError> {
        let volumes = self.volumes.iter();
        self.make_each(
            volumes.filter(|it| !matches!(it.source, Source::OwnSandbox(_))),
            sandbox,
            user,
        )
    }

    /// As [`Self::make_before_fetch`], for the volumes whose source is in the sandbox. Call it after the fetch.
    ///
    /// # Errors
    /// If a volume cannot be provided.
    pub(crate) fn make_after_fetch(
        &self,
        sandbox: &Path,
        user: Option<(u32, u32)>,
    ) -> Result<(), VolumeSetupError> {
        let volumes = self.volumes.iter();
        self.make_each(
            volumes.filter(|it| matches!(it.source, Source::OwnSandbox(_))),
            sandbox,
            user,
        )
    }

    /// Restores the symlinks to secrets that fetched files have replaced. The secret thus wins over a fetched file
    /// of the same name, as it does when it is mounted.
    ///
    /// # Errors
    /// If a volume cannot be provided.
    pub(crate) fn relink_secrets(
        &self,
        sandbox: &Path,
        user: Option<(u32, u32)>,
    ) -> Result<(), VolumeSetupError> {
        for volume in &self.volumes {
            if let (Source::Secret(file), MountMethod::Linked) = (&volume.source, self.method) {
                remove_if_present(sandbox, &volume.container_path).map_err(|error| {
                    VolumeSetupError::new(volume, &file.path(sandbox), error.into())
                })?;
                self.make_each(std::iter::once(volume), sandbox, user)?;
            }
        }
        Ok(())
    }

    /// Replaces the content of the secret file at `container_path`, before a container mounts it.
    ///
    /// # Errors
    /// Any I/O error, or when there is no such volume.
    pub(crate) fn fill_secret(
        &self,
        sandbox: &Path,
        user: Option<(u32, u32)>,
        container_path: &Path,
        text: &str,
        is_executable: bool,
    ) -> io::Result<()> {
        let volume = self
            .volumes
            .iter()
            .rfind(|it| it.container_path == container_path);
        let Some(Source::Secret(mut file)) = volume.map(|it| it.source.clone()) else {
            return Err(io::ErrorKind::NotFound.into());
        };
        file.data = text.to_owned().into();
        file.write(sandbox, user, self.method == MountMethod::Docker)?;
        if is_executable {
            file.make_executable(sandbox)?;
        }
        Ok(())
    }

    /// Checks the volumes of a container that starts while a *sidecar*, a helper container of the same task, already
    /// runs. Sources that the sidecar can replace are refused. Otherwise it could turn one into a symlink after
    /// [`Self::check_sources`], and make Docker mount a host path that is not allowed.
    ///
    /// # Errors
    /// When Docker would mount such a source.
    pub(crate) fn check_beside_sidecars(&self) -> Result<(), SpecError> {
        let are_host_paths_restricted = self.rules.allowed.is_some();
        if self.method != MountMethod::Docker || !are_host_paths_restricted {
            return Ok(());
        }
        for volume in &self.volumes {
            // An empty path means the whole sandbox or persistent volume, which a sidecar cannot replace.
            if let Source::OwnSandbox(path) | Source::InPersistent(_, path) = &volume.source
                && !path.as_os_str().is_empty()
            {
                return Err(SpecError::ReplaceableVolume(volume.container_path.clone()));
            }
        }
        Ok(())
    }

    /// Links this plan's persistent volumes into an executor's sandbox, replacing the links of tasks that have ended.
    ///
    /// # Errors
    /// If a volume cannot be provided.
    pub(crate) fn link_into_executor_sandbox(
        &self,
        sandbox: &Path,
        user: Option<(u32, u32)>,
    ) -> anyhow::Result<()> {
        let root = Dir::open_ambient_dir(sandbox, ambient_authority())?;
        for volume in &self.volumes {
            let target = &volume.container_path;
            let links_elsewhere = root
                .read_link_contents(target)
                .is_ok_and(|linked| Some(linked) != volume.source.path(sandbox));
            if links_elsewhere {
                root.remove_file(target)?;
            }
        }
        let link_plan = Self {
            method: MountMethod::Linked,
            ..self.clone()
        };
        Ok(link_plan.make_before_fetch(sandbox, user)?)
    }

    fn make_each<'a>(
        &self,
        volumes: impl Iterator<Item = &'a Volume>,
        sandbox: &Path,
        user: Option<(u32, u32)>,
    ) -> Result<(), VolumeSetupError> {
        for volume in volumes {
            // A volume of Docker has no path on the host, and needs no setup.
            let Some(source) = volume.source.path(sandbox) else {
                continue;
            };
            let setup_error = |error| VolumeSetupError::new(volume, &source, error);
            self.make_source(volume, sandbox, user)
                .map_err(setup_error)?;
            match self.method {
                MountMethod::Docker => {}
                MountMethod::Mounted => {
                    make_mount_point(volume, &source, sandbox).map_err(setup_error)?
                }
                MountMethod::Linked => link(volume, &source, sandbox).map_err(setup_error)?,
            }
        }
        Ok(())
    }

    /// Checks the sources again: fetched files may have added symlinks, which Docker follows as root.
    ///
    /// # Errors
    /// If a source resolves to a forbidden path.
    pub(crate) fn check_sources(&self, sandbox: &Path) -> Result<(), VolumeSetupError> {
        let check = |volume: &Volume, source: &Path| match &volume.source {
            Source::Host(_) => self.rules.check_host_path(source, volume.read_only),
            Source::OwnSandbox(_) if leads_out_of(source, sandbox)? => {
                Err(MountError::LinkOutOfSandbox)
            }
            Source::InPersistent(data, _) if leads_out_of(source, data.path())? => {
                Err(MountError::LinkOutOfPersistentVolume)
            }
            _ => Ok(()),
        };
        for volume in &self.volumes {
            if let Some(source) = volume.source.path(sandbox) {
                check(volume, &source)
                    .map_err(|error| VolumeSetupError::new(volume, &source, error))?;
            }
        }
        Ok(())
    }

    /// Returns the plan for a built-in executor. It runs no process that could have mounts: its tasks reach the volumes
    /// through volumes of their own.
    ///
    /// # Errors
    /// When a volume would replace a directory of the agent.
    pub(crate) fn for_built_in_executor(self) -> Result<Self, SpecError> {
        for volume in &self.volumes {
            // Both the source and the container path must stay out of the reserved directories. This selects the source
            // if it breaks that rule, so that the error names the path at fault.
            let path = match &volume.source {
                Source::OwnSandbox(source) if is_reserved(source) => source,
                _ => &volume.container_path,
            };
            if is_reserved(path) {
                return Err(SpecError::Volumes(format!(
                    "a volume of the executor names '{}', where the agent keeps the sandboxes of its tasks; use another path",
                    path.display()
                )));
            }
        }
        Ok(Self {
            method: MountMethod::Linked,
            is_for_built_in_executor: true,
            ..self
        })
    }

    /// Returns the mounts for the shim.
    pub(crate) fn mounts(&self, sandbox: &Path) -> Vec<Mount> {
        if self.method != MountMethod::Mounted {
            return Vec::new();
        }
        let mounts = self.volumes.iter().filter_map(|volume| {
            let source = volume.source.path(sandbox)?;
            // Only the agent can change this part of the path. The shim opens the rest as the container's user.
            let trusted_base = match &volume.source {
                Source::OwnSandbox(_) => sandbox,
                Source::ParentSandbox(_) => super::executor_sandbox(sandbox),
                Source::Persistent(data) | Source::InPersistent(data, _) => data.path(),
                Source::Secret(_) => &source,
                Source::Host(_) | Source::Docker(_) => Path::new("/"),
            };
            Some(Mount {
                checked_below: self
                    .rules
                    .checks_permissions
                    .then(|| trusted_base.to_owned()),
                source,
                // `join` leaves an absolute path unchanged.
                target: sandbox.join(&volume.container_path),
                read_only: volume.read_only,
            })
        });
        mounts.collect()
    }

    /// Whether the source exists and is left as it is, because it was fetched or holds data of an earlier task. The
    /// sources of a built-in executor are always set up, as directories that its tasks can share.
    fn keeps_existing_source(&self, volume: &Volume, sandbox: &Path) -> bool {
        let may_exist = |path: std::path::PathBuf| path.try_exists().unwrap_or(true);
        !self.is_for_built_in_executor && volume.source.path(sandbox).is_some_and(may_exist)
    }

    fn make_source(
        &self,
        volume: &Volume,
        sandbox: &Path,
        user: Option<(u32, u32)>,
    ) -> Result<(), MountError> {
        let mode = self.rules.mode;
        match &volume.source {
            Source::InPersistent(data, path) => {
                if !self.keeps_existing_source(volume, sandbox) {
                    make_directory(data.path(), path, user, None)?;
                }
            }
            Source::OwnSandbox(path) => {
                if !self.keeps_existing_source(volume, sandbox) {
                    // A built-in executor's sandbox is that of a task group, so the directory needs an explicit mode.
                    let mode_in_group_sandbox = self.is_for_built_in_executor.then_some(mode);
                    make_directory(sandbox, path, user, mode_in_group_sandbox)?;
                }
            }
            // A reserved directory is never created here; if it is missing, the volume fails.
            Source::ParentSandbox(path) if is_reserved(path) => {}
            Source::ParentSandbox(path) => {
                make_directory(super::executor_sandbox(sandbox), path, user, Some(mode))?
            }
            Source::Persistent(data) => data.make(user, mode)?,
            Source::Secret(file) => {
                let is_for_docker = self.method == MountMethod::Docker;
                file.write(sandbox, user, is_for_docker)?;
                if !is_for_docker && volume.container_path.is_relative() {
                    make_parents(sandbox, &volume.container_path, user)?;
                }
            }
            Source::Host(path) => {
                self.rules.check_host_path(path, volume.read_only)?;
                // Docker's daemon makes what is missing.
                if self.method != MountMethod::Docker {
                    self.rules.ensure_host_path_exists(path)?;
                }
            }
            Source::Docker(_) => {}
        }
        Ok(())
    }
}

/// Whether `path` is outside of `directory` once symlinks are followed.
fn leads_out_of(path: &Path, directory: &Path) -> Result<bool, MountError> {
    Ok(!resolve_symlinks(path)?.starts_with(resolve_symlinks(directory)?))
}

fn remove_if_present(sandbox: &Path, file: &Path) -> io::Result<()> {
    let root = Dir::open_ambient_dir(sandbox, ambient_authority());
    match root.and_then(|root| root.remove_file(file)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

fn is_reserved(path: &Path) -> bool {
    RESERVED_DIRECTORIES
        .iter()
        .any(|name| path.starts_with(name))
}

/// Creates the directory `path` below `base`, which is a sandbox or a persistent volume, and makes `user` its owner.
/// Nothing is created through a symlink that leads out of `base`.
///
/// Without a `mode`, the directory gets the default permissions. Callers pass one for the sandbox of a task group: all
/// users can traverse that sandbox, and could otherwise enter the directory.
fn make_directory(
    base: &Path,
    path: &Path,
    user: Option<(u32, u32)>,
    mode: Option<SandboxMode>,
) -> io::Result<()> {
    // A link at the top of the sandbox is a volume of the executor that its tasks share. It is left as it is.
    let is_top_level_link = path.components().count() == 1 && base.join(path).is_symlink();
    if is_top_level_link && base.join(path).is_dir() {
        return Ok(());
    }

    let root = Dir::open_ambient_dir(base, ambient_authority())?;
    if let Some(parent) = path.parent() {
        files::create_traversable_in(&root, parent)?;
    }
    match mode {
        Some(mode) => mode.create_if_missing(&root, path)?,
        None => root.create_dir_all(path)?,
    }

    let Some(user) = user else { return Ok(()) };
    let metadata = root.metadata(path)?;
    // If tasks of several users share the directory, its previous owner must still be able to read it.
    let (uid, _) = user;
    let belongs_to_other_user = metadata.uid() != uid && metadata.uid() != 0;
    if belongs_to_other_user {
        root.set_permissions(
            path,
            PermissionsExt::from_mode(metadata.mode() | OPEN_TO_OTHERS),
        )?;
    }
    files::chown_directory(&root.open_dir(path)?, user)
}

/// Creates the missing directories above a file for the task's user, who may want to write beside it, as in `.ssh`.
fn make_parents(sandbox: &Path, file: &Path, user: Option<(u32, u32)>) -> io::Result<()> {
    let missing: Vec<_> = file
        .ancestors()
        .skip(1)
        .take_while(|it| !sandbox.join(it).exists())
        .collect();
    missing
        .into_iter()
        .rev()
        .try_for_each(|it| make_directory(sandbox, it, user, None))
}

/// Creates the mount point: a directory or a file, like the source.
fn make_mount_point(volume: &Volume, source: &Path, sandbox: &Path) -> Result<(), MountError> {
    let target = &volume.container_path;
    let is_directory = std::fs::metadata(source)?.is_dir();
    if target.is_absolute() {
        // Nothing is created outside of the sandbox, since the container shares the host's root file system (Mesos).
        let is_same_kind = |metadata: Metadata| metadata.is_dir() == is_directory;
        if !std::fs::metadata(target).is_ok_and(is_same_kind) {
            return Err(MountError::MountPointMissing {
                path: target.clone(),
                kind: if is_directory { "directory" } else { "file" },
            });
        }
        return Ok(());
    }
    let root = Dir::open_ambient_dir(sandbox, ambient_authority())?;
    if let Some(parent) = target.parent() {
        files::create_traversable_in(&root, parent)?;
    }
    if is_directory {
        root.create_dir_all(target)?;
    } else {
        root.open_with(target, OpenOptions::new().append(true).create(true))?;
    }
    Ok(())
}

/// Creates a symlink to a volume's source. Symlinks cannot enforce read-only access, so a read-only path of the host
/// or of the own sandbox is refused. Sources that the agent manages are linked even if they are read-only.
fn link(volume: &Volume, source: &Path, sandbox: &Path) -> Result<(), MountError> {
    let target = &volume.container_path;
    let is_agent_managed = matches!(
        volume.source,
        Source::Persistent(_)
            | Source::InPersistent(..)
            | Source::ParentSandbox(_)
            | Source::Secret(_)
    );
    let can_link = target.is_relative() && (is_agent_managed || !volume.read_only);
    if !can_link {
        return Err(MountError::NeedsMountNamespace);
    }
    let root = Dir::open_ambient_dir(sandbox, ambient_authority())?;
    if let Some(parent) = target.parent() {
        files::create_traversable_in(&root, parent)?;
    }
    Ok(files::link(source, &root, target)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    impl VolumePlan {
        fn make_all(&self, sandbox: &Path, user: Option<(u32, u32)>) -> anyhow::Result<()> {
            self.make_before_fetch(sandbox, user)?;
            Ok(self.make_after_fetch(sandbox, user)?)
        }
    }

    fn volume(source: Source, target: &str) -> Volume {
        Volume {
            source,
            container_path: target.into(),
            read_only: false,
        }
    }

    fn plan(method: MountMethod, volumes: Vec<Volume>) -> VolumePlan {
        VolumePlan {
            volumes,
            method,
            ..VolumePlan::default()
        }
    }

    #[test]
    fn what_one_task_leaves_the_other_finds() {
        let parent = tempfile::tempdir().expect("a folder");
        let shared = volume(Source::ParentSandbox("both".into()), "in/data");
        let plan = plan(MountMethod::Linked, vec![shared]);
        for (name, expected) in [("one", None), ("two", Some("kept"))] {
            let sandbox = parent.path().join("containers").join(name);
            std::fs::create_dir_all(&sandbox).expect("a sandbox");
            for _ in 0..2 {
                plan.make_all(&sandbox, None).expect("shown");
            }
            let file = sandbox.join("in/data/file");
            assert_eq!(std::fs::read_to_string(&file).ok().as_deref(), expected);
            std::fs::write(&file, "kept").expect("written");
        }
        assert!(parent.path().join("both/file").is_file());
        assert_eq!(plan.mounts(parent.path()), []);
    }

    #[test]
    fn what_is_mounted_has_a_place_of_its_kind() {
        let folder = tempfile::tempdir().expect("a folder");
        let sandbox = folder.path().join("sandbox");
        let file = folder.path().join("file");
        std::fs::create_dir(&sandbox).expect("a sandbox");
        std::fs::write(&file, "").expect("written");
        let volumes = vec![
            volume(Source::Host(folder.path().into()), "a/directory"),
            volume(Source::Host(file.clone()), "a/file"),
            volume(Source::OwnSandbox("own".into()), "/tmp"),
        ];
        let plan = plan(MountMethod::Mounted, volumes);
        for _ in 0..2 {
            plan.make_all(&sandbox, None).expect("made");
        }
        assert!(sandbox.join("a/directory").is_dir() && sandbox.join("a/file").is_file());
        assert!(sandbox.join("own").is_dir());
        let mounts = plan.mounts(&sandbox);
        let targets: Vec<_> = mounts.iter().map(|mount| mount.target.as_path()).collect();
        let in_sandbox = [sandbox.join("a/directory"), sandbox.join("a/file")];
        assert_eq!(targets, [&in_sandbox[0], &in_sandbox[1], Path::new("/tmp")]);
        assert_eq!(mounts[1].source, file);
    }

    #[test]
    fn directories_of_the_machine_are_made_only_where_that_is_allowed() {
        let folder = tempfile::tempdir().expect("a folder");
        let sandbox = folder.path().join("sandbox");
        std::fs::create_dir(&sandbox).expect("a sandbox");
        let missing = folder.path().join("data/new");
        let volume = volume(Source::Host(missing.clone()), "c");
        let mut plan = plan(MountMethod::Mounted, vec![volume]);
        let error = plan.make_all(&sandbox, None).expect_err("it is missing");
        let error = format!("{error:#}");
        assert!(
            error.contains("--host-path-volume-force-creation"),
            "{error}"
        );
        Arc::make_mut(&mut plan.rules).creatable = vec![folder.path().join("dat")];
        plan.make_all(&sandbox, None)
            .expect_err("another directory");
        Arc::make_mut(&mut plan.rules).creatable = vec![folder.path().join("data")];
        plan.make_all(&sandbox, None).expect("it may be made");
        assert!(missing.is_dir());
        plan.method = MountMethod::Linked;
        plan.volumes[0].read_only = true;
        plan.make_all(&sandbox, None)
            .expect_err("a link can be written through");
    }

    #[test]
    fn a_fetched_file_does_not_replace_a_linked_secret() {
        let folder = tempfile::tempdir().unwrap();
        let sandbox = folder.path().join("executor/runs/one");
        std::fs::create_dir_all(&sandbox).unwrap();
        let file = super::super::secret::SecretFile {
            index: 0,
            data: "secret".into(),
        };
        let plan = plan(
            MountMethod::Linked,
            vec![volume(Source::Secret(file), "conf/key")],
        );
        plan.make_before_fetch(&sandbox, None).unwrap();
        let path = sandbox.join("conf/key");
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, "sample").unwrap();
        plan.relink_secrets(&sandbox, None).unwrap();
        assert_eq!(std::fs::read_to_string(path).unwrap(), "secret");
    }
}
