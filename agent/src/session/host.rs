//! The [`Host`] trait, through which the driver starts and stops processes, and its implementation for real ones.
//!
//! The *driver* is the agent's event loop. A *member* is an init step or a sidecar of a task. A *built-in executor* is
//! Mesos' default executor of task groups, whose work the agent does itself.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use regency_agent_core::{ContainerId, DurableState, Executor, InstanceId, Launch, LaunchId};
use regency_types::AgentId;

use crate::containerizer::checks::Checks;
use crate::containerizer::gpus::VisibleGpus;
use crate::containerizer::launcher::PreparedShim;
use crate::containerizer::tasks::{OutputFileError, TaskPart, Tasks};
use crate::containerizer::volumes::VolumeError;

/// A host that runs processes. Results of its operations arrive later, each as a
/// [`TaskEvent`](crate::containerizer::tasks::TaskEvent).
pub(crate) trait Host: Send {
    /// A prepared process that waits for [`Self::run_command`].
    type Prepared: fmt::Debug + Send;

    /// Prepares everything that a task needs, and a process that waits for [`Self::run_command`].
    fn prepare(&mut self, agent_id: AgentId, launch: Launch, framework_info: Bytes);

    /// As [`Self::prepare`], for the process `id` of a launch with members.
    fn prepare_part(
        &mut self,
        agent_id: AgentId,
        id: LaunchId,
        launch: Launch,
        part: TaskPart,
        framework_info: Bytes,
    );

    /// Creates the sandbox and volumes of a built-in executor.
    fn prepare_built_in(
        &mut self,
        agent_id: AgentId,
        id: InstanceId,
        executor: Executor,
        framework_info: Bytes,
    );

    /// As [`Self::prepare`], for the process of an executor.
    fn prepare_executor(
        &mut self,
        agent_id: AgentId,
        id: InstanceId,
        executor: Executor,
        framework_info: Bytes,
    );

    /// Frees the GPUs of ended containers, and assigns GPUs to waiting ones.
    fn assign_gpus(&mut self, durable: &DurableState);

    /// The GPUs of a task; `None` if this host assigns none.
    fn visible_gpus(&self, container: ContainerId) -> Option<VisibleGpus>;

    /// Adds a task's resources to the container of its executor.
    ///
    /// # Errors
    /// If its limits, volumes or GPUs cannot be provided.
    fn grant_resources(&mut self, durable: &DurableState, launch: &Launch) -> anyhow::Result<()>;

    /// Stores a prepared process under `id`, by which later calls name it.
    fn register_prepared(&mut self, id: LaunchId, process: Self::Prepared);

    /// Lets a prepared process run its command.
    fn run_command(&mut self, id: &LaunchId);

    /// Ends a process that still waits for [`Self::run_command`].
    fn abort(&mut self, id: &LaunchId);

    /// Starts the checks of a task that has run for `age`.
    fn start_checks(
        &mut self,
        agent_id: AgentId,
        launch: Launch,
        framework_info: Bytes,
        age: Duration,
    );

    /// Asks a process to terminate.
    fn terminate(&mut self, id: &LaunchId);

    /// Kills a process.
    fn destroy(&mut self, id: &LaunchId);

    /// The content of the output file of a task that has ended; `None` if it requested no file.
    fn read_output(
        &self,
        agent: &AgentId,
        launch: &Launch,
    ) -> Option<Result<Bytes, OutputFileError>>;

    /// Cleans up after a process that has exited, or never started. With `are_secrets_in_use`, its secret files stay
    /// until `forget`.
    fn clean_up_after_exit(&mut self, id: &LaunchId, are_secrets_in_use: bool);

    /// Removes the files that the agent kept for a launch, other than its sandbox.
    fn forget(&mut self, id: &LaunchId, container: ContainerId, agent: Option<&AgentId>);

    /// Removes the data of a persistent volume. `unique_suffix` is for the directory's temporary name.
    ///
    /// # Errors
    /// If the data may still be in place.
    fn destroy_volume(&mut self, volume: &[u8], unique_suffix: u128) -> Result<(), VolumeError>;

    /// The disk is full: removes all sandboxes but those of the containers named.
    fn free_disk(&mut self, containers_in_use: BTreeSet<String>);
}

/// The host that this program runs on.
#[derive(Debug)]
pub(crate) struct LocalHost {
    pub(crate) tasks: Tasks,
    pub(crate) checks: Checks,
}

impl Host for LocalHost {
    type Prepared = PreparedShim;

    fn prepare(&mut self, agent_id: AgentId, launch: Launch, framework_info: Bytes) {
        self.tasks.prepare(agent_id, launch, framework_info);
    }

    fn prepare_part(
        &mut self,
        agent_id: AgentId,
        id: LaunchId,
        launch: Launch,
        part: TaskPart,
        framework_info: Bytes,
    ) {
        self.tasks
            .prepare_part(agent_id, id, launch, part, framework_info);
    }

    fn prepare_built_in(
        &mut self,
        agent_id: AgentId,
        id: InstanceId,
        executor: Executor,
        framework_info: Bytes,
    ) {
        self.tasks
            .prepare_built_in(agent_id, id, executor, framework_info);
    }

    fn prepare_executor(
        &mut self,
        agent_id: AgentId,
        id: InstanceId,
        executor: Executor,
        framework_info: Bytes,
    ) {
        self.tasks
            .prepare_executor(agent_id, id, executor, framework_info);
    }

    fn grant_resources(&mut self, durable: &DurableState, launch: &Launch) -> anyhow::Result<()> {
        self.tasks.grant_resources(durable, launch)
    }

    fn assign_gpus(&mut self, durable: &DurableState) {
        self.tasks.assign_gpus(durable);
    }

    fn visible_gpus(&self, container: ContainerId) -> Option<VisibleGpus> {
        self.tasks.visible_gpus(container)
    }

    fn register_prepared(&mut self, id: LaunchId, process: PreparedShim) {
        self.tasks.track_prepared(id, process);
    }

    fn run_command(&mut self, id: &LaunchId) {
        self.tasks.go(id);
    }

    fn abort(&mut self, id: &LaunchId) {
        self.tasks.abort(id);
    }

    fn start_checks(
        &mut self,
        agent_id: AgentId,
        launch: Launch,
        framework_info: Bytes,
        age: Duration,
    ) {
        self.checks.begin(agent_id, launch, framework_info, age);
    }

    fn terminate(&mut self, id: &LaunchId) {
        self.checks.end(id);
        self.tasks.terminate(id);
    }

    fn destroy(&mut self, id: &LaunchId) {
        self.tasks.destroy(id);
    }

    fn read_output(
        &self,
        agent: &AgentId,
        launch: &Launch,
    ) -> Option<Result<Bytes, OutputFileError>> {
        self.tasks.read_output(agent, launch)
    }

    fn clean_up_after_exit(&mut self, id: &LaunchId, are_secrets_in_use: bool) {
        self.tasks.clean_up_after_exit(id, are_secrets_in_use);
        self.checks.end(id);
    }

    fn forget(&mut self, id: &LaunchId, container: ContainerId, agent: Option<&AgentId>) {
        self.tasks.forget(id, container, agent);
    }

    fn destroy_volume(&mut self, volume: &[u8], unique_suffix: u128) -> Result<(), VolumeError> {
        self.tasks.destroy_volume(volume, unique_suffix)
    }

    fn free_disk(&mut self, containers_in_use: BTreeSet<String>) {
        self.tasks.free_disk(containers_in_use);
    }
}
