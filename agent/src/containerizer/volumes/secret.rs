//! Secrets as files. They lie outside of the sandbox, so `/files` cannot read them, and they end with their container.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use bytes::Bytes;

use crate::os::files;
use crate::store::work_dir::secrets_beside;

/// The content of one volume.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct SecretFile {
    /// The position of the volume in its container.
    pub(super) index: usize,
    pub(super) data: Bytes,
}

impl std::fmt::Debug for SecretFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "secret {}", self.index)
    }
}

impl SecretFile {
    pub(super) fn path(&self, sandbox: &Path) -> PathBuf {
        secrets_beside(sandbox).join(self.index.to_string())
    }

    /// Lets those run it who can read it.
    pub(super) fn make_executable(&self, sandbox: &Path) -> io::Result<()> {
        let path = self.path(sandbox);
        let mode = path.metadata()?.permissions().mode() & 0o444;
        fs::set_permissions(path, Permissions::from_mode(mode | (mode >> 2)))
    }

    /// The directory stays the agent's, so that no task can put a link in the file's place. An image may have any user,
    /// so with Docker it is the directory that keeps others out, and otherwise the file.
    pub(super) fn write(
        &self,
        sandbox: &Path,
        user: Option<(u32, u32)>,
        is_for_docker: bool,
    ) -> io::Result<()> {
        let (directory, path) = (secrets_beside(sandbox), self.path(sandbox));
        files::create_private_directory(&directory)?;
        let mut file = files::create_private(&files::aside(&path))?;
        file.write_all(&self.data)?;
        file.set_permissions(Permissions::from_mode(if is_for_docker {
            0o444
        } else {
            0o400
        }))?;
        if !is_for_docker {
            let (uid, gid) = user.unzip();
            fchown(&file, uid, gid)?;
            directory
                .ancestors()
                .take(2)
                .try_for_each(|it| fs::set_permissions(it, Permissions::from_mode(0o711)))?;
        }
        fs::rename(files::aside(&path), path)
    }
}

/// Removes the directory with the secret files of a container, if it has one.
pub(crate) fn remove_secrets(directory: &Path) {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(directory = %directory.display(), %error, "cannot remove secret files");
        }
        _ => {}
    }
}
