//! The scheduler loop of `regency run`: it subscribes, launches tasks, streams their output, and tears down.
//!
//! An *attached* run lasts until its tasks have ended. A *detached* run (`--detach`) exits once they are running, and
//! leaves its framework in the cluster.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, bail};
use regency_client::v1::framework_info::capability;
use regency_client::v1::scheduler::OfferConstraints;
use regency_client::v1::{
    Filters, FrameworkId, Label, Labels, Offer, TaskId, TaskState, TaskStatus,
};
use regency_client::{Acknowledge, CallError, Event, Events, Framework, MasterStatus};
use regency_operator::OperatorClient;
use regency_runtime::{StopSignal, stop_signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, interval, timeout};

use super::launches::{InstanceEvent, TaskInstances};
use super::spec::TaskSpec;
use super::stdin::InputPipe;
use crate::commands::execute;
use crate::commands::tasks::DETACHED_LABEL;
use crate::commands::tasks::sandbox::{CopyError, Sandbox, SandboxReader};

/// Failover timeout of an attached run: how long tasks outlive this process if it is killed.
const ATTACHED_FAILOVER_TIMEOUT: Duration = Duration::from_secs(60);
/// Failover timeout of a detached run, which in effect lasts until `regency kill`.
const DETACHED_FAILOVER_TIMEOUT: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// Calls are retried through any outage; the user can interrupt this process.
const CALL_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// Delay before the reason for a wait is printed.
const REPORT_AFTER: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which the tasks of a detached run are watched for an early failure.
const EARLY_FAILURE_WINDOW: Duration = Duration::from_millis(500);
/// Refusal time for offers that are not needed.
const REFUSE_SECONDS: f64 = 3600.0;
/// Timeout of the framework's teardown.
const TEARDOWN_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay before a failed copy of standard input is reported. The copy also fails when its task ends, which is no
/// error, and which the masters report within this time.
const STDIN_ERROR_DELAY: Duration = Duration::from_secs(10);
const SIGINT: u8 = 2;
const SIGPIPE: u8 = 13;
const SIGTERM: u8 = 15;
/// The offset that shells add to a signal number in an exit status.
const SIGNAL_STATUS_OFFSET: u8 = 128;

/// The parameters of one run.
#[derive(Debug)]
pub(super) struct RunRequest {
    pub(super) spec: TaskSpec,
    pub(super) role: String,
    pub(super) user: String,
    pub(super) constraints: Option<OfferConstraints>,
    pub(super) instances: u32,
    pub(super) detach: bool,
    pub(super) stdin: Option<InputPipe>,
}

/// Runs the tasks, and returns the exit status.
pub(super) async fn run(operator: OperatorClient, request: RunRequest) -> anyhow::Result<ExitCode> {
    operator.await_any_master().await?;
    let operator = operator.with_all_members().await?;
    let failover_timeout = if request.detach {
        DETACHED_FAILOVER_TIMEOUT
    } else {
        ATTACHED_FAILOVER_TIMEOUT
    };
    let mut builder = Framework::builder(format!("run {}", request.spec.name))
        .masters(operator.masters())
        .http(operator.http().clone())
        .user(request.user)
        .role(request.role)
        .capability(capability::Type::PartitionAware)
        .failover_timeout(failover_timeout)
        .framework_info(|info| {
            info.checkpoint = Some(true);
            info.labels = request.detach.then(|| Labels {
                labels: vec![Label {
                    key: DETACHED_LABEL.to_owned(),
                    value: None,
                }],
            });
        })
        .acknowledge(Acknowledge::Manual)
        .call_timeout(CALL_TIMEOUT);
    if let Some(constraints) = request.constraints {
        builder = builder.offer_constraints(constraints);
    }
    let (framework, events) = builder.connect()?;
    let task_id_suffix = format!("{:06x}", rand::random::<u32>() & 0xff_ffff);
    let driver = Driver {
        instances: TaskInstances::new(request.spec, &task_id_suffix, request.instances),
        detach: request.detach,
        stdin: request.stdin.map(|pipe| (pipe, operator.clone())),
        stdin_copy: JoinSet::new(),
        framework,
        operator,
        leader: None,
        framework_id: FrameworkId::default(),
        calls: JoinSet::new(),
        output_copies: JoinSet::new(),
        end_signals: BTreeMap::new(),
        last_change_at: Instant::now(),
        reported_reason: None,
        signal: None,
    };
    driver.run(events).await
}

