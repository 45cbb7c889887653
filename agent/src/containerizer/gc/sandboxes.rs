//! Listing and removal of the sandboxes in the work directory.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::Context;
use regency_agent_core::DurableState;

use crate::containerizer::volumes::remove_secrets;
use crate::metrics;
use crate::os::removal;
use crate::store::work_dir::{Paths, container_name, secrets_beside};

/// A sandbox that was found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Sandbox {
    pub(crate) path: PathBuf,
    /// The id of its container.
    pub(crate) container: String,
    /// The latest modification time of the sandbox and its direct entries.
    pub(super) mtime: SystemTime,
}

/// Removes all sandboxes except those of the `needed` containers.
///
/// # Errors
/// When the sandboxes cannot be listed.
pub(crate) fn free(paths: &Paths, needed: &BTreeSet<String>) -> anyhow::Result<()> {
    let sandboxes = find(paths.root()).context("cannot look for sandboxes")?;
    let unused = sandboxes
        .iter()
        .filter(|sandbox| !needed.contains(&sandbox.container));
    unused.for_each(remove);
    Ok(())
}

/// Containers whose sandboxes are needed.
pub(crate) fn in_use(durable: &DurableState) -> BTreeSet<String> {
    let tasks = durable.tasks.values();
    let tasks = tasks.flat_map(|task| [Some(task.launch.container), task.launch.parent]);
    let executors = durable.executors.values();
    let executors = executors.map(|executor| Some(executor.container));
    let containers = tasks.chain(executors).flatten();
    containers.map(container_name).collect()
}

/// The sandboxes of tasks and executors, those of any id that this agent had.
pub(crate) fn find(work_dir: &Path) -> io::Result<Vec<Sandbox>> {
    let mut sandboxes = Vec::new();
    for agent in folders(&work_dir.join("slaves"))? {
        for framework in folders(&agent.join("frameworks"))? {
            for executor in folders(&framework.join("executors"))? {
                for path in folders(&executor.join("runs"))? {
                    sandboxes.extend(sandbox(path)?);
                }
            }
        }
    }
    Ok(sandboxes)
}

/// The subdirectories of a directory, without symlinks; empty if it does not exist.
pub(crate) fn folders(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match std::fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut folders = Vec::new();
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            folders.push(entry.path());
        }
    }
    Ok(folders)
}

/// Reads the sandbox at `path`; `None` when it no longer exists.
fn sandbox(path: PathBuf) -> io::Result<Option<Sandbox>> {
    let read = || -> io::Result<SystemTime> {
        let mut mtime = path.symlink_metadata()?.modified()?;
        for entry in std::fs::read_dir(&path)? {
            mtime = mtime.max(entry?.metadata()?.modified()?);
        }
        Ok(mtime)
    };
    match read() {
        Ok(mtime) => Ok(Some(Sandbox {
            container: path
                .file_name()
                .map(|name| name.to_string_lossy().into_owned())
                .unwrap_or_default(),
            path,
            mtime,
        })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Removes a sandbox, and its parents if they become empty. Symlinks are not followed: some lead to persistent volumes.
pub(super) fn remove(sandbox: &Sandbox) {
    // A container's secret files are normally gone by now. They are left only if its checkpoints were deleted.
    remove_secrets(&secrets_beside(&sandbox.path));
    let outcome = removal::remove(&sandbox.path);
    let result = if outcome.is_ok() {
        "succeeded"
    } else {
        "failed"
    };
    ::metrics::counter!(metrics::SANDBOX_REMOVALS_TOTAL, metrics::RESULT => result).increment(1);
    match outcome {
        Ok(()) => tracing::info!(sandbox = %sandbox.path.display(), "removed an old sandbox"),
        Err(error) => {
            tracing::warn!(sandbox = %sandbox.path.display(), %error, "cannot remove an old sandbox");
            return;
        }
    }
    if let Some(runs) = sandbox.path.parent() {
        remove_empty_parents(runs);
    }
}

/// Cleans up above a removed sandbox: the link `latest` if it led there, and the directories that are now empty.
fn remove_empty_parents(runs: &Path) {
    let latest = runs.join("latest");
    let is_dangling = latest.is_symlink() && !latest.exists();
    if is_dangling && let Err(error) = std::fs::remove_file(&latest) {
        tracing::debug!(link = %latest.display(), %error, "cannot remove link to sandbox");
    }
    // The four levels of …/FRAMEWORK/executors/EXECUTOR/runs, until a directory is not empty.
    for folder in runs.ancestors().take(4) {
        if std::fs::remove_dir(folder).is_err() {
            return;
        }
    }
}

/// Marks the end of a sandbox's use: its age counts from now.
pub(crate) fn mark_ended(sandbox: &Path) {
    let touch = || std::fs::File::open(sandbox)?.set_modified(SystemTime::now());
    match touch() {
        Ok(()) => {}
        // The launch never began, or the task used its executor's sandbox.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => {
            tracing::warn!(sandbox = %sandbox.display(), %error, "cannot record when a sandbox became unused");
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::os::unix::fs::symlink;
    use std::time::Duration;

    use super::*;

    pub(crate) const RUNS: &str = "slaves/S0/frameworks/F/executors/E/runs";

    pub(crate) fn work_dir(containers: &[&str]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a folder");
        for container in containers {
            let sandbox = dir.path().join(RUNS).join(container);
            std::fs::create_dir_all(&sandbox).expect("a writable disk");
            std::fs::write(sandbox.join("stdout"), "x").expect("a writable disk");
        }
        dir
    }

    #[test]
    fn what_is_written_into_a_sandbox_keeps_it_young() {
        let dir = work_dir(&["a"]);
        let sandbox = dir.path().join(RUNS).join("a");
        let long_ago = SystemTime::UNIX_EPOCH + Duration::from_secs(5);
        let backdate = |path: &Path| {
            let file = std::fs::File::open(path).expect("it is there");
            file.set_modified(long_ago).expect("ours");
        };
        backdate(&sandbox);
        let sandboxes = find(dir.path()).expect("readable");
        assert!(sandboxes[0].mtime > long_ago, "its output is new");
        backdate(&sandbox.join("stdout"));
        assert_eq!(find(dir.path()).expect("readable")[0].mtime, long_ago);
        mark_ended(&sandbox);
        assert!(find(dir.path()).expect("readable")[0].mtime > long_ago);
    }

    #[test]
    fn a_sandbox_goes_with_what_is_empty_above_it_and_never_what_its_links_lead_to() {
        let dir = work_dir(&["a", "b"]);
        let runs = dir.path().join(RUNS);
        let volume = dir.path().join("volumes/v");
        std::fs::create_dir_all(&volume).expect("a writable disk");
        std::fs::write(volume.join("data"), "kept").expect("a writable disk");
        symlink(&volume, runs.join("a/data")).expect("a link");
        symlink(runs.join("b"), runs.join("latest")).expect("a link");
        let mut sandboxes = find(dir.path()).expect("readable");
        sandboxes.sort_by(|one, other| one.container.cmp(&other.container));
        assert_eq!(sandboxes.len(), 2, "a link is no sandbox: {sandboxes:?}");
        remove(&sandboxes[0]);
        assert!(!runs.join("a").exists() && runs.join("b/stdout").exists());
        assert!(volume.join("data").exists());
        remove(&sandboxes[1]);
        assert!(!dir.path().join("slaves/S0/frameworks/F").exists());
        assert!(dir.path().join("slaves/S0/frameworks").exists());
        assert!(find(dir.path()).expect("readable").is_empty());
    }
}
