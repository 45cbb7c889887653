//! The [`Host`] of a simulated agent: it carries out the driver's orders on a [`SimulatedMachine`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use bytes::Bytes;
use prost::Message as _;
use regency_agent_core::{
    ContainerId, DurableState, Executor, Exit, Input, InstanceId, Launch, LaunchId, ProcessRef,
};
use regency_types::{AgentId, BootId};
use regency_wire::v1::TaskInfo;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::machine::SimulatedMachine;
use crate::containerizer::gpus::VisibleGpus;
use crate::containerizer::tasks::{OutputFileError, TaskEvent, TaskPart};
use crate::containerizer::volumes::VolumeError;
use crate::session::host::Host;

/// The time until a process is ready.
const PREPARATION_TIME: Duration = Duration::from_millis(20);
/// SIGKILL and SIGTERM.
const KILLED: Exit = Exit::Signaled(9);
const TERMINATED: Exit = Exit::Signaled(15);

/// The [`Host`] through which one run of the agent uses a [`SimulatedMachine`].
pub(super) struct SimulatedHost {
    machine: SimulatedMachine,
    events: mpsc::Sender<TaskEvent<ContainerId>>,
    /// Launches that are being prepared and still wanted.
    preparing: Arc<Mutex<BTreeSet<LaunchId>>>,
    containers: BTreeMap<LaunchId, ContainerId>,
    boot: BootId,
    background: JoinSet<()>,
}

impl SimulatedHost {
    pub(super) fn new(
        machine: SimulatedMachine,
        events: mpsc::Sender<TaskEvent<ContainerId>>,
        boot: BootId,
    ) -> Self {
        Self {
            machine,
            events,
            preparing: Arc::default(),
            containers: BTreeMap::new(),
            boot,
            background: JoinSet::new(),
        }
    }

    fn preparing(&self) -> MutexGuard<'_, BTreeSet<LaunchId>> {
        self.preparing
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn send_input(&mut self, input: Input) {
        let events = self.events.clone();
        self.background.spawn(async move {
            // The receiver is gone when the agent shuts down.
            let _ = events.send(TaskEvent::Input(input)).await;
        });
    }

    /// Fails a launch of a kind that is not simulated: anything but a plain command task.
    fn fail_launch(&mut self, id: LaunchId) {
        let reason = "there are no executors on this machine".to_owned();
        self.send_input(Input::LaunchFailed(id, reason));
    }

    /// Takes over the processes that an earlier run of the agent has left running.
    pub(super) fn watch_recovered(
        &mut self,
        alive: Vec<LaunchId>,
        durable: &DurableState,
    ) -> anyhow::Result<()> {
        for id in alive {
            let task = durable.tasks.get(&id).context("a task that was found")?;
            let container = task.launch.container;
            self.containers.insert(id.clone(), container);
            self.watch(id, container);
        }
        Ok(())
    }

    /// Reports a process as running, and later reports its end.
    fn watch(&mut self, id: LaunchId, container: ContainerId) {
        let machine = self.machine.clone();
        let events = self.events.clone();
        self.background.spawn(async move {
            let _ = events
                .send(TaskEvent::Input(Input::Running(id.clone())))
                .await;
            loop {
                let Some(remaining) = machine.remaining_run_time(container) else {
                    // The process was ended elsewhere, and that was already reported.
                    return;
                };
                if remaining.is_zero() {
                    break;
                }
                tokio::time::sleep(remaining).await;
            }
            let was_running = machine.end_if_running(container, Exit::Exited(0));
            if was_running {
                let ended = Input::Ended(id, Exit::Exited(0), None);
                let _ = events.send(TaskEvent::Input(ended)).await;
            }
        });
    }

    fn signal(&mut self, id: &LaunchId, exit: Exit) {
        let Some(container) = self.containers.get(id) else {
            return;
        };
        let was_running = self.machine.end_if_running(*container, exit);
        if was_running {
            self.send_input(Input::Ended(id.clone(), exit, None));
        }
    }
}

