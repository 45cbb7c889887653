//! The files and directories that the agent adds to a sandbox after the fetch: config files, the shared directory, and
//! the output directories of members. No link is followed out of the sandbox.
//!
//! *Members* are the init steps and sidecars of a task; they and its command can all write the *shared directory*. A
//! `user` is the uid and gid that the new files belong to.

use std::io::{self, Write as _};
use std::os::unix::fs::fchown;
use std::path::{Path, PathBuf};

use cap_std::fs::{Dir, OpenOptions, PermissionsExt};
use regency_wire::members::SHARED_DIRECTORY;

use super::config_files::ConfigFile;
use super::sandbox::SandboxPlan;
use crate::containerizer::launcher::SetupError;
use crate::os::files;
use crate::shim::protocol::sandbox_path::SandboxPath;

// These modes are open to all, because an image may run as any user. The sandbox keeps the machine's other users out.
const READABLE: u32 = 0o644;
const EXECUTABLE: u32 = 0o755;
const SHARED: u32 = 0o777;

/// Completes a sandbox with this content. May be repeated.
pub(super) fn write(
    plan: &SandboxPlan,
    configs: &[ConfigFile],
    directories: &[PathBuf],
) -> Result<(), SetupError> {
    let root = SandboxPath::outermost(&plan.path).open()?;
    let shared = Path::new(SHARED_DIRECTORY);
    for path in directories.iter().map(PathBuf::as_path).chain([shared]) {
        make_directories(&root, path, plan.user).map_err(SetupError::file("make", path))?;
    }
    root.set_permissions(shared, PermissionsExt::from_mode(SHARED))?;
    for file in configs.iter().filter(|it| !it.is_volume) {
        write_file(&root, file, plan.user)
            .map_err(SetupError::file("write the file", &file.path))?;
    }
    // The volumes are completed only now, because the source of one may be a file that was just written.
    plan.complete()?;
    // A config file with a secret or an absolute path lies outside of the sandbox, in a secret volume that is still empty.
    for file in configs.iter().filter(|it| it.is_volume) {
        plan.volumes
            .fill_secret(
                &plan.path,
                plan.user,
                &file.path,
                &file.text,
                file.is_executable,
            )
            .map_err(SetupError::file("write the file", &file.path))?;
    }
    Ok(())
}

fn make_directories(root: &Dir, path: &Path, user: Option<(u32, u32)>) -> io::Result<()> {
    let mut directory = PathBuf::new();
    for name in path {
        directory.push(name);
        match root.create_dir(&directory) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            result => {
                result?;
                root.set_permissions(&directory, PermissionsExt::from_mode(EXECUTABLE))?;
            }
        }
        if let Some(user) = user {
            files::chown_directory(&root.open_dir(&directory)?, user)?;
        }
    }
    Ok(())
}

/// Replaces a fetched file or link, and never writes through it.
fn write_file(root: &Dir, config: &ConfigFile, user: Option<(u32, u32)>) -> io::Result<()> {
    if let Some(parent) = config.path.parent() {
        make_directories(root, parent, user)?;
    }
    match root.remove_file(&config.path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        result => result?,
    }
    let mut file = root.open_with(
        &config.path,
        OpenOptions::new().write(true).create_new(true),
    )?;
    file.write_all(config.text.as_bytes())?;
    let mode = if config.is_executable {
        EXECUTABLE
    } else {
        READABLE
    };
    file.set_permissions(PermissionsExt::from_mode(mode))?;
    let (uid, gid) = user.unzip();
    fchown(&file, uid, gid)
}
