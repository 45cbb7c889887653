//! An agent on a simulated host, for simulations of a cluster.
//!
//! The state machine, the driver, the checkpoints and the stream to the masters are the real ones. Only processes are
//! simulated; the creator of the host decides how long each runs. There is no HTTP port, and there are no sandboxes,
//! executors, checks or volumes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use prost::Message as _;
use regency_agent_core::{
    ContainerId, Core, DurableState, Executor, Exit, Input, InstanceId, Launch, LaunchId,
    ProcessRef, RecoveredProcess, TaskPhase,
};
use regency_runtime::{IdGenerator as _, RandomIds, TaskSet};
use regency_types::{AgentId, BootId};
use regency_wire::v1::TaskInfo;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::containerizer::abilities;
use crate::containerizer::gpus::VisibleGpus;
use crate::containerizer::isolation::Isolation;
use crate::containerizer::tasks::{MemberRef, OutputFileError, TaskEvent};
use crate::containerizer::volumes::VolumeError;
use crate::flags::AgentFlags;
use crate::run::{EVENTS_MAX, timing};
use crate::session::attach;
use crate::session::driver::{Driver, Inbox};
use crate::session::host::Host;
use crate::state::constants::{AgentConstants, ContainerSupport};
use crate::state::description::AgentDescription;
use crate::state::history::History;
use crate::store::checkpoint::{Log, RecoveredLog};
use crate::store::work_dir::WorkDirectory;

/// The time until a process is ready.
const PREPARATION_TIME: Duration = Duration::from_millis(20);
/// SIGKILL and SIGTERM.
const KILLED: Exit = Exit::Signaled(9);
const TERMINATED: Exit = Exit::Signaled(15);

/// Called when a task starts; returns how long it runs.
type OnTaskStart = dyn Fn(&TaskInfo) -> Duration + Send + Sync;

/// A simulated host and its processes, which outlive an agent. Clones share the same host.
#[derive(Clone)]
pub struct SimulatedMachine {
    on_task_start: Arc<OnTaskStart>,
    table: Arc<Mutex<ProcessTable>>,
}

#[derive(Debug, Default)]
struct ProcessTable {
    last_pid: u32,
    processes: BTreeMap<ContainerId, Process>,
}

#[derive(Debug, Clone)]
struct Process {
    task: TaskInfo,
    state: ProcessState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ProcessState {
    /// It is prepared, and waits for the agent's order to run (`Host::run_command`). It exits if its agent dies.
    Prepared,
    RunsUntil(Instant),
    Ended(Exit),
}

impl fmt::Debug for SimulatedMachine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").finish_non_exhaustive()
    }
}

impl SimulatedMachine {
    /// Creates an idle machine. `on_task_start` is called when a task starts, and returns how long the task runs.
    pub fn new(on_task_start: impl Fn(&TaskInfo) -> Duration + Send + Sync + 'static) -> Self {
        Self {
            on_task_start: Arc::new(on_task_start),
            table: Arc::default(),
        }
    }

    fn table(&self) -> MutexGuard<'_, ProcessTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns what a starting agent recovers of its earlier tasks, and the tasks that still run.
    fn recover_processes(
        &self,
        durable: &DurableState,
    ) -> (BTreeMap<LaunchId, RecoveredProcess>, Vec<LaunchId>) {
        let mut table = self.table();
        // Processes that were only prepared exited with their agent.
        for process in table.processes.values_mut() {
            if process.state == ProcessState::Prepared {
                process.state = ProcessState::Ended(Exit::NotStarted);
            }
        }
        let mut recovered_processes = BTreeMap::new();
        let mut alive = Vec::new();
        for (id, task) in &durable.tasks {
            if !matches!(task.phase, TaskPhase::Started(_)) {
                continue;
            }
            let process = table.processes.get(&task.launch.container);
            // The two `None`s of `Ended`: no resource limit killed the process, and the time of its end is unknown.
            let recovered = match process.map(|process| process.state) {
                Some(ProcessState::RunsUntil(_)) => {
                    alive.push(id.clone());
                    RecoveredProcess::Alive
                }
                Some(ProcessState::Ended(exit)) => RecoveredProcess::Ended(exit, None, None),
                Some(ProcessState::Prepared) | None => {
                    RecoveredProcess::Ended(Exit::NotStarted, None, None)
                }
            };
            recovered_processes.insert(id.clone(), recovered);
        }
        (recovered_processes, alive)
    }
}

/// The [`Host`] through which one run of the agent uses a [`SimulatedMachine`].
struct SimulatedHost {
    machine: SimulatedMachine,
    events: mpsc::Sender<TaskEvent<ContainerId>>,
    /// Launches that are being prepared and still wanted.
    preparing: Arc<Mutex<BTreeSet<LaunchId>>>,
    containers: BTreeMap<LaunchId, ContainerId>,
    boot: BootId,
    background: JoinSet<()>,
}

impl SimulatedHost {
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
    fn watch_recovered(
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
                let state = machine.table().processes.get(&container).map(|it| it.state);
                let Some(ProcessState::RunsUntil(end)) = state else {
                    // The process was ended elsewhere, and that was already reported.
                    return;
                };
                let remaining = end.saturating_duration_since(Instant::now());
                if remaining.is_zero() {
                    break;
                }
                tokio::time::sleep(remaining).await;
            }
            let was_running = end_if_running(&machine, container, Exit::Exited(0));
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
        let was_running = end_if_running(&self.machine, *container, exit);
        if was_running {
            self.send_input(Input::Ended(id.clone(), exit, None));
        }
    }
}