impl Host for SimulatedHost {
    type Prepared = ContainerId;

    fn prepare(&mut self, _agent_id: AgentId, launch: Launch, _framework_info: Bytes) {
        let id = launch.id;
        let container = launch.container;
        let task = match TaskInfo::decode(launch.task_info) {
            Ok(task) => task,
            Err(error) => return self.send_input(Input::LaunchFailed(id, error.to_string())),
        };
        self.preparing().insert(id.clone());
        let machine = self.machine.clone();
        let events = self.events.clone();
        let preparing = Arc::clone(&self.preparing);
        let boot = self.boot;
        self.background.spawn(async move {
            tokio::time::sleep(PREPARATION_TIME).await;
            let is_still_preparing = {
                let preparing = preparing.lock().unwrap_or_else(PoisonError::into_inner);
                preparing.contains(&id)
            };
            if !is_still_preparing {
                let failure = Input::LaunchFailed(id, "it is not wanted any more".to_owned());
                let _ = events.send(TaskEvent::Input(failure)).await;
                return;
            }
            let pid = machine.prepare(container, task);
            let process = ProcessRef {
                pid,
                start_ticks: u64::from(pid),
                boot,
            };
            let _ = events
                .send(TaskEvent::Prepared(id, container, process))
                .await;
        });
    }

    fn prepare_part(&mut self, _: AgentId, id: LaunchId, _: Launch, _: TaskPart, _: Bytes) {
        self.fail_launch(id);
    }

    fn prepare_built_in(&mut self, _: AgentId, id: InstanceId, _: Executor, _: Bytes) {
        self.fail_launch(id);
    }

    fn prepare_executor(&mut self, _: AgentId, id: InstanceId, _: Executor, _: Bytes) {
        self.fail_launch(id);
    }

    fn assign_gpus(&mut self, _: &DurableState) {}

    fn visible_gpus(&self, _: ContainerId) -> Option<VisibleGpus> {
        None
    }

    fn grant_resources(&mut self, _: &DurableState, _: &Launch) -> anyhow::Result<()> {
        Ok(())
    }

    fn read_output(&self, _: &AgentId, _: &Launch) -> Option<Result<Bytes, OutputFileError>> {
        None
    }

    fn register_prepared(&mut self, id: LaunchId, container: ContainerId) {
        self.preparing().remove(&id);
        self.containers.insert(id, container);
    }

    fn run_command(&mut self, id: &LaunchId) {
        let Some(container) = self.containers.get(id).copied() else {
            return;
        };
        let has_started = self.machine.start_if_prepared(container);
        if has_started {
            self.watch(id.clone(), container);
        }
    }

    fn abort(&mut self, id: &LaunchId) {
        self.preparing().remove(id);
        if let Some(container) = self.containers.get(id) {
            self.machine.abort_if_prepared(*container);
        }
    }

    fn start_checks(&mut self, _: AgentId, _: Launch, _: Bytes, _: Duration) {}

    fn terminate(&mut self, id: &LaunchId) {
        self.signal(id, TERMINATED);
    }

    fn destroy(&mut self, id: &LaunchId) {
        self.signal(id, KILLED);
    }

    fn clean_up_after_exit(&mut self, id: &LaunchId, _: bool) {
        self.preparing().remove(id);
        self.containers.remove(id);
        while self.background.try_join_next().is_some() {}
    }

    fn forget(&mut self, id: &LaunchId, container: ContainerId, _agent: Option<&AgentId>) {
        self.abort(id);
        self.machine.forget(container);
    }

    fn destroy_volume(&mut self, _volume: &[u8], _unique_suffix: u128) -> Result<(), VolumeError> {
        Ok(())
    }

    fn free_disk(&mut self, _containers_in_use: BTreeSet<String>) {}
}
