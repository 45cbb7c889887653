//! The file `gpus` in the folder of a container's shim: the indexes of its devices, if it has any, as a JSON list.
//!
//! Other releases read it. It is written before the container starts. It needs no sync, because whatever loses it also ends
//! the container.
//!
//! A *claim* is the entry of a task or executor in the table of GPUs.

use std::collections::BTreeSet;
use std::io::{self, Write as _};

use anyhow::{Context as _, ensure};
use regency_agent_core::ContainerId;

use super::table::GpuTable;
use crate::os::files;
use crate::store::work_dir::Paths;

const FILE_NAME: &str = "gpus";

pub(super) fn write(paths: &Paths, container: ContainerId, devices: &[u32]) -> io::Result<()> {
    let folder = paths.shim(container);
    std::fs::create_dir_all(&folder)?;
    files::create_private(&folder.join(FILE_NAME))?.write_all(&serde_json::to_vec(devices)?)
}

/// Gives the containers that are `running`, with their tasks and groups, the devices that were recorded for them.
pub(super) fn restore(
    paths: &Paths,
    table: &mut GpuTable,
    running: &BTreeSet<ContainerId>,
) -> anyhow::Result<()> {
    // The built-in executor of a task group counts as running while any task of the group runs.
    let running_group_executors: BTreeSet<_> = running
        .iter()
        .filter_map(|it| table.claims.get(it)?.group_executor)
        .collect();
    for (container, claim) in &mut table.claims {
        // The task of a custom executor has no process of its own. So its executor's file shows whether devices were
        // assigned at the start, and the task's own file may be absent.
        let process = claim.custom_executor.unwrap_or(*container);
        let is_running = running.contains(&process) || running_group_executors.contains(container);
        if !is_running {
            continue;
        }
        ensure!(
            claim.count == 0 || paths.shim(process).join(FILE_NAME).try_exists()?,
            "{} has gpus and was started without --nvidia-gpu-devices, so its devices are unknown; start the agent without \
             the flag, and add it when that has ended",
            claim.id
        );
        let path = paths.shim(*container).join(FILE_NAME);
        let unreadable = || format!("cannot read the GPUs in {}", path.display());
        let text = files::read_if_exists(&path).with_context(unreadable)?;
        let devices =
            serde_json::from_str(text.as_deref().unwrap_or("[]")).with_context(unreadable)?;
        claim.assignment = Some(Ok(devices));
    }
    Ok(())
}
