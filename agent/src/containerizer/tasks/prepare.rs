//! The steps that prepare a launch: sandbox, fetch, volumes, cgroups or Docker container, and a shim that waits for
//! `go`.
//!
//! The *shim* is the process that will supervise the command; the message `go` lets it start the command. A task's
//! *extension* adds config files and *members*: init steps and sidecars that share its sandbox. Each member is prepared
//! separately, and only the first process creates the sandbox. *Upstreams* are services that the task reaches through
//! ports of the agent.
//!
//! A *grant* is the resources that are allocated to a container, together with the name of its cgroup.

use std::sync::Arc;
use std::time::Duration;

use regency_agent_core::{ContainerId, LaunchId};
use regency_wire::upstreams::BoundUpstreams;
use tokio::sync::oneshot;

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
use crate::state::steps::{StepGuard, StepKind, StepPermit, StepPermits};

/// Limit of commands that are prepared concurrently. More would only wait for the same CPUs and disk.
const PREPARING_MAX: usize = 32;
/// A preparation that takes longer waits for something else, such as a dead share, and lets the next begin.
const PERMIT_TIME_MAX: Duration = Duration::from_secs(10);

/// How long a launch waits for space on a full disk.
const SPACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts on a full disk.
const SPACE_INTERVAL: Duration = Duration::from_millis(200);

/// Prepares all launches of this agent.
#[derive(Debug)]
pub(super) struct Preparer {
    context: Arc<LaunchContext>,
    fetcher: Arc<Fetcher>,
    /// Permits for concurrent creation of sandboxes and shims.
    permits: StepPermits,
}

impl Preparer {
    pub(super) fn new(context: Arc<LaunchContext>, fetcher: Arc<Fetcher>) -> Self {
        Self {
            context,
            fetcher,
            permits: StepPermits::new(PREPARING_MAX, PERMIT_TIME_MAX),
        }
    }

    async fn begin_local_work(&self, id: &LaunchId) -> (StepGuard, StepPermit) {
        let permit = self.permits.acquire().await;
        (self.context.steps.begin(StepKind::Prepare, id), permit)
    }

    /// Creates the sandbox, fetches the URIs, starts the shim, and returns when the shim waits for `go`. Dropping the
    /// sender of `cancellation` aborts the steps that wait.
    ///
    /// # Errors
    /// The step that failed, for the message of the task's terminal update.
    pub(super) async fn prepare(
        &self,
        id: &LaunchId,
        container: ContainerId,
        setup: impl FnOnce(&LaunchContext) -> Result<TaskSetup, SpecError> + Send + 'static,
        mut cancellation: oneshot::Receiver<()>,
    ) -> anyhow::Result<PreparedShim> {
        let context = Arc::clone(&self.context);
        // Step 1: wait for the container's GPUs, and work out what to run and what its sandbox needs.
        if let Some(gpus) = &self.context.gpus {
            tokio::select! {
                result = gpus.wait(container, context.shutdown_grace) => result?,
                _ = &mut cancellation => anyhow::bail!("the task was killed while it waited for GPUs"),
            }
        }
        // The permit covers only the work on the local CPUs and disk. Both branches below release it, because
        // `start_shim` acquires its own.
        let permit = self.begin_local_work(id).await;
        let setup = tokio::task::spawn_blocking(move || setup(&context));
        let TaskSetup {
            mut runnable,
            plan,
            uris,
            creates_output_file,
            upstreams,
            extension,
        } = setup.await??;
        self.restrict_other_user(&mut runnable)?;
        if extension.is_some() {
            // A task with members continues after an agent restart, so an interrupted preparation may need cleaning up.
            let is_docker = matches!(runnable, Runnable::Docker(..));
            leftovers::begin_preparation(&self.context, container, is_docker).await?;
        }
        // Step 2: create and fill the sandbox, unless an earlier process of the same task has done so.
        let creates_sandbox = extension.as_ref().is_none_or(|it| it.creates_sandbox);
        if creates_sandbox {
            let destination = Destination {
                sandbox: SandboxPath::outermost(&plan.path),
                owner: plan.owner,
            };
            let plan = Arc::new(plan);
            self.create_sandbox(Arc::clone(&plan), creates_output_file)
                .await?;
            // The permit is released before the fetch. Otherwise slow downloads would hold up other launches.
            drop(permit);
            let fetch = self.context.steps.begin(StepKind::Fetch, id);
            tokio::select! {
                result = self.fetcher.fetch(&uris, &destination) => result?,
                _ = &mut cancellation => anyhow::bail!("the task was killed while its files were fetched"),
            }
            drop(fetch);
            let _completion = self.context.steps.begin(StepKind::Prepare, id);
            self.complete_sandbox(plan, extension, &runnable, &upstreams)
                .await?;
        } else {
            // The sandbox exists. Earlier members may have replaced sources of volumes by symlinks.
            retry_on_full_disk(&self.context, move |_| {
                Ok(plan.volumes.check_sources(&plan.path)?)
            })
            .await?;
            drop(permit);
        }
        // Step 3: create the container and start its shim.
        self.start_in_container(id, container, runnable, &upstreams, cancellation)
            .await
    }

