//! The agent's event loop: it feeds the state machine, checkpoints its records and carries out its actions.
//!
//! All waiting inputs are handled as one step. Its records take one write and one sync, and its actions follow only
//! after that. New inputs gather during a sync, so a busy agent syncs once for many of them.
//!
//! * `batch`: the inputs of a step. `master`: messages from and to the master. `calls`: calls of executors.
//! * `grants`: resources that executors get with their tasks. `task_output`: the output files of tasks.
//! * `disk`: checkpoint writes, and their failures. `slow_write`: keep-alives during a write.
//! * `inventory`: the record of reservations, and what a restored cluster is sent.
//! * `actions`: all other actions.

mod actions;
mod batch;
mod calls;
mod disk;
mod grants;
mod inventory;
mod master;
mod slow_write;
mod task_output;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use regency_agent_core::{
    CheckpointCursors, ContainerId, Core, Cx, DeferredRecords, Exit, IdSource, Input, LaunchId,
    LimitationKind, RecoveredProcess, Step, StreamNo,
};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_runtime::{Clock, IdGenerator, RandomIds, SystemClock};
use regency_types::UpdateUuid;
use tokio::sync::mpsc;

use self::task_output::OutputUnknown;
use crate::containerizer::docker;
use crate::containerizer::tasks::TaskEvent;
use crate::metrics;
use crate::metrics::counters;
use crate::session::attach::{LeaveRequest, StreamEvent};
use crate::session::executors::{ExecutorCall, ExecutorRequest, ExecutorStreams};
use crate::session::host::Host;
use crate::state::constants::AgentConstants;
use crate::state::history::History;
use crate::state::steps::StepGuard;
use crate::state::view::{View, ViewRequest};
use crate::store::checkpoint::Log;
use crate::store::work_dir::Paths;
use batch::Batch;
use disk::DiskOutage;
use inventory::Reservations;

/// The channels on which the driver receives its inputs.
pub(crate) struct Inbox<Prepared> {
    pub(crate) streams: mpsc::Receiver<StreamEvent>,
    pub(crate) tasks: mpsc::Receiver<TaskEvent<Prepared>>,
    pub(crate) view_requests: mpsc::Receiver<ViewRequest>,
    pub(crate) calls: mpsc::Receiver<ExecutorCall>,
}

/// The event loop, with the state machine and the host that it acts on.
pub(crate) struct Driver<H> {
    core: Core,
    /// `None` only while a blocking task writes to it.
    log: Option<Log>,
    /// The sequence numbers of the master's last command and of the agent's last report, as last checkpointed.
    written_cursors: CheckpointCursors,
    /// Records that wait for the next write. Empty while checkpoints cannot be written.
    deferred: DeferredRecords,
    /// Present while checkpoints cannot be written.
    outage: Option<DiskOutage>,
    /// Volumes whose data must go before the next checkpoint.
    volumes_to_destroy: VecDeque<Bytes>,
    /// The tasks whose end waits for their output file.
    unread_outputs: BTreeMap<LaunchId, StepGuard>,
    /// Inputs of the next step: those ends, and the failures of launches that a disk outage prevented.
    postponed_inputs: Vec<Input>,
    host: H,
    executor_streams: ExecutorStreams,
    /// A subscription that must not share a step with earlier inputs: the executor must receive SUBSCRIBED first.
    postponed_subscription: Option<ExecutorCall>,
    constants: Arc<AgentConstants>,
    history: Arc<History>,
    clock: SystemClock,
    /// The source of new container ids and update UUIDs.
    id_source: RandomIdSource,
    /// The newest stream, and where to send on it.
    stream: Option<(StreamNo, mpsc::Sender<rpc::AgentMessage>)>,
    /// Takes requests to close a stream.
    leave_requests: mpsc::Sender<LeaveRequest>,
    was_attached: bool,
    /// Whether a full disk has been reported in the log and the metrics, so that each change is reported only once.
    disk_full: bool,
    /// The hostname of the master of the latest attachment.
    master_hostname: String,
    /// Tasks whose executors cannot be given what they need, with the cause.
    failed_grants: BTreeMap<LaunchId, String>,
    reservations: Reservations,
}

struct RandomIdSource;

impl IdSource for RandomIdSource {
    fn update_uuid(&mut self) -> UpdateUuid {
        RandomIds.update_uuid()
    }

    fn container_id(&mut self) -> ContainerId {
        ContainerId(RandomIds.uuid())
    }
}

