//! The interface of the two crash models of the power-loss test: a file system that can lose its power.

use std::path::{Path, PathBuf};

use nix::unistd::Pid;

/// The moment and the kind of a driver's crash.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Crash {
    /// Counts changes and syncs in the strict model, and lines of the driver with the loop image.
    pub(crate) after: u64,
    /// Whether the power fails. Otherwise the process is killed and the file system lives on.
    pub(crate) power: bool,
    /// The number of reads that succeed before one fails. Only the strict model fails reads.
    pub(crate) reads_before_failure: Option<u64>,
}

/// A file system that can lose its power.
pub(crate) trait Storage {
    /// Mounts it for one life of the driver.
    fn mount(&mut self, crash: Option<Crash>) -> anyhow::Result<()>;

    /// The directory of the log while it is mounted.
    fn log_dir(&self) -> PathBuf;

    /// The driver was started.
    fn started(&mut self, driver: Pid);

    /// The driver wrote its `count`th line.
    fn reported(&mut self, driver: Pid, count: u64) -> anyhow::Result<()>;

    /// Called when the driver is dead: completes the crash that was passed to [`Self::mount`].
    fn unmount(&mut self) -> anyhow::Result<()>;

    /// Whether the life of the driver was ended from here.
    fn ended(&self) -> bool;

    /// Whether a read failed in this life of the driver.
    fn has_failed_read(&self) -> bool {
        false
    }

    /// Copies the log to `to`, for inspection.
    fn export(&mut self, to: &Path) -> anyhow::Result<()>;
}

/// Copies the files below `from`.
pub(crate) fn copy_all(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let path = entry?.path();
        let target = to.join(path.file_name().unwrap_or_default());
        if path.is_dir() {
            copy_all(&path, &target)?;
        } else {
            std::fs::copy(&path, &target)?;
        }
    }
    Ok(())
}
