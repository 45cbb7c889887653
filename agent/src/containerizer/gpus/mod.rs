//! Assignment of the GPUs of `--nvidia-gpu-devices` to tasks and executors.
//!
//! * [`table`]: the choice of devices. [`record`]: the files from which a restarted agent knows them.
//! * [`visible`]: the variables and options that give them to a container.
//!
//! Each task and executor has a *claim* in the table. It waits until it has an *assignment*: its devices, or the reason
//! why it gets none. A task in a task group that requests no GPUs itself uses those of its executor. The *effective
//! claim* of such a task is therefore the executor's claim; for any other container it is its own.

mod record;
mod table;
mod visible;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{anyhow, bail, ensure};
use regency_agent_core::{ContainerId, DurableState};
use regency_resources::Milli;
use tokio::sync::watch;

use crate::flags::GpuDevices;
use crate::metrics;
use crate::store::work_dir::Paths;
use table::GpuTable;
#[cfg(test)]
pub(crate) use visible::DeviceNumbering;
pub(crate) use visible::{GPU_VARIABLES, VisibleGpus};

/// The time that a killed container may take to end, after its grace period.
const RELEASE_TIMEOUT: Duration = Duration::from_mins(1);

/// The GPUs of this agent.
#[derive(Debug)]
pub(crate) struct GpuAllocator {
    paths: Paths,
    table: watch::Sender<GpuTable>,
}

impl GpuAllocator {
    /// # Errors
    /// If the number of devices differs from the `offered` gpus, as in Mesos (isolators/gpu/allocator.cpp,
    /// `enumerateGpuResources`).
    pub(crate) fn new(devices: GpuDevices, offered: Milli, paths: Paths) -> anyhow::Result<Self> {
        let count = devices.0.len();
        ensure!(
            offered == Milli::from_f64(count as f64)?,
            "--nvidia-gpu-devices lists {count} device(s), but --resources has gpus:{}; give gpus:{count}, or change the list",
            offered.to_f64()
        );
        let table = watch::Sender::new(GpuTable {
            devices: devices.0,
            claims: BTreeMap::new(),
        });
        Ok(Self { paths, table })
    }

    /// Takes over the devices of the containers that an earlier run of the agent left `running`. Blocks on file I/O.
    ///
    /// # Errors
    /// When the devices of a running container are unknown.
    pub(crate) fn recover(
        &self,
        durable: &DurableState,
        running: &BTreeSet<ContainerId>,
    ) -> anyhow::Result<()> {
        let mut result = Ok(());
        self.update(durable, |table| {
            result = record::restore(&self.paths, table, running)
        });
        result
    }

    /// Frees the devices of ended containers, and assigns devices to waiting ones. Blocks on file I/O.
    pub(crate) fn assign(&self, durable: &DurableState) {
        self.update(durable, |table| {
            for container in table.unassigned_containers() {
                let Some(mut assignment) = table.choose_devices(container) else {
                    // The container keeps waiting.
                    continue;
                };
                if let Ok(devices) = &assignment
                    && !devices.is_empty()
                    && let Err(error) = record::write(&self.paths, container, devices)
                {
                    // Without the record, a restarted agent would not know that these devices are taken.
                    assignment = Err(table::AssignmentError::NotRecorded(error.to_string()));
                }
                if let Some(claim) = table.claims.get_mut(&container) {
                    claim.assignment = Some(assignment);
                }
            }
        });
    }

    /// Brings the claims up to date with `durable`, applies `change`, and wakes the containers that wait.
    fn update(&self, durable: &DurableState, change: impl FnOnce(&mut GpuTable)) {
        self.table.send_modify(|table| {
            table.sync_claims(durable);
            change(table);
            ::metrics::gauge!(metrics::GPUS_ASSIGNED).set(table.holders().len() as f64);
        });
    }

    /// Waits until a container has its devices.
    ///
    /// They may still be in use: when a framework is removed, the masters offer its GPUs immediately, although its
    /// tasks have the `shutdown_grace` to end.
    ///
    /// # Errors
    /// When the container is refused its devices, or the wait times out.
    pub(crate) async fn wait(
        &self,
        container: ContainerId,
        shutdown_grace: Duration,
    ) -> anyhow::Result<()> {
        let limit = shutdown_grace.saturating_add(RELEASE_TIMEOUT);
        let mut table = self.table.subscribe();
        let decision = table.wait_for(|table| {
            let claim = table.effective_claim(container);
            // A claim is dropped when its container ends, and then there is nothing left to wait for.
            claim.is_none_or(|claim| claim.assignment.is_some())
        });
        if tokio::time::timeout(limit, decision).await.is_err() {
            bail!(
                "too few GPUs became free within {}; the tasks that have them do not end",
                humantime::format_duration(limit)
            );
        }
        self.fail_if_refused(container)
    }

    /// # Errors
    /// The reason why a container was refused its devices.
    pub(crate) fn fail_if_refused(&self, container: ContainerId) -> anyhow::Result<()> {
        let table = self.table.borrow();
        let claim = table.effective_claim(container);
        match claim.and_then(|claim| claim.assignment.as_ref()) {
            Some(Err(error)) => Err(anyhow!("{error}")),
            Some(Ok(_)) | None => Ok(()),
        }
    }

    pub(crate) fn visible(&self, container: ContainerId) -> VisibleGpus {
        self.table.borrow().visible(container)
    }
}
