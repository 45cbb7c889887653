//! The process table of a simulated machine. A process is prepared, runs until a set time, and has then ended.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use regency_agent_core::{ContainerId, DurableState, Exit, LaunchId, RecoveredProcess, TaskPhase};
use regency_wire::v1::TaskInfo;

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

    /// Adds a prepared process, and returns its pid.
    pub(super) fn prepare(&self, container: ContainerId, task: TaskInfo) -> u32 {
        let mut table = self.table();
        table.last_pid += 1;
        let state = ProcessState::Prepared;
        table.processes.insert(container, Process { task, state });
        table.last_pid
    }

    /// Returns whether the process was started.
    pub(super) fn start_if_prepared(&self, container: ContainerId) -> bool {
        let mut table = self.table();
        let process = table.processes.get_mut(&container);
        let Some(process) = process.filter(|it| it.state == ProcessState::Prepared) else {
            return false;
        };
        let run_time = (self.on_task_start)(&process.task);
        process.state = ProcessState::RunsUntil(Instant::now() + run_time);
        true
    }

    pub(super) fn abort_if_prepared(&self, container: ContainerId) {
        let mut table = self.table();
        if let Some(process) = table.processes.get_mut(&container)
            && process.state == ProcessState::Prepared
        {
            process.state = ProcessState::Ended(Exit::NotStarted);
        }
    }

    /// `None` when the process does not run.
    pub(super) fn remaining_run_time(&self, container: ContainerId) -> Option<Duration> {
        let state = self.table().processes.get(&container)?.state;
        match state {
            ProcessState::RunsUntil(end) => Some(end.saturating_duration_since(Instant::now())),
            ProcessState::Prepared | ProcessState::Ended(_) => None,
        }
    }

    /// Ends a process. `false` when it does not run.
    pub(super) fn end_if_running(&self, container: ContainerId, exit: Exit) -> bool {
        let mut table = self.table();
        let process = table.processes.get_mut(&container);
        let Some(process) = process.filter(|it| matches!(it.state, ProcessState::RunsUntil(_)))
        else {
            return false;
        };
        process.state = ProcessState::Ended(exit);
        true
    }

    pub(super) fn forget(&self, container: ContainerId) {
        self.table().processes.remove(&container);
    }

    /// Returns what a starting agent recovers of its earlier tasks, and the tasks that still run.
    pub(super) fn recover_processes(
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
