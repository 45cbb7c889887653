//! The steps that prepare a launch: sandbox, fetch, volumes, cgroups or Docker container, and a shim that waits for
//! `go`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use regency_agent_core::ContainerId;
use regency_wire::upstreams::BoundUpstreams;
use tokio::sync::{Semaphore, oneshot};

use super::sandbox::SandboxPlan;
use super::spec::{ExtensionSetup, Runnable, TaskSetup};
use super::{leftovers, output_file, sandbox_content};
use crate::containerizer::docker;
use crate::containerizer::fetch::{Destination, Fetcher};
use crate::containerizer::isolation::restrict_capabilities;
use crate::containerizer::launcher::command::SpecError;
use crate::containerizer::launcher::{self, LaunchContext, PreparedShim, SetupError, ShimFolder};
use crate::shim::protocol::sandbox_path::SandboxPath;
use crate::shim::protocol::spec::ShimSpec;

/// Limit of commands that are prepared concurrently. More would only wait for the same CPUs and disk.
const PREPARING_MAX: usize = 32;

/// How long a launch waits for space on a full disk.
const SPACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two tries.
const SPACE_INTERVAL: Duration = Duration::from_millis(200);

/// Prepares all launches of this agent.
#[derive(Debug)]
pub(super) struct Preparer {
    context: Arc<LaunchContext>,
    fetcher: Arc<Fetcher>,
    /// Permits for concurrent creation of sandboxes and shims.
    permits: Semaphore,
}

impl Preparer {
    pub(super) fn new(context: Arc<LaunchContext>, fetcher: Arc<Fetcher>) -> Self {
        Self {
            context,
            fetcher,
            permits: Semaphore::new(PREPARING_MAX),
        }
    }

    /// Makes the sandbox, fetches what belongs into it, makes the shim, and returns when the shim
    /// waits for `go`. Fetching ends early when the other end of `wanted` is dropped.
    ///
    /// # Errors
    /// What could not be made, for the message of the task's end.
    pub(super) async fn prepare(
        &self,
        container: ContainerId,
        setup: impl FnOnce(&LaunchContext) -> Result<TaskSetup, SpecError> + Send + 'static,
        mut wanted: oneshot::Receiver<()>,
    ) -> anyhow::Result<PreparedShim> {
        let context = Arc::clone(&self.context);
        if let Some(gpus) = &self.context.gpus {
            tokio::select! {
                assigned = gpus.wait(container, context.shutdown_grace) => assigned?,
                _ = &mut wanted => anyhow::bail!("the task was killed while it waited for GPUs"),
            }
        }
        // Never closed, so a permit always comes.
        let permit = self.permits.acquire().await;
        let setup = tokio::task::spawn_blocking(move || setup(&context));
        let TaskSetup {
            mut work,
            plan,
            uris,
            creates_output_file,
            upstreams,
            extension,
        } = setup.await??;
        if let Runnable::Command(spec, _) = &mut work
            && spec.owner.is_some()
        {
            let restricted =
                restrict_capabilities(self.context.capabilities, &mut spec.confinement);
            restricted.map_err(SpecError::Container)?;
        }
        if extension.is_some() {
            leftovers::remove(
                &self.context,
                container,
                matches!(work, Runnable::Docker(..)),
            )
            .await?;
        }
        if extension.as_ref().is_none_or(|it| it.is_first) {
            let destination = Destination {
                sandbox: SandboxPath::outermost(&plan.path),
                owner: plan.owner,
            };
            let plan = Arc::new(plan);
            let made = Arc::clone(&plan);
            retry_on_full_disk(&self.context, move |context| {
                made.make(context.paths.root())?;
                if creates_output_file {
                    output_file::create_for_image(&made.path)
                        .map_err(SetupError::file("make $REGENCY_OUTPUT in", &made.path))?;
                }
                Ok(())
            })
            .await?;
            drop(permit);
            tokio::select! {
                fetched = self.fetcher.fetch(&uris, &destination) => fetched?,
                _ = &mut wanted => anyhow::bail!("the task was killed while its files were fetched"),
            }
            self.complete_sandbox(plan, extension, &work, &upstreams)
                .await?;
        } else {
            // Earlier members may have put links in the way.
            retry_on_full_disk(&self.context, move |_| {
                Ok(plan.volumes.check_sources(&plan.path)?)
            })
            .await?;
            drop(permit);
        }
        let folder = ShimFolder::for_task(&self.context, container);
        match work {
            Runnable::Command(mut spec, grant) => {
                tokio::select! {
                    biased;
                    confirmed = self.context.discovery.confirm_ports(&upstreams, None) => confirmed?,
                    _ = wanted => anyhow::bail!("the task was killed while it waited for its upstreams"),
                }
                let context = Arc::clone(&self.context);
                let limited = tokio::task::spawn_blocking(move || {
                    let outer = context.paths.shims().join(&grant.place.outer);
                    let isolation = &context.isolation;
                    isolation.begin(&outer, &grant, &mut spec.confinement)?;
                    anyhow::Ok(spec)
                });
                self.start(folder, limited.await??).await
            }
            Runnable::Docker(order, grant) => {
                let spec = tokio::select! {
                    created = docker::create(&self.context, &folder, *order, &upstreams) => created?,
                    _ = wanted => anyhow::bail!("the task was killed while its image was pulled"),
                };
                self.context.isolation.add_docker(&grant);
                let (noted, of) = (folder.clone(), spec.clone());
                retry_on_full_disk(&self.context, move |_| docker::write_spec(&noted, &of)).await?;
                self.start(folder, spec).await
            }
        }
    }

