//! The processes of tasks and executors: preparing, starting, signalling, and recovering them after a restart.
//!
//! [`Tasks`] decides nothing: it carries out the state machine's actions and reports events. Commands are started by
//! [`super::launcher`]. Each has a *shim*, the process that supervises it. A prepared shim waits for the message `go`,
//! which the agent sends once it has checkpointed the shim's process.
//!
//! An executor's process is handled like that of a task, so its [`InstanceId`] is an alias of [`LaunchId`].
//!
//! * [`spec`]: the shim's spec for a task, with its [`environment`], [`sandbox`] and allocated resources ([`grants`]).
//! * [`docker_setup`]: the same for Docker. [`docker_takeover`]: Docker containers whose shim is gone.
//! * [`executor_volumes`]: persistent volumes of the tasks of custom executors.
//! * [`output_file`]: the file in which a command leaves data for its framework.
//! * [`part`]: *members* (init steps and sidecars) as tasks of their own.
//! * [`leftovers`]: the interrupted preparations of members.
//! * [`config_files`]: the expansion of config files, which [`sandbox_content`] writes.
//! * [`prepare`]: the steps from a spec to a ready shim. [`recover`]: the shims of an earlier run of the agent.

mod config_files;
mod docker_setup;
mod docker_takeover;
mod environment;
mod event;
mod executor_volumes;
mod grants;
mod leftovers;
mod output_file;
mod part;
mod prepare;
mod recover;
mod sandbox;
mod sandbox_content;
mod spec;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use regency_agent_core::{
    ContainerId, DurableState, Executor, Exit, Input, InstanceId, Launch, LaunchId,
};
use regency_types::AgentId;
use regency_wire::v1;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::containerizer::docker;
use crate::containerizer::fetch::Fetcher;
use crate::containerizer::gc::sandboxes;
use crate::containerizer::gpus::VisibleGpus;
use crate::containerizer::launcher::command::SpecError;
use crate::containerizer::launcher::{LaunchContext, PreparedShim, SetupError, Shim, ShimSocket};
use crate::containerizer::volumes::{self, VolumeError};
use crate::shim::docker::follow::StopRequest;
use crate::shim::protocol::termination::Termination;
use crate::state::steps::{StepGuard, StepKind};
use crate::store::work_dir::container_name;

use prepare::Preparer;
use spec::TaskSetup;

pub(crate) use event::TaskEvent;
pub(crate) use grants::adopt as adopt_grants;
pub(crate) use output_file::OutputFileError;
pub(crate) use part::{MemberRef, TaskPart};
#[cfg(test)]
pub(crate) use recover::tests::started as started_for_test;
pub(crate) use recover::{recover_processes, remove_unused_shim_folders, running_containers};
pub(crate) use spec::{for_check as check_spec, running_spec};

/// Limit of queued stop requests for a Docker container; the last one counts.
const STOPS_MAX: usize = 16;

/// A shim that waits for `go`, or supervises its command.
#[derive(Debug)]
struct TrackedShim {
    shim: Shim,
    /// `None` once `go` was sent.
    socket: Option<ShimSocket>,
    /// The channel to the watcher of a Docker container whose shim is gone. `None` before `go`.
    stops: Option<mpsc::Sender<StopRequest>>,
    /// From the first SIGKILL on.
    kill: OnceLock<StepGuard>,
}

/// The shims of all tasks and executors of this agent.
#[derive(Debug)]
pub(crate) struct Tasks {
    context: Arc<LaunchContext>,
    preparer: Arc<Preparer>,
    events: mpsc::Sender<TaskEvent>,
    shims: BTreeMap<LaunchId, TrackedShim>,
    /// A guard for each launch in preparation; dropping it cancels the launch.
    preparations: BTreeMap<LaunchId, oneshot::Sender<()>>,
    /// Persistent volumes of the first tasks of executors in Docker that are about to be prepared.
    pending_docker_volumes: BTreeMap<InstanceId, Vec<v1::Resource>>,
    /// Async tasks that prepare, watch and clean up. Dropping them leaves the processes running.
    background: JoinSet<()>,
}

impl Tasks {
    pub(crate) fn new(
        context: Arc<LaunchContext>,
        fetcher: Arc<Fetcher>,
        events: mpsc::Sender<TaskEvent>,
    ) -> Self {
        Self {
            preparer: Arc::new(Preparer::new(Arc::clone(&context), fetcher)),
            context,
            events,
            shims: BTreeMap::new(),
            preparations: BTreeMap::new(),
            pending_docker_volumes: BTreeMap::new(),
            background: JoinSet::new(),
        }
    }

