//! The catalogue of the agent's Prometheus metrics.
//!
//! An entry gives the constant, the metric's name, its type, its scope, and its labels with their known values. The
//! type `FromZero` is a gauge that begins at 0, whereas a `Gauge` is absent until it is measured. The scope `Process`
//! means that each agent has its own value.

pub(crate) mod counters;
pub mod workloads;

use regency_telemetry::catalogue::Metric;
use regency_types::TaskState;

use crate::shim::protocol::dropped_file::DropCause;

/// Label: `health_check` or `check`.
pub const KIND: &str = "kind";
/// Label: the outcome.
pub const RESULT: &str = "result";
/// Label: the state's name in `mesos.v1.TaskState`, such as `TASK_RUNNING`.
pub const STATE: &str = "state";
/// Label: the cause.
pub(crate) const REASON: &str = "reason";
/// Label: the role that resources were allocated to.
pub(crate) const ROLE: &str = "role";
/// Label: the fault that stops new tasks.
pub(crate) const FAULT: &str = "fault";
/// Label: the limited resource.
pub const LIMIT: &str = "limit";

/// Values of the label [`FAULT`]. The masters get the same names.
pub(crate) const FAULT_NAMES: [&str; 10] = [
    "disk-full",
    "disk-read-only",
    "disk-write-failed",
    "docker-unreachable",
    "disk-failing",
    "disk-stalled",
    "no-descriptors",
    "no-processes",
    "address-lost",
    "restarting",
];
/// The kinds of notices about `regency discovery`; each is the name of a runbook.
pub(crate) const DISCOVERY_NOTICE_KINDS: [&str; 4] = [
    "discovery-missing",
    "discovery-stale",
    "discovery-ports",
    "discovery-outdated",
];
const RESULT_VALUES: [&str; 2] = ["succeeded", "failed"];
const STATES: [&str; TaskState::ALL.len()] = {
    let mut names = [""; TaskState::ALL.len()];
    let mut i = 0;
    while i < names.len() {
        names[i] = TaskState::ALL[i].name();
        i += 1;
    }
    names
};

