//! Prometheus counters for agent events: task launches, status updates, framework messages, refused requests.

use std::collections::BTreeMap;

use metrics::counter;
use regency_agent_core::{
    Command, DurableState, Executor, InstanceId, MasterMessage, Reason, Record,
};

use super::{
    EXECUTORS_ENDED_TOTAL, FRAMEWORK_MESSAGES_TOTAL, LAUNCH_FAILURES_TOTAL, LAUNCHES_TOTAL, LIMIT,
    LIMITS_EXCEEDED_TOTAL, REASON, REQUESTS_REFUSED_TOTAL, RESULT, STATE, UPDATES_REFUSED_TOTAL,
    UPDATES_TOTAL,
};

/// Counts a message from the master. `is_open` is true for executors that have an event stream.
pub(crate) fn count_master_message(
    message: &MasterMessage,
    executors: &BTreeMap<InstanceId, Executor>,
    is_open: impl Fn(&InstanceId) -> bool,
) {
    match message {
        MasterMessage::Commands(commands) => {
            let launches = commands.iter().map(|numbered| match &numbered.command {
                Command::Launch { .. } => 1,
                Command::LaunchGroup { members, .. } => members.len() as u64,
                _ => 0,
            });
            counter!(LAUNCHES_TOTAL).increment(launches.sum());
        }
        MasterMessage::ExecutorMessage {
            framework,
            executor,
            ..
        } => {
            // An `InstanceId` has the same form as the id of a launch, with the executor id in the field `task`.
            let is_recipient = |id: &InstanceId| {
                id.key.framework == *framework && id.key.task.as_str() == executor.as_str()
            };
            let is_passed_on = executors.keys().any(|id| is_recipient(id) && is_open(id));
            count_framework_message(is_passed_on);
        }
        _ => {}
    }
}

/// Counts a message between a framework and its executor, in either direction.
pub(crate) fn count_framework_message(is_passed_on: bool) {
    let result = if is_passed_on { "succeeded" } else { "failed" };
    counter!(FRAMEWORK_MESSAGES_TOTAL, RESULT => result).increment(1);
}

/// Counts a status update of an executor that was refused.
pub(crate) fn count_refused_update() {
    counter!(UPDATES_REFUSED_TOTAL).increment(1);
}

/// Counts a process that could not be started.
pub(crate) fn count_launch_failure() {
    counter!(LAUNCH_FAILURES_TOTAL).increment(1);
}

/// Returns the label of the exceeded limit; `None` if `reason` is not about a limit.
fn exceeded_limit_label(reason: Reason) -> Option<&'static str> {
    match reason {
        Reason::ContainerLimitationMemory => Some("memory"),
        Reason::ContainerLimitationDisk => Some("disk"),
        Reason::ContainerLimitation => Some("other"),
        _ => None,
    }
}

/// Counts the status updates, exceeded limits and ended executors in the records that one step of the agent's state
/// machine has produced. Also logs a warning if the agent has joined a restored cluster. `durable` is the state after
/// these records.
pub(crate) fn count_records(records: &[Record], durable: &DurableState) {
    for record in records {
        match record {
            Record::Adopted {
                cluster, agent_id, ..
            } => tracing::warn!(
                cluster_id = %cluster,
                %agent_id,
                "agent joined the cluster restored from the state of its former one"
            ),
            Record::Updated { id, update, .. } => {
                counter!(UPDATES_TOTAL, STATE => update.state.name()).increment(1);
                if let Some(limit) = update.reason.and_then(exceeded_limit_label) {
                    counter!(LIMITS_EXCEEDED_TOTAL, LIMIT => limit).increment(1);
                }
                // A command task counts as its own executor, so its end is also the end of an executor.
                let task = durable.tasks.get(id);
                let ran_as_command = task.is_some_and(|task| {
                    task.launch.executor.is_none() && task.executor_pid.is_some()
                });
                if ran_as_command && update.state.is_terminal() {
                    counter!(EXECUTORS_ENDED_TOTAL).increment(1);
                }
            }
            Record::ExecutorEnded { .. } => counter!(EXECUTORS_ENDED_TOTAL).increment(1),
            _ => {}
        }
    }
}

/// Counts a request that was refused by one of the checks that only agents make.
pub(crate) fn count_refused_request(reason: &'static str) {
    counter!(REQUESTS_REFUSED_TOTAL, REASON => reason).increment(1);
}