    /// Makes sandbox and shim of a launch; ends in [`TaskEvent::Prepared`] or
    /// [`Input::LaunchFailed`].
    pub(crate) fn prepare(&mut self, agent_id: AgentId, launch: Launch, framework_info: Bytes) {
        let id = launch.id.clone();
        let container = launch.container;
        self.spawn_preparation(id, container, move |context| {
            spec::task_setup(
                context,
                &agent_id,
                &launch,
                TaskPart::default(),
                &framework_info,
            )
        });
    }

    /// As [`Self::prepare`], for the process `id` of a launch with members.
    pub(crate) fn prepare_part(
        &mut self,
        agent_id: AgentId,
        id: LaunchId,
        launch: Launch,
        part: TaskPart,
        framework_info: Bytes,
    ) {
        let container = part.member.map_or(launch.container, |it| it.container);
        self.spawn_preparation(id, container, move |context| {
            spec::task_setup(context, &agent_id, &launch, part, &framework_info)
        });
    }

    /// Creates the sandbox of a built-in executor; ends in [`Input::ExecutorReady`] or [`Input::LaunchFailed`].
    pub(crate) fn prepare_built_in(
        &mut self,
        agent_id: AgentId,
        id: InstanceId,
        executor: Executor,
        framework_info: Bytes,
    ) {
        self.reap_background();
        let context = Arc::clone(&self.context);
        let events = self.events.clone();
        self.background.spawn(async move {
            let instance = id.clone();
            let setup = prepare::retry_on_full_disk(&context, move |context| {
                // Record the executor's own resources now. Its cgroups are created with its first task, and their
                // limits include these resources.
                grants::add_built_in_executor(context, &executor).map_err(SetupError::Isolation)?;
                let plan = spec::built_in_sandbox(
                    context,
                    &agent_id,
                    &instance,
                    &executor,
                    &framework_info,
                )?;
                plan.make(context.paths.root())?;
                plan.complete()
            });
            let input = match setup.await {
                Ok(()) => Input::ExecutorReady(id),
                Err(error) => Input::LaunchFailed(id, format!("{error:#}")),
            };
            // The receiver is gone when the agent shuts down.
            let _ = events.send(TaskEvent::Input(input)).await;
        });
    }

    /// As [`Self::prepare`], for an executor.
    pub(crate) fn prepare_executor(
        &mut self,
        agent_id: AgentId,
        id: InstanceId,
        executor: Executor,
        framework_info: Bytes,
    ) {
        let container = executor.container;
        let volumes = self.pending_docker_volumes.remove(&id).unwrap_or_default();
        self.spawn_preparation(id.clone(), container, move |context| {
            spec::executor_setup(context, &agent_id, &id, &executor, &framework_info, volumes)
        });
    }

    /// Prepares a sandbox and a shim in the background, and reports the outcome as an event.
    fn spawn_preparation(
        &mut self,
        id: LaunchId,
        container: ContainerId,
        setup: impl FnOnce(&LaunchContext) -> Result<TaskSetup, SpecError> + Send + 'static,
    ) {
        self.reap_background();
        let preparer = Arc::clone(&self.preparer);
        let context = Arc::clone(&self.context);
        let events = self.events.clone();
        let (guard, cancellation) = oneshot::channel();
        self.preparations.insert(id.clone(), guard);
        self.background.spawn(async move {
            let event = match preparer.prepare(&id, container, setup, cancellation).await {
                Ok(prepared_shim) => {
                    let process = prepared_shim.shim.process();
                    TaskEvent::Prepared(id, prepared_shim, process)
                }
                Err(error) => {
                    context.self_test.run_after(&error, &context.paths).await;
                    TaskEvent::Input(Input::LaunchFailed(id, format!("{error:#}")))
                }
            };
            // The receiver is gone when the agent shuts down; the shim then exits as its socket closes.
            let _ = events.send(event).await;
        });
    }

    /// Keeps a prepared shim until `go` is given.
    pub(crate) fn track_prepared(&mut self, id: LaunchId, prepared_shim: PreparedShim) {
        self.preparations.remove(&id);
        let PreparedShim { shim, socket } = prepared_shim;
        let entry = TrackedShim {
            shim,
            socket: Some(socket),
            stops: None,
            kill: OnceLock::new(),
        };
        self.shims.insert(id, entry);
    }

    /// Lets a prepared command run, and watches it.
    pub(crate) fn go(&mut self, id: &LaunchId) {
        let Some(entry) = self.shims.get_mut(id) else {
            return;
        };
        let Some(mut socket) = entry.socket.take() else {
            return;
        };
        // If the shim has died since, its watcher notices.
        if let Err(error) = socket.go() {
            tracing::warn!(launch = %id, %error, "cannot start prepared task");
        }
        let (stops, stop_requests) = mpsc::channel(STOPS_MAX);
        entry.stops = Some(stops);
        let events = self.events.clone();
        let shim = entry.shim.clone();
        let context = Arc::clone(&self.context);
        let watcher = watch(
            context,
            events,
            id.clone(),
            shim,
            Some(socket),
            stop_requests,
        );
        self.background.spawn(watcher);
    }

