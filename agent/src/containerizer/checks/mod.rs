//! Checks and health checks of running tasks.
//!
//! A *probe* is one attempt of a check: a command, an HTTP request or a TCP connection. This module runs the probes
//! periodically and reports their results to the agent's state machine, which decides what follows. The agent runs the
//! probes itself, so they pause while it is down and resume after its restart.
//!
//! * `plan`: probes and their schedule, parsed from a `TaskInfo`.
//! * `probe`: one attempt. `route`: HTTP and TCP connections to the task. `docker_network`: the same into a container's
//!   network. `http`: one request.
//! * `combined_health`: one health status from several checks.

mod combined_health;
mod docker_network;
mod http;
mod plan;
mod probe;
mod route;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use regency_agent_core::{CheckResult, CheckStatus, ContainerId, Input, Launch, LaunchId};
use regency_types::AgentId;
use regency_wire::check_options::CheckOptions;
use regency_wire::v1::{CommandInfo, TaskInfo};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;

use crate::containerizer::docker;
use crate::containerizer::launcher::{LaunchContext, ShimFolder};
use crate::containerizer::self_test;
use crate::containerizer::tasks::{TaskEvent, check_spec};
use crate::metrics;
use crate::os::files;
use crate::shim::docker::spec::DockerSpec;
use crate::shim::protocol::spec::CommandSpec;
use crate::state::faults::Fault;
use crate::state::steps::StepKind;
use crate::store::work_dir::container_name;

use combined_health::{CombinedHealth, HealthReport};
use docker_network::ContainerNetwork;
pub(crate) use plan::CheckPlans;
use plan::{CheckPlan, Probe};
use probe::ProbeResult;
use route::ProbeRoute;

/// The pause before a check is prepared again, after an error of the machine.
const PREPARATION_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// All checks of this agent.
#[derive(Debug)]
pub(crate) struct Checks {
    context: Arc<LaunchContext>,
    events: mpsc::Sender<TaskEvent>,
    /// The agent's host name.
    hostname: String,
    /// Dropping a set ends its checks, and kills what they run.
    loops_by_launch: BTreeMap<LaunchId, JoinSet<()>>,
}

/// The task that a check probes.
#[derive(Debug, Clone)]
struct CheckedTask {
    agent_id: AgentId,
    launch: Launch,
    framework_info: Bytes,
    health: Arc<CombinedHealth>,
    /// Whether a failed health check is reported with its cause.
    explains_failures: bool,
}

/// The purpose of a check. A failing health check can get its task killed; a general check is only reported.
#[derive(Debug, Clone, Copy)]
enum CheckKind {
    /// A health check, with its index among those of the task.
    Health(usize),
    /// A general check, with the status that stands for "no result".
    Check(CheckStatus),
}

impl CheckKind {
    fn name(self) -> &'static str {
        match self {
            Self::Health(_) => "health_check",
            Self::Check(_) => "check",
        }
    }
}

impl Checks {
    pub(crate) fn new(
        context: Arc<LaunchContext>,
        hostname: String,
        events: mpsc::Sender<TaskEvent>,
    ) -> Self {
        Self {
            context,
            events,
            hostname,
            loops_by_launch: BTreeMap::new(),
        }
    }

    /// Checks a task that has run for `age`, until [`Self::end`]. Does nothing if its checks already run.
    pub(crate) fn begin(
        &mut self,
        agent_id: AgentId,
        launch: Launch,
        framework_info: Bytes,
        age: Duration,
    ) {
        if self.loops_by_launch.contains_key(&launch.id) {
            return;
        }
        let task = TaskInfo::decode(launch.task_info.clone());

        // The outer error is from decoding the `TaskInfo`, and the inner one from parsing its checks. Neither is
        // expected, because a launch whose checks cannot be read is never started.
        let plans = match task.map(|task| CheckPlans::for_task(&task)) {
            Ok(Ok(plans)) => plans,
            Ok(Err(error)) => {
                let error = error.to_string();
                return tracing::error!(launch = %launch.id, error, "cannot start check");
            }
            Err(error) => return tracing::error!(launch = %launch.id, %error, "cannot start check"),
        };
        let mut checks = Vec::new();
        if let Some((plan, _rule)) = plans.health {
            checks.push((plan, CheckKind::Health(0)));
        }
        for plan in plans.more_health_checks {
            let index = checks.len();
            checks.push((plan, CheckKind::Health(index)));
        }
        let n_health_checks = checks.len();
        if let Some((plan, empty_status)) = plans.check {
            checks.push((plan, CheckKind::Check(empty_status)));
        }
        let id = launch.id.clone();
        let target = CheckedTask {
            agent_id,
            launch,
            framework_info,
            health: Arc::new(CombinedHealth::new(n_health_checks)),
            explains_failures: plans.explains_failures,
        };
        let mut set = JoinSet::new();
        for (plan, kind) in checks {
            let context = Arc::clone(&self.context);
            let events = self.events.clone();
            let hostname = self.hostname.clone();
            let target = target.clone();
            set.spawn(async move {
                tokio::time::sleep(plan.delay.saturating_sub(age)).await;
                let check = PreparedCheck::prepare(context, hostname, target, plan, kind).await;
                check.run(&events).await;
            });
        }
        self.loops_by_launch.insert(id, set);
    }

