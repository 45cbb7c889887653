//! Periodic measuring of sandboxes (`disk/du`). With `--enforce-container-disk-quota` it kills containers that exceed
//! their `disk` resource.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_agent_core::{Input, LaunchId, Limitation, LimitationKind};
use regency_resources::{ResourceKey, Resources};
use regency_wire::v1;
use tokio::sync::{mpsc, oneshot};

use super::isolation::{DiskUsage, DiskUsages, DiskWalk, size_text};
use super::tasks::TaskEvent;
use crate::shim::protocol::limit_file::limitation;
use crate::state::model;
use crate::state::view::{View, ViewRequest};
use crate::store::work_dir::{Paths, container_name};

/// Files measured per step, and the pause after each step. They keep measuring to a small part of one CPU.
const FILES_PER_STEP: usize = 1000;
const PAUSE: Duration = Duration::from_millis(20);
const BYTES_PER_MB: u64 = 1 << 20;

/// The settings of disk measuring.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QuotaSettings {
    /// Interval between rounds.
    pub(crate) interval: Duration,
    /// Whether a container that uses too much is ended.
    pub(crate) enforced: bool,
}

/// The sandbox and disk quota of a container that is running, or whose end is not acknowledged yet.
pub(crate) struct ContainerQuota {
    pub(crate) id: LaunchId,
    name: String,
    pub(crate) sandbox: PathBuf,
    quota_mb: Option<f64>,
    /// Nothing runs in it any more; its end is not acknowledged yet.
    pub(crate) has_ended: bool,
}

impl ContainerQuota {
    pub(crate) fn quota_bytes(&self) -> Option<u64> {
        self.quota_mb
            .map(|megabytes| (megabytes * BYTES_PER_MB as f64) as u64)
    }

    /// Returns the limitation to report when the container is killed for its disk usage.
    pub(crate) fn limitation(&self, message: String) -> Limitation {
        let disk = v1::Resource {
            name: "disk".to_owned(),
            r#type: v1::value::Type::Scalar as i32,
            scalar: Some(v1::value::Scalar {
                value: self.quota_mb.unwrap_or(0.0),
            }),
            ..v1::Resource::default()
        };
        limitation(LimitationKind::Disk, message, vec![disk])
    }
}

/// The measured size of a sandbox.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SandboxSize {
    pub(crate) bytes: u64,
    pub(crate) n_files: u64,
}

/// Measures all sandboxes periodically, until the agent exits.
pub(crate) async fn run(
    paths: Paths,
    settings: QuotaSettings,
    usages: Arc<DiskUsages>,
    view_requests: mpsc::Sender<ViewRequest>,
    events: mpsc::Sender<TaskEvent>,
) {
    let mut period = tokio::time::interval(settings.interval);
    period.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        period.tick().await;
        if let Err(error) =
            measure_and_enforce(&paths, settings, &usages, &view_requests, &events).await
        {
            tracing::warn!(error = format!("{error:#}"), "cannot measure sandboxes");
        }
    }
}

async fn measure_and_enforce(
    paths: &Paths,
    settings: QuotaSettings,
    usages: &DiskUsages,
    view_requests: &mpsc::Sender<ViewRequest>,
    events: &mpsc::Sender<TaskEvent>,
) -> anyhow::Result<()> {
    // Ask the agent for a view of its current tasks and executors.
    let (request, view) = oneshot::channel();
    let shutdown_message = "the agent ends";
    view_requests
        .send(request)
        .await
        .context(shutdown_message)?;
    let quotas = container_quotas(&view.await.context(shutdown_message)?, paths);
    usages.retain(
        &quotas
            .iter()
            .map(|container| container.name.clone())
            .collect(),
    );
    for container in quotas {
        // The sandbox of a container that has just ended may be gone.
        let Ok(SandboxSize { bytes, .. }) = measure(&container.sandbox).await else {
            continue;
        };
        let quota = container.quota_bytes();
        usages.set(&container.name, DiskUsage { bytes, quota });
        if let Some(quota) = quota
            && settings.enforced
            && bytes > quota
        {
            let exceeded = container.limitation(quota_exceeded_message(bytes, quota));
            let input = Input::LimitExceeded(container.id, exceeded);
            events
                .send(TaskEvent::Input(input))
                .await
                .context(shutdown_message)?;
        }
    }
    Ok(())
}

/// Returns the containers of the current executors, with the disk allocated to their tasks.
pub(crate) fn container_quotas(view: &View, paths: &Paths) -> Vec<ContainerQuota> {
    let frameworks = model::frameworks(view, paths).into_values();
    let executors = frameworks.flat_map(|framework| framework.executors);
    let quotas = executors.map(|executor| ContainerQuota {
        name: container_name(executor.container),
        quota_mb: sandbox_quota_mb(&executor.allocated()),
        has_ended: executor.process.is_none()
            && executor.queued.is_empty()
            && executor.launched.is_empty(),
        sandbox: executor.directory,
        id: executor.id,
    });
    quotas.collect()
}

/// The disk quota of a sandbox in megabytes; volumes do not count.
fn sandbox_quota_mb(allocated: &Resources) -> Option<f64> {
    let is_volume = |key: &ResourceKey| key.disk.as_ref().is_some_and(|disk| disk.volume.is_some());
    let sandbox_disk =
        allocated.filter(|resource| resource.key.name == "disk" && !is_volume(&resource.key));
    (!sandbox_disk.is_empty()).then(|| sandbox_disk.scalar("disk").to_f64())
}

pub(crate) async fn measure(sandbox: &Path) -> anyhow::Result<SandboxSize> {
    let path = sandbox.to_owned();
    let mut walk = tokio::task::spawn_blocking(move || DiskWalk::new(&path)).await??;
    loop {
        let step = tokio::task::spawn_blocking(move || {
            let bytes = walk.advance(FILES_PER_STEP);
            (walk, bytes)
        });
        let (advanced_walk, bytes) = step.await?;
        // The walk returns the total only when it is complete.
        if let Some(bytes) = bytes {
            let n_files = advanced_walk.n_files();
            return Ok(SandboxSize { bytes, n_files });
        }
        walk = advanced_walk;
        tokio::time::sleep(PAUSE).await;
    }
}

fn quota_exceeded_message(bytes: u64, quota: u64) -> String {
    let used = size_text(bytes);
    let limit = size_text(quota);
    format!("Disk usage ({used}) exceeds quota ({limit})")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_are_no_part_of_the_quota_of_a_sandbox() {
        let read = |text| regency_resources::parse::resources(text, "*").expect("resources");
        assert_eq!(sandbox_quota_mb(&read("cpus:1;mem:32")), None);
        assert_eq!(sandbox_quota_mb(&read("cpus:1;disk:0.5")), Some(0.5));
        let volume = serde_json::json!([
            {"name": "disk", "type": "SCALAR", "scalar": {"value": 3}},
            {"name": "disk", "type": "SCALAR", "scalar": {"value": 8},
             "reservations": [{"type": "DYNAMIC", "role": "eng"}],
             "disk": {"persistence": {"id": "v"},
                      "volume": {"mode": "RW", "container_path": "data"}}}]);
        let volume: Vec<v1::Resource> = serde_json::from_value(volume).expect("resources");
        let both = regency_wire::resources::from_wire(&volume).expect("resources");
        assert_eq!(sandbox_quota_mb(&both.resources), Some(3.0));
    }

    #[test]
    fn the_message_is_that_of_mesos() {
        let exceeded = quota_exceeded_message(5 << 20, 4 << 20);
        assert_eq!(exceeded, "Disk usage (5MB) exceeds quota (4MB)");
    }
}