regency_telemetry::catalogue! {
    /// Those of this crate.
    pub const METRICS;

    /// Attachments to a leading master that were successful.
    ATTACHMENTS_TOTAL = "regency_agent_attachments_total", Counter, Process;
    /// 1 while attached to a leading master.
    ATTACHED = "regency_agent_attached", FromZero, Process;
    /// Pongs and messages of executors that were dropped because 256 messages waited to be sent to the leader.
    MESSAGES_SHED_TOTAL = "regency_agent_messages_shed_total", Counter, Process;
    /// Launches received, those that never start included.
    LAUNCHES_TOTAL = "regency_agent_launches_total", Counter, Process;
    /// CPU time that containers of a role used, where control groups count it.
    ROLE_CPU_SECONDS_TOTAL = "regency_agent_role_cpu_seconds_total", FractionalCounter, Process, [ROLE];
    /// Memory that running containers of a role use, where control groups count it.
    ROLE_MEMORY_BYTES = "regency_agent_role_memory_bytes", Gauge, Process, [ROLE];
    /// Status updates created, by state.
    UPDATES_TOTAL = "regency_agent_updates_total", Counter, Process, [STATE => STATES];
    /// Tasks that ended because their container exceeded a limit, by what was limited.
    LIMITS_EXCEEDED_TOTAL = "regency_agent_limits_exceeded_total", Counter, Process,
        [LIMIT => ["memory", "disk", "other"]];
    /// Processes of tasks and executors that could not be started.
    LAUNCH_FAILURES_TOTAL = "regency_agent_launch_failures_total", Counter, Process;
    /// Shims that were started without the fork server after `--fork-server-timeout`.
    FORK_SERVER_TIMEOUTS_TOTAL = "regency_agent_fork_server_timeouts_total", Counter, Process;
    /// Executors that ended, command tasks included.
    EXECUTORS_ENDED_TOTAL = "regency_agent_executors_ended_total", Counter, Process;
    /// Updates of executors that were refused.
    UPDATES_REFUSED_TOTAL = "regency_agent_updates_refused_total", Counter, Process;
    /// Messages between frameworks and executors, by result.
    FRAMEWORK_MESSAGES_TOTAL = "regency_agent_framework_messages_total", Counter, Process, [RESULT => RESULT_VALUES];
    /// Removals of old sandboxes, by result.
    SANDBOX_REMOVALS_TOTAL = "regency_agent_sandbox_removals_total", Counter, Process, [RESULT => RESULT_VALUES];
    /// Sandboxes of ended tasks and executors that are still kept.
    SANDBOXES_KEPT = "regency_agent_sandboxes_kept", FromZero, Process;
    /// Age at which sandboxes are removed, as full as the disk is now.
    SANDBOX_AGE_MAX_SECONDS = "regency_agent_sandbox_age_max_seconds", Gauge, Process;
    /// How long it took to find what ran before this start.
    RECOVERY_SECONDS = "regency_agent_recovery_seconds", Gauge, Process;
    /// Tasks that run, or whose end is not acknowledged.
    TASKS = "regency_agent_tasks", FromZero, Process;
    /// Devices of `--nvidia-gpu-devices` that tasks and executors hold.
    GPUS_ASSIGNED = "regency_agent_gpus_assigned", FromZero, Process;
    /// Status updates that no framework acknowledged yet.
    UPDATES_PENDING = "regency_agent_updates_pending", FromZero, Process;
    /// Time to make a batch of records durable.
    CHECKPOINT_SYNC_SECONDS = "regency_agent_checkpoint_sync_seconds", Histogram, Process;
    /// 1 while the agent waits for space on its disk.
    DISK_FULL = "regency_agent_disk_full", FromZero, Process;
    /// 1 while the agent takes no new tasks because of this fault.
    FAULTS = "regency_agent_faults", FromZero, Process, [FAULT => FAULT_NAMES];
    /// Preparations, downloads, kills and reads of a task's end that take too long.
    STEPS_OVERDUE = "regency_agent_steps_overdue", FromZero, Process;
    /// 1 while the agent reports this problem of the `regency discovery` on its machine.
    DISCOVERY_NOTICES = "regency_agent_discovery_notices", FromZero, Process, [KIND => DISCOVERY_NOTICE_KINDS];
    /// Size of the checkpoint log.
    CHECKPOINT_BYTES = "regency_agent_checkpoint_bytes", Gauge, Process;
    /// Leftover processes of an earlier agent whose checkpoints are gone, killed when this agent started.
    STRAYS_KILLED_TOTAL = "regency_agent_strays_killed_total", Counter, Process;

    /// Checks of tasks that were made, by kind and result: `error` if there was no result.
    CHECKS_TOTAL = "regency_agent_checks_total", Counter, Process,
        [KIND => ["health_check", "check"]], [RESULT => ["passed", "failed", "error"]];

    /// 1 while the Docker daemon does not answer.
    DOCKER_UNREACHABLE = "regency_agent_docker_unreachable", FromZero, Process;
    /// Docker containers removed that belong to no task: some time after their end, or because nobody waits for them.
    DOCKER_REMOVED_TOTAL = "regency_agent_docker_removed_total", Counter, Process;

    /// Files fetched for tasks, by result.
    FETCHES_TOTAL = "regency_agent_fetches_total", Counter, Process, [RESULT => RESULT_VALUES];
    /// Sandboxes for which all files were fetched, or not.
    SANDBOX_FETCHES_TOTAL = "regency_agent_sandbox_fetches_total", Counter, Process, [RESULT => RESULT_VALUES];
    /// Bytes fetched for tasks, from web servers and from files.
    FETCHED_BYTES_TOTAL = "regency_agent_fetched_bytes_total", Counter, Process;
    /// Size of all cached files.
    FETCH_CACHE_BYTES = "regency_agent_fetch_cache_bytes", FromZero, Process;
    /// Size that cached files may have.
    FETCH_CACHE_LIMIT_BYTES = "regency_agent_fetch_cache_limit_bytes", Gauge, Process;

    /// Running containers that operators and executors launched.
    LAUNCHED_CONTAINERS = "regency_agent_launched_containers", FromZero, Process;
    /// Launches of containers by operators and executors, by result.
    CONTAINER_LAUNCHES_TOTAL = "regency_agent_container_launches_total", Counter, Process, [RESULT => RESULT_VALUES];
    /// Connections to the input and output of containers, sessions included.
    CONTAINER_ATTACHMENTS = "regency_agent_container_attachments", FromZero, Process;
    /// Connections to the output of containers that were closed because the client did not read.
    OUTPUTS_CUT_OFF_TOTAL = "regency_agent_container_outputs_cut_off_total", Counter, Process;
    /// Connections of HTTP clients closed by this agent after a timeout.
    HTTP_CLOSED_TOTAL = "regency_agent_http_connections_closed_total", Counter, Process,
        [REASON => ["no_request", "idle", "unread"]];
    /// Requests refused for being plain under `--tls=require`, or for the token of an executor; see also `regency_access_refusals_total`.
    REQUESTS_REFUSED_TOTAL = "regency_agent_requests_refused_total", Counter, Process,
        [REASON => ["plain", "executor_unauthenticated", "executor_unauthorized"]];
    /// Bytes of `stdout` and `stderr` that are gone: `rotated` beyond `--max-rotated-files`, or `unwritten`, as on a full disk.
    OUTPUT_DROPPED_BYTES_TOTAL = "regency_agent_output_dropped_bytes_total", Counter, Process, [REASON => DropCause::NAMES];
    /// Tasks that failed because their file `$REGENCY_OUTPUT` was too large or unreadable.
    OUTPUT_FILES_REFUSED_TOTAL = "regency_agent_output_files_refused_total", Counter, Process;
    /// Bytes of sandboxes and logs that operators read.
    FILE_BYTES_TOTAL = "regency_agent_file_bytes_total", Counter, Process;

    /// Executors with an open stream.
    EXECUTORS_SUBSCRIBED = "regency_agent_executors_subscribed", FromZero, Process;
    /// Subscriptions of executors, repeated ones included.
    EXECUTOR_SUBSCRIPTIONS_TOTAL = "regency_agent_executor_subscriptions_total", Counter, Process;
    /// Executors that run, or whose end the masters do not know yet.
    EXECUTORS = "regency_agent_executors", FromZero, Process;
}

/// All metrics of an agent.
pub const CATALOGUE: &[&[Metric]] = &[
    METRICS,
    regency_auth::metrics::METRICS,
    regency_http::metrics::METRICS,
    regency_tls::metrics::METRICS,
    regency_telemetry::build_info::METRICS,
    regency_telemetry::process::METRICS,
];