    /// Ends the checks of a task.
    pub(crate) fn end(&mut self, id: &LaunchId) {
        self.loops_by_launch.remove(id);
    }
}

/// One check of a task, with the command and the network route that all its probes use.
struct PreparedCheck {
    route: ProbeRoute,
    command_spec: Option<CommandSpec>,
    /// Set only for a command check of a task that runs in Docker.
    docker_spec: Option<DockerSpec>,
    /// See [`process_mark`].
    mark: String,
    id: LaunchId,
    container: ContainerId,
    plan: CheckPlan,
    kind: CheckKind,
    health: Arc<CombinedHealth>,
    explains_failures: bool,
    context: Arc<LaunchContext>,
}

impl PreparedCheck {
    async fn prepare(
        context: Arc<LaunchContext>,
        hostname: String,
        target: CheckedTask,
        plan: CheckPlan,
        kind: CheckKind,
    ) -> Self {
        let id = target.launch.id.clone();
        let container: ContainerId = target.launch.container;
        let mark = process_mark(kind, container);
        let _step = context.steps.begin(StepKind::Probe(plan.timeout), &id);
        let command_spec = match &plan.probe {
            Probe::Command(command) => {
                let build = || build_command_spec(&context, target.clone(), command, &mark);
                // Without it every probe ends in an error, which a health check reports as a failure.
                despite_machine_errors(&id, build).await
            }
            Probe::Http(_) | Probe::Tcp(_) => None,
        };
        let docker_spec = match command_spec {
            Some(_) => docker::read_spec(&ShimFolder::for_task(&context, container)).await,
            None => None,
        };
        let find_network = || ContainerNetwork::for_container(&context, container);
        let network = despite_machine_errors(&id, find_network).await.flatten();
        Self {
            route: ProbeRoute::new(hostname, network, plan.is_external),
            command_spec,
            docker_spec,
            mark,
            id,
            container,
            plan,
            kind,
            health: target.health,
            explains_failures: target.explains_failures,
            context,
        }
    }

    /// Probes and reports periodically, until the future is dropped or the receiver of `events` is gone.
    async fn run(&self, events: &mpsc::Sender<TaskEvent>) {
        loop {
            if let Some(input) = self.probe_once().await
                && events.send(TaskEvent::Input(input)).await.is_err()
            {
                return;
            }
            tokio::time::sleep(self.plan.interval).await;
        }
    }

    /// Returns the input for the state machine; `None` if there is nothing to report.
    async fn probe_once(&self) -> Option<Input> {
        let id = &self.id;
        let _step = self
            .context
            .steps
            .begin(StepKind::Probe(self.plan.timeout), id);
        let probing = probe::probe(
            &self.plan.probe,
            &self.route,
            &self.context,
            self.container,
            self.command_spec.as_ref(),
        );
        let outcome = tokio::time::timeout(self.plan.timeout, probing).await;
        if let Ok(result) = &outcome
            && self.is_agent_at_fault(result).await
        {
            tracing::info!(launch = %id, ?result, "check ignored: the agent cannot make it");
            count_probe(self.kind, None);
            return None;
        }
        let (probe_result, explanation) = explain_probe(outcome, self.plan.timeout, id);
        let has_passed = probe_result.is_some_and(ProbeResult::is_healthy);
        // In Docker the command runs through `docker exec`, which also fails when the daemon is down. A failure
        // therefore counts only if Docker confirms that the container is running.
        if !has_passed && let Some(docker) = &self.docker_spec {
            let is_container_running = docker::checks::is_container_running(docker).await;
            // A command that timed out may still run in the container.
            if probe_result.is_none() {
                docker::checks::kill(docker, &self.mark).await;
            }
            if !is_container_running {
                tracing::info!(launch = %id, "check ignored: Docker does not answer, or the container has ended");
                count_probe(self.kind, None);
                return None;
            }
        }
        count_probe(self.kind, probe_result);
        let check_result = result_to_report(self.kind, probe_result, &self.health)?;
        Some(match check_result {
            CheckResult::Health(false) if self.explains_failures => Input::HealthCheckFailed(
                id.clone(),
                format!("{}{explanation:.200}", CheckOptions::FAILURE_PREFIX),
            ),
            _ => Input::CheckCompleted(id.clone(), check_result),
        })
    }