struct Driver {
    instances: TaskInstances,
    detach: bool,
    /// The pipe and client for `--stdin`. They are taken when the task runs and the copy begins.
    stdin: Option<(InputPipe, OperatorClient)>,
    /// The copy of standard input to the task.
    stdin_copy: JoinSet<anyhow::Result<()>>,
    framework: Framework,
    operator: OperatorClient,
    /// The master at which the framework is subscribed.
    leader: Option<String>,
    framework_id: FrameworkId,
    /// The scheduler calls in flight.
    calls: JoinSet<Result<(), CallError>>,
    /// The copies of each task's stdout and stderr to those of this process.
    output_copies: JoinSet<Result<(), CopyError>>,
    /// By task id: notifies the copies of a task's output that the task has ended.
    end_signals: BTreeMap<String, watch::Sender<bool>>,
    /// The time of the last launch, start of a task, or change of the connection. Both `REPORT_AFTER` and
    /// `EARLY_FAILURE_WINDOW` are counted from it.
    last_change_at: Instant,
    /// The last reason for waiting that was printed.
    reported_reason: Option<String>,
    /// The number of the signal that ended this run.
    signal: Option<u8>,
}

impl Driver {
    async fn run(mut self, mut events: Events) -> anyhow::Result<ExitCode> {
        if let Err(error) = self.event_loop(&mut events).await {
            // Otherwise the launched tasks would be orphaned.
            self.tear_down().await;
            return Err(error);
        }
        if self.wants_to_detach() {
            for task_id in self.instances.task_ids() {
                execute::print(task_id)?;
            }
            if !self.instances.have_all_ended() {
                return Ok(ExitCode::SUCCESS);
            }
            // All tasks ended before this process could detach. Nothing is left to keep running, so the framework is
            // torn down below, as in an attached run.
            if self.instances.exit_status() != 0 {
                print_notice("it has failed already; 'regency logs' shows what it wrote");
            }
        }
        tokio::select! {
            () = self.drain_output() => {}
            _ = stop_signal() => {}
        }
        self.tear_down().await;
        let status = self
            .signal
            .map(|signal| SIGNAL_STATUS_OFFSET.saturating_add(signal));
        Ok(ExitCode::from(
            status.unwrap_or(self.instances.exit_status()),
        ))
    }

    /// Handles events until all tasks have ended or, in a detached run, are running.
    async fn event_loop(&mut self, events: &mut Events) -> anyhow::Result<()> {
        let interrupted = stop_signal();
        tokio::pin!(interrupted);
        let mut poll_timer = interval(POLL_INTERVAL);
        while !self.is_over() {
            tokio::select! {
                event = events.next() => self.handle_event(event.context("the subscription ended")?)?,
                signal = &mut interrupted => {
                    self.handle_signal(signal?);
                    interrupted.set(stop_signal());
                }
                Some(call) = self.calls.join_next() => call.context("a call panicked")??,
                Some(copy) = self.output_copies.join_next() => self.handle_copy_result(copy.context("a copy panicked")?),
                Some(input) = self.stdin_copy.join_next() => input?.context("cannot send standard input; the task is killed")?,
                _ = poll_timer.tick() => self.report_wait_reason().await,
            }
        }
        if self.detach {
            self.finish_calls(interrupted).await?;
        }
        Ok(())
    }

    /// Waits for the calls in flight, or for a signal. They include acknowledgements of updates, which nothing sends
    /// after this process has detached.
    async fn finish_calls(&mut self, mut interrupted: impl Future + Unpin) -> anyhow::Result<()> {
        loop {
            tokio::select! {
                call = self.calls.join_next() => match call {
                    Some(call) => call.context("a call panicked")??,
                    None => return Ok(()),
                },
                _ = &mut interrupted => return Ok(()),
            }
        }
    }