impl<H: Host> Driver<H> {
    pub(crate) fn new(
        core: Core,
        log: Log,
        paths: Paths,
        host: H,
        constants: AgentConstants,
        history: History,
        leave_requests: mpsc::Sender<LeaveRequest>,
    ) -> Self {
        Self {
            written_cursors: CheckpointCursors::from(core.durable()),
            deferred: DeferredRecords::default(),
            outage: None,
            volumes_to_destroy: VecDeque::new(),
            unread_outputs: BTreeMap::new(),
            postponed_inputs: Vec::new(),
            core,
            log: Some(log),
            host,
            executor_streams: ExecutorStreams::default(),
            postponed_subscription: None,
            constants: Arc::new(constants),
            history: Arc::new(history),
            clock: SystemClock::default(),
            id_source: RandomIdSource,
            stream: None,
            leave_requests,
            was_attached: false,
            disk_full: false,
            master_hostname: String::new(),
            failed_grants: BTreeMap::new(),
            reservations: Reservations::new(paths),
        }
    }

    /// Passes the processes found at startup to the state machine, and carries out the resulting actions.
    ///
    /// # Errors
    /// When the result cannot be made durable.
    pub(crate) async fn recover(
        &mut self,
        mut processes: BTreeMap<LaunchId, RecoveredProcess>,
    ) -> anyhow::Result<()> {
        let boot = self.constants.boot;
        // A task that succeeds may leave a result in its *output file*, `$REGENCY_OUTPUT`. `collect_output` reads that
        // file, and returns the input that passes its content to the state machine.
        let mut output_file_inputs = Vec::new();
        for (id, process) in &mut processes {
            if let RecoveredProcess::Ended(exit, limitation, _) = process {
                match self.collect_output(id, *exit, limitation) {
                    Ok(input) => output_file_inputs.extend(input),
                    Err(OutputUnknown) => {
                        self.postpone_end(id.clone(), *exit);
                        *process = RecoveredProcess::Alive;
                    }
                }
            }
        }
        let step = self.step(|core, cx| {
            // `recover` ends the tasks whose processes have exited, and an ended task accepts no output file.
            for input in output_file_inputs {
                core.handle(input, cx);
            }
            core.recover(boot, &processes, cx);
        });
        self.carry_out(step).await
    }

    /// Runs the event loop.
    ///
    /// # Errors
    /// The reason why the agent must exit.
    pub(crate) async fn run(mut self, mut inbox: Inbox<H::Prepared>) -> anyhow::Result<()> {
        loop {
            let tick = self.until_tick();
            let mut batch = Batch::default();
            for input in std::mem::take(&mut self.postponed_inputs) {
                self.add_task_event(TaskEvent::Input(input), &mut batch);
            }
            if let Some(call) = self.postponed_subscription.take() {
                self.add_executor_call(call, &mut batch);
            } else {
                tokio::select! {
                    Some(event) = inbox.streams.recv() => self.add_stream_event(event, &mut batch),
                    Some(event) = inbox.tasks.recv() => self.add_task_event(event, &mut batch),
                    Some(request) = inbox.view_requests.recv() => self.send_view(request),
                    Some(call) = inbox.calls.recv() => self.add_executor_call(call, &mut batch),
                    () = tokio::time::sleep(tick) => {}
                }
            }
            self.add_waiting_inputs(&mut inbox, &mut batch);
            batch.inputs.push(Input::Tick);
            let step = self.step(|core, cx| {
                for input in batch.inputs {
                    core.handle(input, cx);
                }
                core.flush(cx);
            });
            self.carry_out(step).await?;
            self.report_failed_grants().await?;
            for respond_to_executor in batch.answers {
                respond_to_executor();
            }
            // During a disk outage, this periodically tries to write the whole state again.
            self.repair_checkpoints().await?;
        }
    }

    /// Fills `batch` with the inputs that have already arrived.
    fn add_waiting_inputs(&mut self, inbox: &mut Inbox<H::Prepared>, batch: &mut Batch) {
        while !batch.is_full()
            && self.postponed_subscription.is_none()
            && let Ok(call) = inbox.calls.try_recv()
        {
            if matches!(call.request, ExecutorRequest::Subscribe { .. }) {
                self.postponed_subscription = Some(call);
            } else {
                self.add_executor_call(call, batch);
            }
        }
        while !batch.is_full()
            && let Ok(event) = inbox.tasks.try_recv()
        {
            self.add_task_event(event, batch);
        }
        while !batch.is_full()
            && let Ok(event) = inbox.streams.try_recv()
        {
            self.add_stream_event(event, batch);
        }
    }

    fn until_tick(&self) -> Duration {
        /// A tick comes at least this often, so that nothing can hang on a forgotten deadline.
        const TICK_INTERVAL_MAX: Duration = Duration::from_secs(1);
        let now_ms = self.clock.monotonic_ms();
        let due_ms = self.core.next_tick_ms();
        due_ms.map_or(TICK_INTERVAL_MAX, |at_ms| {
            Duration::from_millis(at_ms.saturating_sub(now_ms)).min(TICK_INTERVAL_MAX)
        })
    }

