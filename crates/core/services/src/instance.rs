//! An instance of an app: a task, with the version, health and readiness read from its labels and newest status.
//!
//! The *warm-up* of an instance is the time that it must run before it counts as serving. The catalog, which indexes
//! all apps and instances, sets the fields that the task alone does not give.

use std::sync::Arc;

use prost::Message as _;
use regency_state::model::Task;
use regency_types::{ClusterTime, RELAPSE_SUFFIX, TaskId, TaskState, WallTime};
use regency_wire::app_volumes::INSTANCE_ID_INFIX;
use regency_wire::check_options::CheckOptions;
use regency_wire::v1::{self, TaskInfo, TaskStatus};
use regency_workload::constraint::Host;
use regency_workload::framework;

use crate::task_info::InstanceLabels;
use crate::{Definition, PathId, RunAs, Version};

/// A task of an app.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Instance {
    /// Its record in the state.
    pub task: Arc<Task>,
    /// The result of its health check; `None` before the first, or without a check.
    pub healthy: Option<bool>,
    /// Whether its readiness check passes; true without one.
    pub ready: bool,
    /// The message of its newest status.
    pub message: String,
    pub(crate) labels: Arc<InstanceLabels>,
    pub(crate) host: Arc<Host>,
    pub(crate) addresses: Vec<String>,
    /// The state in its newest status. `task.state` may be ahead of it, because an agent sends one status at a time,
    /// and adds the task's latest state to each.
    pub(crate) reported_state: v1::TaskState,
    /// The time of its newest status.
    pub(crate) reported_at: WallTime,
    /// Whether it has run for [`InstanceLabels::warm_up_ms`]; the catalog records it.
    pub(crate) is_warm: bool,
    /// Whether instances are being moved off its agent; the catalog records it.
    pub(crate) is_on_draining_agent: bool,
    /// Whether it has been unreachable for so long that it is not listed; the catalog records it.
    pub(crate) is_expunged: bool,
    /// The catalog records it.
    pub(crate) contact: Contact,
}

/// What the masters know of the agent of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contact {
    /// No leader has missed it.
    Attached,
    /// It is disconnected or unreachable, and was last heard at this time.
    Lost(ClusterTime),
    /// It is lost, and other tasks may have the ports: another agent has its address, or it has not reported since a restore.
    Uncertain,
}

impl Instance {
    /// `None` for a task without the labels of an app.
    pub(crate) fn new(task: &Arc<Task>, host: Arc<Host>) -> Option<Self> {
        let labels = InstanceLabels::decode(task.info.to_bytes())?;
        Some(Self::from_status(task, Arc::new(labels), host))
    }

    /// Returns this instance with a newer task record.
    pub(crate) fn updated(&self, task: &Arc<Task>) -> Self {
        Self {
            is_warm: self.is_warm,
            ..Self::from_status(task, Arc::clone(&self.labels), Arc::clone(&self.host))
        }
    }

    fn from_status(task: &Arc<Task>, labels: Arc<InstanceLabels>, host: Arc<Host>) -> Self {
        // An undecodable status is treated as absent.
        let status = TaskStatus::decode(task.status.clone()).unwrap_or_default();
        let reported_state = status.state();
        let readiness_code = status
            .check_status
            .and_then(|check| check.http?.status_code);
        let networks = status
            .container_status
            .into_iter()
            .flat_map(|it| it.network_infos);
        let has_readiness_check = !labels.ready_codes.is_empty();
        Self {
            task: Arc::clone(task),
            healthy: status.healthy,
            ready: !has_readiness_check
                || labels
                    .ready_codes
                    .iter()
                    .any(|code| Some(u32::from(*code)) == readiness_code),
            message: status.message.unwrap_or_default(),
            addresses: networks
                .flat_map(|it| it.ip_addresses)
                .filter_map(|it| it.ip_address)
                .collect(),
            reported_state,
            reported_at: WallTime((status.timestamp.unwrap_or(0.0) * 1000.0) as u64),
            is_warm: labels.warm_up_ms() == 0,
            is_on_draining_agent: false,
            is_expunged: false,
            contact: Contact::Attached,
            labels,
            host,
        }
    }

