//! The operator's restrictions on volumes: allowed host paths, and where missing ones may be created.

use std::io;
use std::path::{Path, PathBuf};

use super::error::MountError;
use crate::flags::{AllowedHostPaths, VolumeFlags};
use crate::store::sandbox::SandboxMode;

/// The flags that affect volumes.
#[derive(Debug, Clone, Default)]
pub(crate) struct VolumeRules {
    /// Below these, directories of the machine are made when they are missing.
    pub(crate) creatable: Vec<PathBuf>,
    /// `None` allows all host paths.
    pub(crate) allowed: Option<AllowedHostPaths>,
    /// Whether mounts are limited to what the task's user can open and replace.
    pub(crate) checks_permissions: bool,
    /// The mode of directories that the agent creates for volumes.
    pub(crate) mode: SandboxMode,
}

impl VolumeRules {
    pub(crate) fn from_flags(flags: &VolumeFlags) -> Self {
        Self {
            creatable: flags.host_path_volume_force_creation.clone(),
            allowed: flags.allowed_host_paths.clone(),
            checks_permissions: flags.check_volume_permissions,
            mode: flags.sandbox_mode,
        }
    }

    /// Refuses a path of the machine that is not allowed. Links are followed, and the innermost allowed path decides.
    ///
    /// A writable volume must not contain a read-only path either. With `/data` writable and `/data/keys` read-only,
    /// `/data/logs` can be mounted writable, but `/data` only read-only.
    pub(super) fn check_host_path(&self, path: &Path, read_only: bool) -> Result<(), MountError> {
        let Some(AllowedHostPaths(allowlist)) = &self.allowed else {
            return Ok(());
        };
        let real_path = resolve_symlinks(path)?;
        let allowlist = allowlist
            .iter()
            .filter_map(|it| Some((resolve_symlinks(&it.path).ok()?, it.read_only)));
        let (ancestors, others): (Vec<_>, Vec<_>) =
            allowlist.partition(|(root, _)| real_path.starts_with(root));
        // Among the ancestors of one path, the longest sorts last.
        let innermost = ancestors
            .iter()
            .max()
            .ok_or_else(|| MountError::HostPathNotAllowed(real_path.clone()))?;
        if read_only {
            return Ok(());
        }
        let descendants = others
            .iter()
            .filter(|(root, _)| root.starts_with(&real_path));
        for (root, is_read_only) in descendants.chain([innermost]) {
            if *is_read_only {
                return Err(MountError::HostPathReadOnly(root.clone()));
            }
        }
        Ok(())
    }

    /// Creates a missing host path, but only where the operator allows it, as in Mesos.
    pub(super) fn ensure_host_path_exists(&self, path: &Path) -> Result<(), MountError> {
        if path.try_exists()? {
            return Ok(());
        }
        let real_path = resolve_symlinks(path)?;
        let mut creatable = self
            .creatable
            .iter()
            .filter_map(|it| resolve_symlinks(it).ok());
        if !creatable.any(|parent| real_path.starts_with(parent)) {
            return Err(MountError::HostPathMissing(path.to_owned()));
        }
        Ok(std::fs::create_dir_all(real_path)?)
    }
}

/// Resolves symlinks. The last components may be missing, but must not be dangling symlinks.
pub(super) fn resolve_symlinks(path: &Path) -> io::Result<PathBuf> {
    let resolved = path.canonicalize();
    if let Err(error) = &resolved
        && error.kind() == io::ErrorKind::NotFound
        && let (Some(parent), Some(name)) = (path.parent(), path.file_name())
        && !path.is_symlink()
    {
        return Ok(resolve_symlinks(parent)?.join(name));
    }
    resolved
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_host_path_is_judged_by_where_it_leads() {
        let folder = tempfile::tempdir().expect("a folder");
        let at = |path: &str| folder.path().join(path);
        std::fs::create_dir_all(at("data/app/keys")).expect("a writable disk");
        symlink(at(""), at("data/out")).expect("a link");
        symlink(at("missing"), at("data/nowhere")).expect("a link");
        let flag = format!(
            "{}, {}:ro,",
            at("data").display(),
            at("data/app/keys").display()
        );
        let rules = VolumeRules {
            allowed: Some(flag.parse().expect("a good value")),
            ..VolumeRules::default()
        };
        for (path, read_only, is_allowed) in [
            ("data/new/deep", false, true),
            ("data/app/keys/one", true, true),
            ("data/app/keys/one", false, false),
            ("data/app", true, true),
            ("data/app", false, false),
            ("database", true, false),
            ("data/out", true, false),
            ("data/out/new", true, false),
            ("data/nowhere", true, false),
        ] {
            let verdict = rules.check_host_path(&at(path), read_only);
            assert_eq!(verdict.is_ok(), is_allowed, "{path}: {verdict:?}");
        }
        for bad in ["data", "/a:/b", "/a:RO"] {
            assert!(
                bad.parse::<AllowedHostPaths>()
                    .expect_err(bad)
                    .to_string()
                    .contains(bad)
            );
        }
    }
}
