//! The record that the volume of an app has been used: an empty file `<work_dir>/used-volumes/<role>/<persistence id>`.
//!
//! It lies outside `volumes`, which is often a disk of its own. If that disk is missing, the record keeps the instance
//! from starting on an empty folder. The volumes of outside frameworks have none: Mesos makes their folders again.

use std::io;
use std::path::{Path, PathBuf};

use regency_wire::app_volumes::INSTANCE_ID_INFIX;

use crate::os::files;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct UsageRecord(PathBuf);

impl UsageRecord {
    /// The record of the volume whose data is in `…/<role>/<persistence id>`; `None` if it is not an app's.
    pub(super) fn for_data(work_dir: &Path, data: &Path) -> Option<Self> {
        let id = data.file_name()?.to_str()?;
        let role = data.parent()?.file_name()?;
        id.contains(INSTANCE_ID_INFIX)
            .then(|| Self(work_dir.join("used-volumes").join(role).join(id)))
    }

    pub(super) fn exists(&self) -> io::Result<bool> {
        self.0.try_exists()
    }

    /// Writes the record, after `data` is durable. A power loss must not leave the record alone.
    pub(super) fn write(&self, data: &Path) -> io::Result<()> {
        if self.exists()? {
            return Ok(());
        }
        // Up to the root, which holds `volumes/roles/<role>/<persistence id>`.
        data.ancestors().take(4).try_for_each(files::sync_parent)?;
        self.0.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        files::create_private(&self.0)?;
        self.0.ancestors().take(3).try_for_each(files::sync_parent)
    }

    pub(super) fn remove(&self) -> io::Result<()> {
        match std::fs::remove_file(&self.0) {
            Ok(()) => files::sync_parent(&self.0),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Writes the records of the volumes in `roles`, of which an earlier release wrote none.
pub(super) fn write_missing(work_dir: &Path, roles: &Path) -> io::Result<()> {
    if !roles.try_exists()? {
        return Ok(());
    }
    for role in std::fs::read_dir(roles)? {
        for volume in std::fs::read_dir(role?.path())? {
            let data = volume?.path();
            if let Some(record) = UsageRecord::for_data(work_dir, &data) {
                record.write(&data)?;
            }
        }
    }
    Ok(())
}