    /// The id of its task.
    #[must_use]
    pub fn id(&self) -> &TaskId {
        &self.task.key.task
    }

    /// Its app.
    #[must_use]
    pub fn app(&self) -> &PathId {
        &self.labels.app
    }

    /// The version of the app at its launch.
    #[must_use]
    pub fn version(&self) -> Version {
        self.labels.version
    }

    /// The version that introduced its configuration.
    #[must_use]
    pub fn config(&self) -> Version {
        self.labels.config
    }

    /// The host name of its agent.
    #[must_use]
    pub fn hostname(&self) -> &str {
        &self.host.name
    }

    /// Its ports on the agent, in the order of the definition.
    #[must_use]
    pub fn ports(&self) -> &[u16] {
        &self.labels.ports
    }

    /// Returns the instance's state. It is TASK_KILLING as soon as a kill is committed, so that load balancers learn of
    /// the kill as early as the task does.
    #[must_use]
    pub fn state(&self) -> TaskState {
        match self.task.kill {
            Some(_) if self.is_live_and_reachable() => TaskState::Killing,
            _ => self.task.state,
        }
    }

    /// Whether it runs, and its readiness check has not passed yet or fails. Without a status that is not known.
    pub(crate) fn is_unready(&self) -> bool {
        self.state() == TaskState::Running && !self.ready && !self.task.status.is_empty()
    }

    /// Its state in `/v2`, where an instance that is not ready is still starting. Only that keeps load balancers away
    /// from it: marathon-lb reads no results of readiness checks, and Traefik only during a deployment.
    pub(crate) fn listed_state(&self) -> TaskState {
        if self.is_unready() {
            TaskState::Starting
        } else {
            self.state()
        }
    }

    /// Returns when the instance first reached this state.
    #[must_use]
    pub fn time_of_state(&self, state: TaskState) -> Option<WallTime> {
        self.task
            .statuses
            .iter()
            .find(|it| it.state == state)
            .map(|it| it.wall)
    }

    pub(crate) fn launched_at(&self) -> WallTime {
        let first = self.task.statuses.first();
        first.map(|it| it.wall).unwrap_or_default()
    }

    /// Returns when the instance reached its last state.
    pub(crate) fn ended_at(&self) -> WallTime {
        let last = self.task.statuses.last();
        last.map(|it| it.wall).unwrap_or_default()
    }

    /// The end of its warm-up, if that is under way. With checks it begins when they pass, by the agent's clock.
    pub(crate) fn warm_up_end(&self) -> Option<WallTime> {
        let mut start = self.time_of_state(TaskState::Running).unwrap_or_default();
        if self.labels.has_checks() {
            if !self.passes_checks() {
                return None;
            }
            start = start.max(self.reported_at);
        }
        let is_warming = !self.is_warm && self.task.state == TaskState::Running;
        is_warming.then(|| WallTime(start.0.saturating_add(self.labels.warm_up_ms())))
    }

    /// The reason why its health check fails, if its agent has reported one.
    pub(crate) fn health_failure(&self) -> Option<&str> {
        self.message.strip_prefix(CheckOptions::FAILURE_PREFIX)
    }

    /// Whether it fails a health check that it has passed before, and is below its limit of failures.
    pub(crate) fn has_relapsed(&self) -> bool {
        self.healthy == Some(false) && self.message.ends_with(RELAPSE_SUFFIX)
    }

    /// Whether it has failed before its command began.
    pub(crate) fn has_failed_to_launch(&self) -> bool {
        // Its state may be ahead of its status, which alone has the reason.
        let status = TaskStatus::decode(self.task.status.clone()).unwrap_or_default();
        self.task.state == TaskState::Dropped
            || status.reason == Some(v1::task_status::Reason::ContainerLaunchFailed.into())
    }