    /// A signal cancels `--detach`: the tasks are then killed, as in an attached run.
    fn wants_to_detach(&self) -> bool {
        self.detach && self.signal.is_none()
    }

    fn is_over(&self) -> bool {
        // A command that cannot start fails immediately, and a detached run should report that.
        let is_past_early_failures = self.last_change_at.elapsed() >= EARLY_FAILURE_WINDOW;
        let may_detach =
            self.wants_to_detach() && self.instances.have_all_started() && is_past_early_failures;
        may_detach || self.instances.have_all_ended()
    }

    fn handle_event(&mut self, event: Event) -> anyhow::Result<()> {
        match event {
            Event::Subscribed {
                framework_id,
                master,
                ..
            } => {
                if self.reported_reason.is_some() {
                    print_notice(&format!("connected to the leader at {master}"));
                }
                self.framework_id = framework_id;
                self.leader = Some(master);
                self.reset_wait();
            }
            Event::Disconnected(_) => {
                self.leader = None;
                self.reset_wait();
            }
            Event::Offers(offers) => offers.iter().for_each(|offer| self.handle_offer(offer)),
            Event::Update(status) => self.handle_update(&status),
            Event::Refused(reason) => bail!("the master refuses to run this: {reason}"),
            _ => {}
        }
        Ok(())
    }

    fn handle_offer(&mut self, offer: &Offer) {
        let tasks = self.instances.tasks_for_offer(offer);
        let framework = self.framework.clone();
        let id = offer.id.clone();
        if !tasks.is_empty() {
            self.reset_wait();
            self.calls
                .spawn(async move { framework.launch([id], tasks, None).await });
            return;
        }
        let filters = (!self.instances.wants_offers()).then_some(Filters {
            refuse_seconds: Some(REFUSE_SECONDS),
        });
        self.calls
            .spawn(async move { framework.decline([id], filters).await });
    }

    fn handle_update(&mut self, status: &TaskStatus) {
        let wanted_offers_before = self.instances.wants_offers();
        for change in self.instances.apply_update(status) {
            match change {
                InstanceEvent::Started { task_id, agent_id } => {
                    self.reset_wait();
                    for address in self.instances.addresses(&task_id) {
                        print_notice(&format!("{task_id} is published at {address}"));
                    }
                    if !self.detach {
                        self.copy_output(task_id, &agent_id);
                    }
                }
                InstanceEvent::Ended { task_id, reason } => {
                    if let Some(reason) = reason
                        && self.signal.is_none()
                    {
                        print_notice(&reason);
                    }
                    if let Some(ended) = self.end_signals.get(&task_id) {
                        ended.send_replace(true);
                    }
                }
                InstanceEvent::Note(note) => print_notice(&note),
            }
        }
        if status.state() == TaskState::TaskRunning {
            self.copy_input(status.task_id.value.clone());
        }
        let framework = self.framework.clone();
        let status = status.clone();
        // Unneeded offers were declined for `REFUSE_SECONDS`. A task that must be launched again needs them back.
        let revive = self.instances.wants_offers() && !wanted_offers_before;
        self.calls.spawn(async move {
            framework.acknowledge(&status).await?;
            if revive {
                framework.revive(&[]).await?;
            }
            Ok(())
        });
    }

    fn copy_input(&mut self, task_id: String) {
        let Some((pipe, client)) = self.stdin.take() else {
            return;
        };
        let framework = self.framework_id.value.clone();
        self.stdin_copy.spawn(async move {
            let result = pipe.copy_stdin_to_task(&client, &framework, &task_id).await;
            if result.is_err() {
                tokio::time::sleep(STDIN_ERROR_DELAY).await;
            }
            result
        });
    }

    fn copy_output(&mut self, task_id: String, agent_id: &str) {
        let sandbox = Sandbox::for_command_task(agent_id, &self.framework_id.value, &task_id);
        let reader = |file| SandboxReader::new(&self.operator, &sandbox, file);
        let (ended, has_ended) = watch::channel(false);
        let stdout = reader("stdout").copy(has_ended.clone(), tokio::io::stdout());
        let stderr = reader("stderr").copy(has_ended, tokio::io::stderr());
        self.output_copies.spawn(stdout);
        self.output_copies.spawn(stderr);
        self.end_signals.insert(task_id, ended);
    }