    fn step(&mut self, decide: impl FnOnce(&mut Core, &mut Cx<'_>)) -> Step {
        let mut step = Step::default();
        let mut cx = Cx {
            now_ms: self.clock.monotonic_ms(),
            wall: self.clock.wall(),
            id_source: &mut self.id_source,
            step: &mut step,
        };
        decide(&mut self.core, &mut cx);
        step
    }

    fn add_task_event(&mut self, event: TaskEvent<H::Prepared>, batch: &mut Batch) {
        match event {
            TaskEvent::Prepared(id, shim, process) => {
                self.host.register_prepared(id.clone(), shim);
                batch.inputs.push(Input::Prepared(id, process));
            }
            TaskEvent::Inspected(id, inspect_output) => {
                if let Some(task) = self.core.durable().tasks.get(&id) {
                    let description = docker::describe(&task.launch.task_info, inspect_output);
                    batch.inputs.push(Input::Described(id, description));
                }
            }
            TaskEvent::Input(Input::Ended(id, exit, mut limitation)) => {
                let Ok(output_file_input) = self.collect_output(&id, exit, &mut limitation) else {
                    return self.postpone_end(id, exit);
                };
                self.unread_outputs.remove(&id);
                batch.inputs.extend(output_file_input);
                self.clean_up_ended_launch(&id);
                if exit == Exit::NotStarted && self.constants.faults.prevent_launches() {
                    // Without a limitation it is dropped, not failed.
                    limitation.take_if(|it| it.kind == LimitationKind::Setup);
                }
                batch.inputs.push(Input::Ended(id, exit, limitation));
            }
            TaskEvent::Input(Input::LaunchFailed(id, message)) => {
                counters::count_launch_failure();
                self.clean_up_ended_launch(&id);
                batch
                    .inputs
                    .push(if self.constants.faults.prevent_launches() {
                        Input::AgentFailedLaunch(id, message)
                    } else {
                        Input::LaunchFailed(id, message)
                    });
            }
            TaskEvent::Input(input) => batch.inputs.push(input),
        }
    }

    fn clean_up_ended_launch(&mut self, id: &LaunchId) {
        let task = self.core.durable().tasks.get(id);
        // Only a task with init steps or sidecars has `progress`. Those may still need its secrets.
        let are_secrets_in_use = task.is_some_and(|it| it.progress.is_some());
        self.host.clean_up_after_exit(id, are_secrets_in_use);
        self.executor_streams.close(id);
    }

    fn send_view(&self, request: ViewRequest) {
        let attached_to = self.core.attached_to();
        let master = attached_to.map(|_| self.master_hostname.clone());
        let view = View {
            durable: self.core.durable().clone(),
            history: Arc::clone(&self.history),
            constants: Arc::clone(&self.constants),
            attached_to,
            master_hostname: master.filter(|name| !name.is_empty()),
            drain: self.core.drain(),
        };
        // The caller may have stopped waiting.
        let _ = request.send(view);
    }

    /// Checkpoints the records of a step, and then performs its actions. Also keeps history and metrics current.
    async fn carry_out(&mut self, mut step: Step) -> anyhow::Result<()> {
        self.store_reservations(step.take_reservations()).await;
        let records = step.take_records();
        if !records.is_empty() {
            counters::count_records(&records, self.core.durable());
            if History::is_affected_by(&records) {
                let durable = self.core.durable();
                Arc::make_mut(&mut self.history).apply(&records, durable);
            }
            self.update_task_gauges();
        }
        let volumes = step.take_destroyed_volumes();
        let actions = self
            .checkpoint(volumes, records, step.take_actions())
            .await?;
        for action in actions {
            self.perform_action(action)?;
        }
        // `regency discovery`, a separate process on this machine, learns whether the agent is attached.
        self.report_discovery();
        self.update_attachment_metrics();
        Ok(())
    }

    fn update_attachment_metrics(&mut self) {
        let is_attached = self.core.attached_to().is_some();
        if is_attached != self.was_attached {
            self.was_attached = is_attached;
            ::metrics::gauge!(metrics::ATTACHED).set(if is_attached { 1.0 } else { 0.0 });
            if is_attached {
                ::metrics::counter!(metrics::ATTACHMENTS_TOTAL).increment(1);
            }
        }
    }

    fn update_task_gauges(&self) {
        let tasks = &self.core.durable().tasks;
        let n_updates: usize = tasks.values().map(|task| task.updates.len()).sum();
        ::metrics::gauge!(metrics::TASKS).set(tasks.len() as f64);
        ::metrics::gauge!(metrics::UPDATES_PENDING).set(n_updates as f64);
        let n_executors = self.core.durable().executors.len();
        ::metrics::gauge!(metrics::EXECUTORS).set(n_executors as f64);
    }
}