    /// Watches a command that an earlier run of this agent started.
    pub(crate) fn adopt(&mut self, id: LaunchId, shim: Shim) {
        let (stops, stop_requests) = mpsc::channel(STOPS_MAX);
        let watcher = watch(
            Arc::clone(&self.context),
            self.events.clone(),
            id.clone(),
            shim.clone(),
            None,
            stop_requests,
        );
        self.background.spawn(watcher);
        let entry = TrackedShim {
            shim,
            socket: None,
            stops: Some(stops),
            kill: OnceLock::new(),
        };
        self.shims.insert(id, entry);
    }

    /// Drops a shim that never received `go`; it exits without running anything. A shim that received `go` is left
    /// alone. Fetches into its sandbox are cancelled.
    pub(crate) fn abort(&mut self, id: &LaunchId) {
        self.preparations.remove(id);
        let awaits_go = self
            .shims
            .get(id)
            .is_some_and(|entry| entry.socket.is_some());
        if awaits_go && let Some(entry) = self.shims.remove(id) {
            // `forget` normally removes the cgroups. But it may have been called before the preparation created them,
            // so they are removed here too. Otherwise they would be left behind.
            let container = entry.shim.container().to_owned();
            let isolation = Arc::clone(&self.context.isolation);
            self.background
                .spawn_blocking(move || isolation.release_container(&container));
        }
    }

    /// Asks a command to terminate.
    pub(crate) fn terminate(&self, id: &LaunchId) {
        self.signal(id, Shim::terminate, StopRequest::Terminate);
    }

    /// Kills a command and everything that descends from it.
    pub(crate) fn destroy(&self, id: &LaunchId) {
        if let Some(entry) = self.shims.get(id) {
            let begin = || self.context.steps.begin(StepKind::Kill, id);
            entry.kill.get_or_init(begin);
        }
        self.signal(id, Shim::destroy, StopRequest::Kill);
    }

    fn signal(
        &self,
        id: &LaunchId,
        signal: impl FnOnce(&Shim) -> std::io::Result<()>,
        stop: StopRequest,
    ) {
        let Some(entry) = self.shims.get(id) else {
            return;
        };
        let Err(error) = signal(&entry.shim) else {
            return;
        };
        // The shim is gone, but a watcher may be following its Docker container.
        let is_forwarded = entry
            .stops
            .as_ref()
            .is_some_and(|stops| stops.try_send(stop).is_ok());
        if !is_forwarded {
            // Its watcher reports the exit.
            tracing::debug!(launch = %id, %error, "task process has already exited");
        }
    }

    /// The content of the output file of a task that has ended; `None` if it requested no file.
    pub(crate) fn read_output(
        &self,
        agent: &AgentId,
        launch: &Launch,
    ) -> Option<Result<Bytes, OutputFileError>> {
        output_file::read(&self.context.paths, agent, launch)
    }

    /// Cleans up after a process that has exited, or never started. `are_secrets_in_use` means that init steps or
    /// sidecars of the task may still need its secret files, which then stay until [`Self::forget`].
    pub(crate) fn clean_up_after_exit(&mut self, id: &LaunchId, are_secrets_in_use: bool) {
        self.preparations.remove(id);
        if let Some(entry) = self.shims.remove(id) {
            // Whatever else joined the container, such as checks, ends with it.
            let isolation = Arc::clone(&self.context.isolation);
            let secrets = self.context.paths.secrets(entry.shim.container());
            let end = move || {
                isolation.release_container(entry.shim.container());
                if !are_secrets_in_use {
                    volumes::remove_secrets(&secrets);
                }
            };
            self.background.spawn_blocking(end);
        }
        self.reap_background();
    }

    /// Removes the cgroups, secrets and shim folder of a launch. The sandbox is left to garbage collection.
    pub(crate) fn forget(
        &mut self,
        id: &LaunchId,
        container: ContainerId,
        agent: Option<&AgentId>,
    ) {
        self.abort(id);
        self.pending_docker_volumes.remove(id);
        let paths = &self.context.paths;
        let folder = paths.shim(container);
        let secrets = paths.secrets(container_name(container));
        let sandbox = agent.map(|agent| paths.sandbox(agent, id, container));
        let isolation = Arc::clone(&self.context.isolation);
        self.background.spawn_blocking(move || {
            isolation.release_container(&container_name(container));
            if let Some(sandbox) = sandbox {
                sandboxes::mark_ended(&sandbox);
            }
            volumes::remove_secrets(&secrets);
            recover::remove_folder(&folder);
        });
        self.reap_background();
    }