    /// Adds what must follow the fetch.
    async fn complete_sandbox(
        &self,
        plan: Arc<SandboxPlan>,
        extension: Option<ExtensionSetup>,
        work: &Runnable,
        upstreams: &BoundUpstreams,
    ) -> anyhow::Result<()> {
        let Some(mut extension) = extension else {
            if !plan.volumes.volumes.is_empty() {
                retry_on_full_disk(&self.context, move |_| plan.complete()).await?;
            }
            return Ok(());
        };
        if let (Runnable::Docker(order, _), Some(docker)) = (work, &self.context.docker) {
            let hosts = docker::gateway::upstream_hosts(
                &docker.client,
                &order.arguments.network,
                upstreams,
            );
            extension.files.variables.extend(hosts.await?);
        }
        let files = extension.files.expand()?;
        let directories = extension.output_directories;
        retry_on_full_disk(&self.context, move |_| {
            sandbox_content::write(&plan, &files, &directories)
        })
        .await
    }

    /// Makes a shim, and returns when it waits for `go`.
    async fn start<S: ShimSpec + Send + Sync + 'static>(
        &self,
        folder: ShimFolder,
        spec: S,
    ) -> anyhow::Result<PreparedShim> {
        let _permit = self.permits.acquire().await;
        let start = move |context: &LaunchContext| launcher::start(context, &folder, &spec);
        let started = retry_on_full_disk(&self.context, start).await?;
        let waiting = started.ready().await;
        waiting.context("the task's process did not start")
    }
}

/// Runs a step of a launch, and retries it for a while if the disk is full, so that garbage collection can free space.
pub(super) async fn retry_on_full_disk<T: Send + 'static>(
    context: &Arc<LaunchContext>,
    step: impl Fn(&LaunchContext) -> Result<T, SetupError> + Send + Sync + 'static,
) -> anyhow::Result<T> {
    let step = Arc::new(step);
    let begun = tokio::time::Instant::now();
    loop {
        let (ours, once) = (Arc::clone(context), Arc::clone(&step));
        match tokio::task::spawn_blocking(move || once(&ours)).await? {
            Err(error) if error.is_disk_full() && begun.elapsed() < SPACE_TIMEOUT => {
                context.full.notify_one();
                tokio::time::sleep(SPACE_INTERVAL).await;
            }
            done => return Ok(done?),
        }
    }
}