    /// Gives a command that runs as another user than the agent's only the allowed capabilities.
    fn restrict_other_user(&self, runnable: &mut Runnable) -> Result<(), SpecError> {
        if let Runnable::Command(spec, _) = runnable
            && spec.owner.is_some()
        {
            restrict_capabilities(self.context.capabilities, &mut spec.confinement)
                .map_err(SpecError::Container)?;
        }
        Ok(())
    }

    async fn create_sandbox(
        &self,
        plan: Arc<SandboxPlan>,
        creates_output_file: bool,
    ) -> anyhow::Result<()> {
        retry_on_full_disk(&self.context, move |context| {
            plan.make(context.paths.root())?;
            if creates_output_file {
                output_file::create_for_image(&plan.path)
                    .map_err(SetupError::file("make $REGENCY_OUTPUT in", &plan.path))?;
            }
            Ok(())
        })
        .await
    }

    /// Sets up the cgroups or the Docker container, and starts the shim. The sandbox must be complete.
    async fn start_in_container(
        &self,
        id: &LaunchId,
        container: ContainerId,
        runnable: Runnable,
        upstreams: &BoundUpstreams,
        cancellation: oneshot::Receiver<()>,
    ) -> anyhow::Result<PreparedShim> {
        let folder = ShimFolder::for_task(&self.context, container);
        match runnable {
            Runnable::Command(mut spec, grant) => {
                tokio::select! {
                    biased;
                    result = self.context.discovery.confirm_ports(upstreams, None) => result?,
                    _ = cancellation => anyhow::bail!("the task was killed while it waited for its upstreams"),
                }
                let context = Arc::clone(&self.context);
                let confined_spec = tokio::task::spawn_blocking(move || {
                    // `outer` names the top-level container: the pod if the task is in one, or else the task's own
                    // container.
                    let top_level_shim_folder =
                        context.paths.shims().join(&grant.cgroup_name.outer);
                    let isolation = &context.isolation;
                    isolation.set_up_cgroups(
                        &top_level_shim_folder,
                        &grant,
                        &mut spec.confinement,
                    )?;
                    anyhow::Ok(spec)
                });
                let step = self.context.steps.begin(StepKind::Prepare, id);
                let spec = confined_spec.await??;
                drop(step);
                self.start_shim(id, folder, spec).await
            }
            Runnable::Docker(docker_launch, grant) => {
                let spec = tokio::select! {
                    result = docker::create(&self.context, id, &folder, *docker_launch, upstreams) => result?,
                    _ = cancellation => anyhow::bail!("the task was killed while its image was pulled"),
                };
                // Docker creates the cgroups of this container, so the agent only records its resources.
                self.context.isolation.add_docker_grant(&grant);
                let spec_folder = folder.clone();
                let stored_spec = spec.clone();
                retry_on_full_disk(&self.context, move |_| {
                    docker::write_spec(&spec_folder, &stored_spec)
                })
                .await?;
                self.start_shim(id, folder, spec).await
            }
        }
    }

    /// Adds volumes and config files to the sandbox, after the fetch.
    async fn complete_sandbox(
        &self,
        plan: Arc<SandboxPlan>,
        extension: Option<ExtensionSetup>,
        runnable: &Runnable,
        upstreams: &BoundUpstreams,
    ) -> anyhow::Result<()> {
        let Some(mut extension) = extension else {
            if !plan.volumes.volumes.is_empty() {
                retry_on_full_disk(&self.context, move |_| plan.complete()).await?;
            }
            return Ok(());
        };
        // Config files may refer to the host of an upstream through a variable. If the container's Docker network has
        // a gateway, the upstreams are reached there, so those variables get the gateway's address.
        if let (Runnable::Docker(docker_launch, _), Some(docker)) = (runnable, &self.context.docker)
        {
            docker::gateway::set_upstream_hosts(
                &docker.client,
                &docker_launch.arguments.network,
                upstreams,
                &mut extension.files.variables,
            )
            .await?;
        }
        let files = extension.files.expand()?;
        let directories = extension.output_directories;
        retry_on_full_disk(&self.context, move |_| {
            sandbox_content::write(&plan, &files, &directories)
        })
        .await
    }

    /// Makes a shim, and returns when it waits for `go`.
    async fn start_shim<S: ShimSpec + Send + Sync + 'static>(
        &self,
        id: &LaunchId,
        folder: ShimFolder,
        spec: S,
    ) -> anyhow::Result<PreparedShim> {
        let _permit = self.begin_local_work(id).await;
        let start = move |context: &LaunchContext| launcher::start(context, &folder, &spec);
        let shim = retry_on_full_disk(&self.context, start).await?;
        Ok(shim.ready().await.map_err(SetupError::NotReady)?)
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
        let attempt_context = Arc::clone(context);
        let attempt = Arc::clone(&step);
        match tokio::task::spawn_blocking(move || attempt(&attempt_context)).await? {
            Err(error) if error.is_disk_full() && begun.elapsed() < SPACE_TIMEOUT => {
                context.disk_full.notify_one();
                tokio::time::sleep(SPACE_INTERVAL).await;
            }
            result => return Ok(result?),
        }
    }
}
