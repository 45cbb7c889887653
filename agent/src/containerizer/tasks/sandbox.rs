//! Creation of the sandbox of a task or an executor, with its `latest` link and its volumes.
//!
//! A *sandbox* is the working directory of a container. Owners and users are pairs of uid and gid.
//!
//! ```text
//! runs/CONTAINER                     the sandbox of an executor, or of a task without one
//! runs/latest                        a link to the newest of them
//! runs/CONTAINER/containers/NESTED   the sandbox of a task of a group
//! runs/CONTAINER/tasks/TASK          a link to that
//! ```

use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use regency_agent_core::Launch;

use crate::containerizer::launcher::SetupError;
use crate::containerizer::volumes::{MountMethod, VolumePlan};
use crate::os::files;
use crate::store::sandbox::{self, SandboxMode};
use crate::store::work_dir::container_name;

/// A sandbox to create, with everything that must be in it before the process starts.
#[derive(Debug)]
pub(super) struct SandboxPlan {
    /// Its directory.
    pub(super) path: PathBuf,
    /// Its owner; `None` for the user the agent runs as.
    pub(super) owner: Option<(u32, u32)>,
    /// The user of the command, which may differ from the owner.
    pub(super) user: Option<(u32, u32)>,
    pub(super) link: SandboxLink,
    /// The volumes in it.
    pub(super) volumes: VolumePlan,
}

/// A symbolic link to a sandbox.
#[derive(Debug)]
pub(super) struct SandboxLink {
    path: PathBuf,
    target: PathBuf,
}

impl SandboxPlan {
    /// Creates the directory, its link, and the volumes that do not depend on fetched files.
    ///
    /// # Errors
    /// Any I/O error, or if a volume cannot be provided.
    pub(super) fn make(&self, work_dir: &Path) -> Result<(), SetupError> {
        self.make_directory(work_dir)
            .map_err(SetupError::file("make the sandbox", &self.path))?;
        Ok(self.volumes.make_before_fetch(&self.path, self.user)?)
    }

    fn make_directory(&self, work_dir: &Path) -> io::Result<()> {
        let mode = self.volumes.rules.mode;
        // A Docker image may switch to any user, so its sandbox is made readable to all, and the permissions of `runs`
        // keep the machine's other users out. A task of a group needs none of that, since it always runs as the owner
        // of its sandbox; `runs` is `None` for it.
        let runs = self.path.parent().filter(|it| it.ends_with("runs"));
        if let Some(runs) = runs {
            // An earlier task with this id, perhaps of another user, may have left such a readable sandbox.
            sandbox::close_earlier_runs(runs)?;
        }
        create(work_dir, &self.path, self.owner, mode)?;
        replace_symlink(work_dir, &self.link.path, &self.link.target)?;
        match runs {
            Some(runs) if self.volumes.method == MountMethod::Docker => {
                sandbox::open_to_container(runs, &self.path, mode)
            }
            _ => Ok(()),
        }
    }

    /// Sets up the remaining volumes, after the fetch.
    ///
    /// # Errors
    /// If a volume cannot be provided.
    pub(super) fn complete(&self) -> Result<(), SetupError> {
        self.volumes.relink_secrets(&self.path, self.user)?;
        Ok(self.volumes.make_after_fetch(&self.path, self.user)?)
    }
}

/// The `latest` link to this sandbox.
pub(super) fn latest_link(path: &Path) -> SandboxLink {
    let name = path.file_name().map(PathBuf::from).unwrap_or_default();
    SandboxLink {
        path: path.with_file_name("latest"),
        target: name,
    }
}

/// The link to the sandbox of a task.
pub(super) fn task_link(launch: &Launch, sandbox: &Path) -> SandboxLink {
    if launch.parent.is_none() {
        return latest_link(sandbox);
    }
    let executor_sandbox = sandbox.ancestors().nth(2).unwrap_or(sandbox);
    SandboxLink {
        path: executor_sandbox
            .join("tasks")
            .join(launch.id.key.task.as_str()),
        target: Path::new("../containers").join(container_name(launch.container)),
    }
}

fn create(
    work_dir: &Path,
    path: &Path,
    owner: Option<(u32, u32)>,
    mode: SandboxMode,
) -> io::Result<()> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    files::create_traversable(work_dir, parent)?;
    sandbox::create_if_missing(parent, Path::new(name), owner, mode)
}

/// Creates or atomically replaces a symlink.
fn replace_symlink(work_dir: &Path, link: &Path, target: &Path) -> io::Result<()> {
    let Some(folder) = link.parent() else {
        return Ok(());
    };
    files::create_traversable(work_dir, folder)?;
    // Named after the container, since the link's own name may already have the maximum length.
    let name = target.file_name().unwrap_or_default();
    let temporary_link = folder.join(format!(".{}", name.to_string_lossy()));
    match std::fs::remove_file(&temporary_link) {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    symlink(target, &temporary_link)?;
    std::fs::rename(&temporary_link, link)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn the_sandbox_of_a_container_stays_closed_when_its_task_id_is_used_again() {
        let folder = tempfile::tempdir().expect("a folder");
        let runs = folder.path().join("executors/t/runs");
        let make = |name: &str, method| {
            let path = runs.join(name);
            let plan = SandboxPlan {
                link: latest_link(&path),
                path,
                owner: None,
                user: None,
                volumes: VolumePlan {
                    method,
                    ..VolumePlan::default()
                },
            };
            plan.make(folder.path()).expect("a sandbox");
        };
        let mode = |name| runs.join(name).metadata().expect("a directory").mode() & 0o777;
        make("image", MountMethod::Docker);
        assert_eq!([".", "image"].map(mode), [0o750, 0o755]);
        make("command", MountMethod::Linked);
        assert_eq!([".", "image", "command"].map(mode), [0o751, 0o750, 0o750]);
    }

    #[test]
    fn latest_is_the_newest_run() {
        let folder = tempfile::tempdir().expect("a folder");
        let runs = folder.path().join("executors/t/runs");
        for name in ["one", "two"] {
            let path = runs.join(name);
            let plan = SandboxPlan {
                link: latest_link(&path),
                path,
                owner: None,
                user: None,
                volumes: VolumePlan::default(),
            };
            plan.make(folder.path()).expect("a sandbox");
            let latest = std::fs::read_link(runs.join("latest")).expect("a link");
            assert_eq!(latest, Path::new(name));
        }
        assert!(runs.join("one").is_dir());
    }
}
