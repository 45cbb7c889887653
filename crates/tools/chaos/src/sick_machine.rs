//! The machine of the one agent that falls sick: a disk that can fail, and a control group that limits its processes.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::disk::FaultyDisk;
use crate::driver::{Kind, Member};

/// The agent on that machine. It always runs this release; the others stay healthy.
pub const SICK_AGENT: Member = Member {
    kind: Kind::Agent,
    id: 1,
};

/// The hierarchies that may have the controller `pids`: that of v1, and that of v2.
const HIERARCHIES: [&str; 2] = ["/sys/fs/cgroup/pids", "/sys/fs/cgroup"];

/// The parts that can fail.
#[derive(Debug)]
pub struct SickMachine {
    /// The agent's work directory.
    pub disk: FaultyDisk,
    /// The group of the agent and of all that it starts.
    pub processes: ProcessGroup,
}

/// A control group with the controller `pids` (the kernel's `admin-guide/cgroup-v1/pids.rst`). Dropping it removes it.
#[derive(Debug)]
pub struct ProcessGroup(PathBuf);

impl SickMachine {
    /// Mounts the disk at `work_dir`, with its files in `backing_dir`.
    ///
    /// # Errors
    /// Without root, FUSE or that controller.
    pub fn new(backing_dir: &Path, work_dir: &Path) -> anyhow::Result<Self> {
        Ok(Self {
            processes: ProcessGroup::create()
                .context("needs root and control groups with the controller 'pids'")?,
            disk: FaultyDisk::mount(backing_dir, work_dir)?,
        })
    }
}

impl ProcessGroup {
    fn create() -> anyhow::Result<Self> {
        let mut hierarchies = HIERARCHIES.iter().map(Path::new);
        let hierarchy = hierarchies.find(|it| it.join("cgroup.procs").exists());
        let path = hierarchy
            .context("none is mounted")?
            .join(format!("regency-chaos-{:x}", rand::random::<u64>()));
        fs::create_dir(&path)?;
        let group = Self(path);
        group.set_exhausted(false)?;
        Ok(group)
    }

    /// Adds a process that has started no others yet.
    ///
    /// # Errors
    /// If it is gone.
    pub fn add(&self, pid: i32) -> anyhow::Result<()> {
        self.write("cgroup.procs", &pid.to_string())
    }

    /// Lets each new process and thread fail, or none.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn set_exhausted(&self, is_exhausted: bool) -> anyhow::Result<()> {
        self.write("pids.max", if is_exhausted { "0" } else { "max" })
    }

    /// The number of processes and threads that were refused so far.
    pub(crate) fn n_refused(&self) -> anyhow::Result<u64> {
        let events = fs::read_to_string(self.0.join("pids.events"))?;
        let count = events.lines().find_map(|line| line.strip_prefix("max "));
        Ok(count.context("pids.events has no line 'max'")?.parse()?)
    }

    /// # Errors
    /// If processes are left in it.
    pub fn remove(&self) -> anyhow::Result<()> {
        fs::remove_dir(&self.0).with_context(|| format!("cannot remove {}", self.0.display()))
    }

    fn write(&self, file: &str, text: &str) -> anyhow::Result<()> {
        let path = self.0.join(file);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        // After a run that was not ended in order. `remove` reports errors.
        let _ = self.remove();
    }
}
