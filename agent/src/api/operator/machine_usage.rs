//! The endpoint `/regency/usage`: the cpu, memory and disk that the whole machine uses.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use regency_api::usage::{Consumption, MachineUsage};
use sysinfo::{MINIMUM_CPU_UPDATE_INTERVAL, System};

use super::context::OperatorContext;
use crate::api::error::HttpError;

const MIB: f64 = 1024.0 * 1024.0;

pub(super) async fn measure(
    State(context): State<Arc<OperatorContext>>,
) -> Result<Json<MachineUsage>, HttpError> {
    let mut system = System::new().map_err(HttpError::internal)?;
    // The use of processors is the difference of two readings.
    system.refresh_cpu_usage();
    tokio::time::sleep(MINIMUM_CPU_UPDATE_INTERVAL * 2).await;
    system.refresh_cpu_usage();
    system.refresh_memory();
    let disk =
        tokio::task::spawn_blocking(move || nix::sys::statvfs::statvfs(context.paths.root())).await;
    let disk = disk
        .map_err(HttpError::internal)?
        .map_err(HttpError::internal)?;
    let cpus = system.cpus().len() as f64;
    let size = |blocks: u64| blocks as f64 * disk.fragment_size() as f64 / MIB;
    let total = Consumption {
        cpus_used: f64::from(system.global_cpu_usage()) / 100.0 * cpus,
        cpus,
        mem_used: system.used_memory() as f64 / MIB,
        mem: system.total_memory() as f64 / MIB,
    };
    Ok(Json(MachineUsage {
        total,
        disk_used: size(disk.blocks().saturating_sub(disk.blocks_free())),
        disk: size(disk.blocks()),
    }))
}
