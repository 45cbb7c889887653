//! Disks for masters that can be made to fail, for scenarios with disk faults.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use regency_chaos::disk::FaultyDisk;
use regency_chaos::run::RunPlan;
use regency_local::Cluster;

/// The disks of masters, if the scenario has disk faults.
#[derive(Debug, Default)]
pub(super) struct Disks {
    /// Directory of the backing files; `None` without faulty disks.
    files: Option<PathBuf>,
    /// By the ids of masters.
    pub(super) mounted: BTreeMap<u64, FaultyDisk>,
    /// The reason why faulty disks are unavailable although the scenario needs them.
    pub(super) unavailable_reason: Option<String>,
}

impl Disks {
    /// Mounts a faulty disk at the data directory of each master, before the masters start.
    pub(super) fn mount_all(plan: &RunPlan, cluster: &Cluster) -> anyhow::Result<Self> {
        let mut disks = Self::default();
        if !plan.scenario.needs_faulty_disks() {
            return Ok(disks);
        }
        disks.unavailable_reason = FaultyDisk::unavailable(&plan.scratch);
        if disks.unavailable_reason.is_some() {
            return Ok(disks);
        }
        disks.files = Some(plan.scratch.join("disks"));
        for master in &cluster.masters {
            disks.mount_for_master(u64::from(master.id), &master.dir)?;
        }
        Ok(disks)
    }

    /// Mounts a faulty disk for one master. Does nothing in a run without faulty disks.
    pub(super) fn mount_for_master(&mut self, id: u64, data_dir: &Path) -> anyhow::Result<()> {
        if let Some(files) = &self.files {
            let disk = FaultyDisk::mount(&files.join(id.to_string()), data_dir)?;
            self.mounted.insert(id, disk);
        }
        Ok(())
    }
}