    /// Whether a probe could not begin, and the agent's own test fails too. The task may be what lacks resources.
    async fn is_agent_at_fault(&self, result: &anyhow::Result<ProbeResult>) -> bool {
        let is_command = matches!(self.plan.probe, Probe::Command(_));
        let may_not_have_begun = match result {
            Err(error) => is_command || files::io_causes(error).any(files::is_lack_of_resources),
            // A shell that cannot fork exits like a command that fails.
            Ok(ProbeResult::Exited(1..)) => {
                self.context.faults.has(Fault::NoProcesses) || self_test::lacks_processes()
            }
            Ok(_) => false,
        };
        if !may_not_have_begun {
            return false;
        }
        self.context.self_test.run_now().await;
        [Fault::NoDescriptors, Fault::NoProcesses, Fault::DiskFailing]
            .into_iter()
            .any(|fault| self.context.faults.has(fault))
    }
}

/// Repeats a part of a check's preparation while the machine is at fault. Returns `None` after any other error.
async fn despite_machine_errors<T, F: Future<Output = anyhow::Result<T>>>(
    id: &LaunchId,
    prepare: impl Fn() -> F,
) -> Option<T> {
    loop {
        let error = match prepare().await {
            Ok(result) => return Some(result),
            Err(error) => error,
        };
        tracing::warn!(launch = %id, error = format!("{error:#}"), "cannot run check");
        if !files::io_causes(&error).any(files::is_of_machine) {
            return None;
        }
        tokio::time::sleep(PREPARATION_RETRY_INTERVAL).await;
    }
}

/// Returns the result of a probe, or `None` after an error or a timeout, and a text that explains the outcome.
fn explain_probe(
    outcome: Result<anyhow::Result<ProbeResult>, Elapsed>,
    timeout: Duration,
    id: &LaunchId,
) -> (Option<ProbeResult>, String) {
    match outcome {
        Ok(Ok(probe_result)) => (Some(probe_result), probe_result.to_string()),
        Ok(Err(error)) => {
            // Not a warning: it is normal that a task does not listen yet.
            tracing::info!(launch = %id, error = format!("{error:#}"), "check failed");
            (None, error.root_cause().to_string())
        }
        Err(_elapsed) => {
            tracing::info!(launch = %id, ?timeout, "check timed out");
            (None, format!("no result within {timeout:?}"))
        }
    }
}

/// Builds the spec of a command check on a thread that may block.
async fn build_command_spec(
    context: &Arc<LaunchContext>,
    target: CheckedTask,
    command: &CommandInfo,
    mark: &str,
) -> anyhow::Result<CommandSpec> {
    let context = Arc::clone(context);
    let command = command.clone();
    let mark = mark.to_owned();
    let building = tokio::task::spawn_blocking(move || {
        let CheckedTask {
            agent_id,
            launch,
            framework_info,
            ..
        } = &target;
        check_spec(&context, agent_id, launch, framework_info, &command, &mark)
    });
    building.await?
}

/// Returns the name by which the processes of one check are found in a Docker container.
fn process_mark(kind: CheckKind, container: ContainerId) -> String {
    let mark = format!("{}-{}", kind.name(), container_name(container));
    match kind {
        CheckKind::Health(0) | CheckKind::Check(_) => mark,
        CheckKind::Health(index) => format!("{index}-{mark}"),
    }
}

/// Converts the outcome of a probe into the result for the state machine; `None` if there is nothing to report.
fn result_to_report(
    kind: CheckKind,
    probe_result: Option<ProbeResult>,
    health: &CombinedHealth,
) -> Option<CheckResult> {
    match kind {
        CheckKind::Health(index) => {
            let has_passed = probe_result.is_some_and(ProbeResult::is_healthy);
            let report = health.record_result(index, has_passed)?;
            Some(CheckResult::Health(report == HealthReport::Healthy))
        }
        CheckKind::Check(empty_status) => {
            let status = match probe_result {
                Some(probe_result) => probe_result.status(),
                // For a TCP check, a failed connection is a result too.
                None if matches!(empty_status, CheckStatus::Tcp(_)) => {
                    CheckStatus::Tcp(Some(false))
                }
                None => empty_status,
            };
            Some(CheckResult::Check(status))
        }
    }
}

fn count_probe(kind: CheckKind, probe_result: Option<ProbeResult>) {
    let result = match probe_result {
        Some(probe_result) if probe_result.is_healthy() => "passed",
        Some(_) => "failed",
        None => "error",
    };
    let labels = [(metrics::KIND, kind.name()), (metrics::RESULT, result)];
    ::metrics::counter!(metrics::CHECKS_TOTAL, &labels).increment(1);
}