    fn handle_copy_result(&mut self, result: Result<(), CopyError>) {
        match result {
            Ok(()) => {}
            // Like a local command whose output pipe was closed.
            Err(CopyError::Closed(_)) => {
                self.signal = Some(SIGPIPE);
                self.kill_tasks();
            }
            Err(error) => print_notice(&error.to_string()),
        }
    }

    /// Waits until the remaining output of ended tasks is copied.
    async fn drain_output(&mut self) {
        while let Some(result) = self.output_copies.join_next().await {
            if let Ok(Err(error @ CopyError::Unreadable { .. })) = result {
                print_notice(&error.to_string());
            }
        }
    }

    fn handle_signal(&mut self, signal: StopSignal) {
        if self.signal.is_some() {
            // Second signal: the teardown makes the master kill the remaining tasks.
            self.instances.mark_all_ended();
            self.output_copies.abort_all();
            return;
        }
        self.signal = Some(match signal {
            StopSignal::Interrupt => SIGINT,
            StopSignal::Terminate => SIGTERM,
        });
        self.kill_tasks();
        if !self.instances.have_all_ended() {
            print_notice("killing the task; once more leaves without waiting for its end");
        }
    }

    /// Stops launching tasks, and requests the kill of those that were launched.
    fn kill_tasks(&mut self) {
        for task_id in self.instances.stop() {
            let framework = self.framework.clone();
            let task_id = TaskId { value: task_id };
            self.calls
                .spawn(async move { framework.kill(task_id, None).await });
        }
    }

    /// Tears down the framework, which kills its remaining tasks.
    async fn tear_down(&self) {
        if self.framework_id == FrameworkId::default() {
            // The framework was never subscribed.
            return;
        }
        match timeout(TEARDOWN_TIMEOUT, self.framework.teardown()).await {
            Ok(Ok(())) => {}
            // The master removes the framework after its failover timeout.
            Ok(Err(error)) => tracing::debug!(%error, "cannot tear down framework"),
            Err(error) => tracing::debug!(%error, "cannot tear down framework"),
        }
    }

    fn reset_wait(&mut self) {
        self.last_change_at = Instant::now();
        self.reported_reason = None;
    }

    async fn report_wait_reason(&mut self) {
        if self.last_change_at.elapsed() < REPORT_AFTER {
            return;
        }
        if let Some(reason) = self.wait_reason().await
            && self.reported_reason.as_ref() != Some(&reason)
        {
            print_notice(&reason);
            self.reported_reason = Some(reason);
        }
    }

    async fn wait_reason(&self) -> Option<String> {
        let Some(leader) = &self.leader else {
            let masters = self.operator.masters().join(",");
            return Some(format!("waiting for a leading master; asking {masters}"));
        };
        if !self.instances.wants_offers() {
            return (!self.instances.have_all_started())
                .then(|| "waiting for the agent to start the task".to_owned());
        }
        if let Some(reason) = self.instances.decline_reason() {
            return Some(format!("waiting for resources: {reason}"));
        }
        let status = MasterStatus::get(self.operator.http(), leader, REPORT_AFTER)
            .await
            .ok()?;
        Some(match status.agents_attached {
            0 => "waiting for resources: no agent is attached; start one with 'regency agent'"
                .to_owned(),
            n => format!(
                "waiting for resources: what the {n} agents have is used, held by other frameworks (for 30 s at most, \
                 unless --offer-timeout of the masters says otherwise), or not for this role or constraint"
            ),
        })
    }
}

/// Prints a message to standard error. The prefix distinguishes it from the command's own output.
fn print_notice(text: &str) {
    // A closed standard error cannot be reported anywhere.
    let _ = writeln!(
        std::io::stderr(),
        "regency: {}",
        regency_telemetry::printable(text)
    );
}