    /// Frees the GPUs of ended containers, and assigns GPUs to waiting ones.
    pub(crate) fn assign_gpus(&self, durable: &DurableState) {
        if let Some(gpus) = &self.context.gpus {
            gpus.assign(durable);
        }
    }

    pub(crate) fn visible_gpus(&self, container: ContainerId) -> Option<VisibleGpus> {
        self.context.visible_gpus(container)
    }

    /// Adds a task's resources to the container of its executor. Does nothing for a task without one.
    ///
    /// # Errors
    /// If its limits, volumes or GPUs cannot be provided.
    pub(crate) fn grant_resources(
        &mut self,
        durable: &DurableState,
        launch: &Launch,
    ) -> anyhow::Result<()> {
        let id = launch.executor.as_ref();
        let Some((id, executor)) = id.and_then(|id| durable.executors.get_key_value(id)) else {
            return Ok(());
        };
        let context = &self.context;
        if let Some(gpus) = &context.gpus {
            gpus.fail_if_refused(launch.container)?;
        }
        // Docker can mount volumes only when it creates a container. So an executor in Docker can get this task's
        // volumes only if the executor's preparation has not begun.
        let is_executor_new = !self.preparations.contains_key(id) && !self.shims.contains_key(id);
        let mounts =
            executor_volumes::provide(context, durable, executor, launch, is_executor_new)?;
        if !mounts.is_empty() {
            self.pending_docker_volumes
                .entry(id.clone())
                .or_default()
                .extend(mounts);
        }
        context
            .isolation
            .add_grant(&grants::within_executor(executor, launch)?)?;
        docker::shares::raise_memory(context, &container_name(executor.container));
        Ok(())
    }

    /// Takes the data of a volume away; after this a new volume in its place begins empty. `volume` is the encoded
    /// resource, and `mark` the UUID that names the directory in which the data awaits its removal.
    ///
    /// # Errors
    /// When the data may still be there. The agent must end then, rather than let a later volume
    /// begin with it.
    pub(crate) fn destroy_volume(&mut self, volume: &[u8], mark: u128) -> Result<(), VolumeError> {
        self.reap_background();
        match volumes::destroy(self.context.paths.root(), volume, mark) {
            Ok(None) => {}
            Ok(Some(trash)) => {
                self.background
                    .spawn_blocking(move || volumes::remove(&trash));
            }
            // A volume without a valid location was never used by a task.
            Err(VolumeError::NoVolume(reason)) => {
                tracing::warn!(why = reason, "nothing to destroy")
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Removes all sandboxes but those of the containers named.
    pub(crate) fn free_disk(&mut self, needed: BTreeSet<String>) {
        self.reap_background();
        let paths = self.context.paths.clone();
        self.background.spawn_blocking(move || {
            if let Err(error) = sandboxes::free(&paths, &needed) {
                tracing::warn!(error = format!("{error:#}"), "cannot free the disk");
            }
        });
    }

    /// Drops the results of finished background tasks.
    fn reap_background(&mut self) {
        while self.background.try_join_next().is_some() {}
    }
}

/// Reports when the command of a launch runs, and how it ended. `socket` leads to a shim that this run of the agent
/// started and sent `go` to.
async fn watch(
    context: Arc<LaunchContext>,
    events: mpsc::Sender<TaskEvent>,
    id: LaunchId,
    shim: Shim,
    socket: Option<ShimSocket>,
    stops: mpsc::Receiver<StopRequest>,
) {
    // The receiver is gone when the agent shuts down; its next run finds the process or its exit file.
    let report = async |input| drop(events.send(TaskEvent::Input(input)).await);
    let is_running = match socket {
        Some(socket) => socket.running().await.is_ok(),
        None => shim.started().await,
    };
    if is_running {
        if let Some(inspect_output) = docker::read_inspect_output(shim.folder()).await {
            drop(
                events
                    .send(TaskEvent::Inspected(id.clone(), inspect_output))
                    .await,
            );
        }
        report(Input::Running(id.clone())).await;
    }
    let end = shim.ended().await;
    let Termination { exit, limitation } = if end.may_still_run {
        docker_takeover::follow(&events, &id, shim.folder(), stops).await
    } else {
        end.termination
    };
    match (exit, &limitation) {
        (Exit::NotStarted, None) => context.self_test.run_after_lost_shim().await,
        (Exit::NotStarted, Some(_)) => context.self_test.run_now().await,
        _ => {}
    }
    report(Input::Ended(id, exit, limitation)).await;
}
