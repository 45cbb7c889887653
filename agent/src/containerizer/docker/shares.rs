//! CPU and memory updates of running Docker containers: their joint CPU weight beside other tasks, and the limits of
//! executors, which follow their tasks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;

use super::arguments::limits;
use super::{Docker, read_spec_in, recorded_inspection};
use crate::containerizer::isolation::ResourceLimits;
use crate::containerizer::launcher::LaunchContext;
use crate::shim::docker::follow::inspect;

/// systemd resets the weight of a slice when it is reloaded, so the weight is rewritten at this interval.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs both updates until the agent exits.
pub(crate) async fn run(context: Arc<LaunchContext>, docker: Arc<Docker>) {
    tokio::join!(
        keep_sharing_cpu_weight(&context, &docker),
        resize_executors(&context, &docker)
    );
}

/// Raises the memory limit of an executor before it gets a task, as Mesos does (`DockerContainerizerProcess::update`).
/// It writes the container's cgroup files directly. If that fails, `resize_executors` raises the limit within a second.
pub(crate) fn raise_memory(context: &LaunchContext, name: &str) {
    let Some(docker) = &context.docker else {
        return;
    };
    let inspection = recorded_inspection(&context.paths.shims().join(name));
    let Some(cgroups) = inspection.and_then(|container| container.cgroups()) else {
        return;
    };
    if let Err(error) = context
        .isolation
        .raise_docker_memory_limit(name, &docker.cgroups, &cgroups)
    {
        tracing::debug!(
            container_id = name,
            error = format!("{error:#}"),
            "cannot raise memory limit directly"
        );
    }
}

/// Keeps dividing the agent's CPU weight between Docker containers and other tasks. Logs only the first of a series of
/// failures.
async fn keep_sharing_cpu_weight(context: &LaunchContext, docker: &Docker) {
    let Some(parent) = docker.cgroup_parent(context) else {
        return std::future::pending().await;
    };
    // The name of the containers' parent cgroup depends on Docker's cgroup driver: cgroupfs or systemd.
    let names = [parent.to_owned(), format!("{parent}.slice")];
    let mut has_failed = false;
    loop {
        let isolation = Arc::clone(&context.isolation);
        let names = names.clone();
        let result =
            tokio::task::spawn_blocking(move || isolation.share_cpu_weight_with_docker(&names))
                .await;
        let error = result.map_err(anyhow::Error::from).flatten().err();
        if !has_failed && let Some(error) = &error {
            tracing::warn!(
                error = format!("{error:#}"),
                "cannot share processors with Docker's containers"
            );
        }
        has_failed = error.is_some();
        tokio::time::sleep(INTERVAL).await;
    }
}

/// The last `docker update` of an executor.
struct ResizeAttempt {
    limits: ResourceLimits,
    has_failed: bool,
}

/// Runs `docker update` for each executor whose limits have changed, and retries it until it succeeds.
async fn resize_executors(context: &LaunchContext, docker: &Docker) {
    let mut attempts: BTreeMap<String, ResizeAttempt> = BTreeMap::new();
    loop {
        let old_attempts = std::mem::take(&mut attempts);
        for (name, limits) in context.isolation.docker_executors() {
            let same_attempt = old_attempts.get(&name).filter(|it| it.limits == limits);
            let result = match same_attempt {
                None => resize(context, docker, &name, &limits)
                    .await
                    .inspect_err(|error| warn_not_resized(&name, error)),
                Some(attempt) if attempt.has_failed => {
                    resize(context, docker, &name, &limits).await
                }
                Some(_) => Ok(()),
            };
            let has_failed = result.is_err();
            attempts.insert(name, ResizeAttempt { limits, has_failed });
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

fn warn_not_resized(name: &str, error: &anyhow::Error) {
    tracing::warn!(
        container_id = name,
        error = format!("{error:#}"),
        "cannot resize executor yet"
    );
}

async fn resize(
    context: &LaunchContext,
    docker: &Docker,
    name: &str,
    limits: &ResourceLimits,
) -> anyhow::Result<()> {
    let spec = read_spec_in(&context.paths.shims().join(name)).await;
    let spec = spec.context("its container is not created")?;
    let Some(container) = inspect(&spec).await? else {
        return Ok(());
    };
    let options = limits::update(limits, docker.limits, container.memory_bytes);
    if !options.is_empty() {
        let call = ["update".to_owned()].into_iter().chain(options);
        spec.client
            .call(call.chain([spec.container.clone()]).collect::<Vec<_>>())
            .await?;
    }
    Ok(())
}