    /// Returns a human-readable cause of the instance's termination.
    #[must_use]
    pub fn cause_of_end(&self) -> String {
        match (self.task.state, self.healthy) {
            // The words of Marathon's `TaskFailure`, which people search for.
            (TaskState::Killed, Some(false)) => {
                format!(
                    "Task was killed since health check failed. {}",
                    self.message
                )
            }
            (TaskState::GoneByOperator, _) if self.message.is_empty() => {
                "its agent was marked gone".to_owned()
            }
            _ => self.message.clone(),
        }
    }

    /// Whether it passes its checks, and its warm-up is over.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.is_warm && self.passes_checks()
    }

    /// Whether it runs, passes the checks that it has, and is not being killed.
    #[must_use]
    pub fn passes_checks(&self) -> bool {
        self.state() == TaskState::Running
            && self.ready
            && self.healthy.unwrap_or(!self.labels.has_health_check)
    }

    /// Whether it passes its checks, or runs without any status, as when its agent reported it after a restore.
    pub(crate) fn may_serve(&self) -> bool {
        self.passes_checks() || (self.state() == TaskState::Running && self.task.status.is_empty())
    }

    /// The user and role that it runs as, for ACLs. `secrets` is left empty, even if it uses some.
    pub(crate) fn run_as(&self) -> RunAs {
        let info = TaskInfo::decode(self.task.info.to_bytes()).expect("a master has encoded it");
        let user = info.command.and_then(|it| it.user);
        RunAs {
            user: user.unwrap_or_else(|| framework::USER.to_owned()),
            roles: vec![self.task.role.clone()],
            has_volumes: !self.task.resources.persistent_volumes().is_empty(),
            secrets: Vec::new(),
        }
    }

    /// Whether it has not ended and is not being killed.
    pub(crate) fn is_active(&self) -> bool {
        !self.task.is_terminal()
            && self.task.kill.is_none()
            && self.task.state != TaskState::Killing
    }

    /// Whether it was launched with the configuration of `definition`, and so needs no restart to match it.
    pub(crate) fn runs_config_of(&self, definition: &Definition) -> bool {
        self.labels.config == definition.config
    }

    /// Whether its agent is being emptied, and no persistent volume of `definition` ties it there.
    pub(crate) fn must_move(&self, definition: &Definition) -> bool {
        self.is_on_draining_agent && !definition.app.has_persistent_volumes()
    }

    /// Whether it has not ended and its agent is not unreachable.
    pub(crate) fn is_live_and_reachable(&self) -> bool {
        !self.task.is_terminal() && self.task.state != TaskState::Unreachable
    }

    /// Whether the instance exited on its own or was killed by its health check, rather than killed on request or lost
    /// with its agent. An app should keep running, so even a successful exit adds to its count of failures.
    pub(crate) fn has_crashed(&self) -> bool {
        match self.task.state {
            TaskState::Killed => self.healthy == Some(false),
            other => matches!(
                other,
                TaskState::Failed | TaskState::Error | TaskState::Finished
            ),
        }
    }

    /// Whether its newest status is of this state, and reports a failed health check.
    pub(crate) fn is_reported_unhealthy(&self, state: v1::TaskState) -> bool {
        self.reported_state == state && self.healthy == Some(false)
    }

    /// Whether it ended other than by success or on request, and so is shown as the app's last failure. Unlike
    /// `has_crashed`, this includes the loss with an agent.
    pub(crate) fn has_failed(&self) -> bool {
        match self.task.state {
            TaskState::Killed => self.healthy == Some(false),
            TaskState::Finished | TaskState::GoneByOperator => false,
            other => other.is_terminal(),
        }
    }
}

/// The id of an instance. With persistent volumes it outlives its tasks.
pub(crate) fn instance_id(app: &PathId, uuid: &str) -> String {
    format!("{}{INSTANCE_ID_INFIX}{uuid}", app.with_underscores())
}

/// The id of one task of an instance.
pub(crate) fn task_id(instance: &str, launch: u64) -> String {
    format!("{instance}._app.{launch}")
}

/// The id of the instance of a task.
pub(crate) fn instance_id_of_task(task: &TaskId) -> &str {
    let task = task.as_str();
    task.rsplit_once("._app.")
        .map_or(task, |(instance, _)| instance)
}