/// Ends a process. `false` when it does not run.
fn end_if_running(machine: &SimulatedMachine, container: ContainerId, exit: Exit) -> bool {
    let mut table = machine.table();
    let process = table.processes.get_mut(&container);
    let Some(process) = process.filter(|it| matches!(it.state, ProcessState::RunsUntil(_))) else {
        return false;
    };
    process.state = ProcessState::Ended(exit);
    true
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
            let process = {
                let mut table = machine.table();
                table.last_pid += 1;
                let state = ProcessState::Prepared;
                table.processes.insert(container, Process { task, state });
                ProcessRef {
                    pid: table.last_pid,
                    start_ticks: u64::from(table.last_pid),
                    boot,
                }
            };
            let _ = events
                .send(TaskEvent::Prepared(id, container, process))
                .await;
        });
    }

    fn prepare_member(&mut self, _: AgentId, id: LaunchId, _: Launch, _: MemberRef, _: Bytes) {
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
        {
            let mut table = self.machine.table();
            let process = table.processes.get_mut(&container);
            let Some(process) = process.filter(|process| process.state == ProcessState::Prepared)
            else {
                return;
            };
            let run_time = (self.machine.on_task_start)(&process.task);
            process.state = ProcessState::RunsUntil(Instant::now() + run_time);
        }
        self.watch(id.clone(), container);
    }

    fn abort(&mut self, id: &LaunchId) {
        self.preparing().remove(id);
        let Some(container) = self.containers.get(id) else {
            return;
        };
        let mut table = self.machine.table();
        if let Some(process) = table.processes.get_mut(container)
            && process.state == ProcessState::Prepared
        {
            process.state = ProcessState::Ended(Exit::NotStarted);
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
        self.machine.table().processes.remove(&container);
    }

    fn destroy_volume(&mut self, _volume: &[u8], _unique_suffix: u128) -> Result<(), VolumeError> {
        Ok(())
    }

    fn free_disk(&mut self, _containers_in_use: BTreeSet<String>) {}
}

/// Runs an agent on a simulated machine until it fails. Dropping the future is a crash: the machine's tasks keep
/// running, and the next agent with the same work directory recovers them.
///
/// # Errors
/// When the agent cannot start or continue.
pub async fn run(flags: AgentFlags, machine: SimulatedMachine) -> anyhow::Result<()> {
    let directory = WorkDirectory::open(&flags.work_dir)?;
    let listen_address = SocketAddr::new(flags.ip, flags.port);
    let stored = directory.host_fact_files();
    let description = AgentDescription::new(&flags, listen_address, directory.root(), &stored)?;
    let RecoveredLog {
        log,
        epoch,
        durable,
        ..
    } = Log::open(&directory.checkpoint_log(), RandomIds.agent_epoch())?;
    // The machine never reboots: only the agent's process dies.
    let boot = BootId(1);
    let has_docker = false;
    let constants = AgentConstants {
        epoch,
        boot,
        info: description.info.clone(),
        address: description.address,
        security: None,
        docker_stop_timeout: None,
        faults: Arc::default(),
        discovery: Arc::default(),
        support: ContainerSupport {
            abilities: abilities::supported(&Isolation::measuring(), has_docker),
            assigns_gpus: false,
        },
        waiting_status_bytes_max: flags.updates.max_waiting_status_bytes,
    };
    let (recovered_processes, alive) = machine.recover_processes(&durable);
    let (task_events, tasks) = mpsc::channel(EVENTS_MAX);
    let (stream_events, streams) = mpsc::channel(EVENTS_MAX);
    // There is no HTTP port to send on these two channels. Their senders only keep them open.
    let (_view_sender, view_requests) = mpsc::channel(1);
    let (_calls, calls) = mpsc::channel(1);
    // The driver's requests to leave the current master.
    let (leave_requests, leave_requests_rx) = mpsc::channel(EVENTS_MAX);
    let mut host = SimulatedHost {
        machine,
        events: task_events,
        preparing: Arc::default(),
        containers: BTreeMap::new(),
        boot,
        background: JoinSet::new(),
    };
    host.watch_recovered(alive, &durable)?;
    let is_new_agent = durable.agent_id.is_none();
    let core = Core::new(durable, timing(&flags));
    let history = History::new(flags.operator.max_completed_tasks);
    let mut driver = Driver::new(
        core,
        log,
        directory.paths(),
        host,
        constants,
        history,
        leave_requests,
    );
    driver.recover(recovered_processes).await?;
    let mut background = TaskSet::new();
    background.spawn_infallible(
        "attach",
        attach::keep_attached(
            attach::MasterList::new(flags.master),
            // One dialer for the stream to the leader, and one for watching for a new leader.
            attach::dial(regency_tls::Connector::default()),
            attach::dial(regency_tls::Connector::default()),
            flags.registration_backoff_factor,
            is_new_agent,
            stream_events,
            leave_requests_rx,
        ),
    );
    let inbox = Inbox {
        streams,
        tasks,
        view_requests,
        calls,
    };
    tokio::select! {
        result = driver.run(inbox) => result,
        Some(ended) = background.next_ended() => Err(anyhow::anyhow!("{ended}")),
    }
}
