//! Counters for Mesos' `/metrics/snapshot`, under Mesos' metric keys.
//!
//! They belong to this process and start at zero, as in a Mesos master; nothing is inherited from an earlier leader.
//! Every master counts what it applies (ends of tasks and operations, added and removed agents); only the leader counts
//! calls, messages and events.
//!
//! They are global, like the Prometheus recorder, so no handle is passed around.

mod applied;
mod frameworks;
mod operations;
mod queues;
mod timer;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use regency_state::State;
use regency_types::TaskState;
use regency_wire::v1::TaskStatus;
use regency_wire::v1::task_status::{Reason, Source};

pub(crate) use applied::count_entry;
pub(crate) use frameworks::{FrameworkCounters, OfferOutcome, framework_counters};
pub(crate) use operations::count_operations;
pub use queues::QueueDepths;
pub(crate) use queues::{MESSAGES, REQUESTS};
pub(crate) use timer::{ALLOCATION_RUN, ALLOCATION_RUN_LATENCY};

macro_rules! counts {
    ($($(#[$doc:meta])* $name:ident = $key:literal,)*) => {
        /// A counter with a fixed Mesos key.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Count {
            $($(#[$doc])* $name,)*
        }

        /// The keys, in the order of [`Count`].
        const KEYS: &[&str] = &[$($key,)*];
    };
}

counts! {
    /// Allocations that were run.
    AllocationRuns = "allocator/mesos/allocation_runs",
    /// Messages and calls that were dropped.
    DroppedMessages = "master/dropped_messages",
    /// Messages of executors that were passed on.
    ValidExecutorMessages = "master/valid_executor_to_framework_messages",
    /// Messages of executors whose framework was not connected.
    InvalidExecutorMessages = "master/invalid_executor_to_framework_messages",
    /// Messages of frameworks that were passed on.
    ValidFrameworkMessages = "master/valid_framework_to_executor_messages",
    /// Messages of frameworks that reached no agent.
    InvalidFrameworkMessages = "master/invalid_framework_to_executor_messages",
    /// Acknowledgements of updates that waited for one.
    ValidAcknowledgements = "master/valid_status_update_acknowledgements",
    /// Acknowledgements that matched no pending update.
    InvalidAcknowledgements = "master/invalid_status_update_acknowledgements",
    /// Acknowledgements of operations that waited for one.
    ValidOperationAcknowledgements = "master/valid_operation_status_update_acknowledgements",
    /// Acknowledgements that matched no pending operation status.
    InvalidOperationAcknowledgements = "master/invalid_operation_status_update_acknowledgements",
    /// Updates of tasks that are known.
    ValidUpdates = "master/valid_status_updates",
    /// Updates of unknown tasks.
    InvalidUpdates = "master/invalid_status_updates",
    /// ACCEPT with tasks.
    MessagesLaunchTasks = "master/messages_launch_tasks",
    /// DECLINE.
    MessagesDeclineOffers = "master/messages_decline_offers",
    /// REVIVE.
    MessagesReviveOffers = "master/messages_revive_offers",
    /// SUPPRESS.
    MessagesSuppressOffers = "master/messages_suppress_offers",
    /// KILL.
    MessagesKillTask = "master/messages_kill_task",
    /// ACKNOWLEDGE.
    MessagesAcknowledge = "master/messages_status_update_acknowledgement",
    /// ACKNOWLEDGE_OPERATION_STATUS.
    MessagesAcknowledgeOperation = "master/messages_operation_status_update_acknowledgement",
    /// RECONCILE.
    MessagesReconcileTasks = "master/messages_reconcile_tasks",
    /// RECONCILE_OPERATIONS.
    MessagesReconcileOperations = "master/messages_reconcile_operations",
    /// MESSAGE.
    MessagesFrameworkToExecutor = "master/messages_framework_to_executor",
    /// REQUEST.
    MessagesResourceRequest = "master/messages_resource_request",
    /// TEARDOWN.
    MessagesUnregisterFramework = "master/messages_unregister_framework",
    /// Messages of executors.
    MessagesExecutorToFramework = "master/messages_executor_to_framework",
    /// Updates of tasks.
    MessagesStatusUpdate = "master/messages_status_update",
    /// Ends of executors.
    MessagesExitedExecutor = "master/messages_exited_executor",
    /// Agents that attached for the first time.
    MessagesRegisterAgent = "master/messages_register_slave",
    /// Agents that attached again.
    MessagesReregisterAgent = "master/messages_reregister_slave",
    /// Agents that were registered.
    AgentRegistrations = "master/slave_registrations",
    /// Agents that were registered again after they were unreachable.
    AgentReregistrations = "master/slave_reregistrations",
    /// Agents that left, for whatever reason.
    AgentRemovals = "master/slave_removals",
    /// Agents that were marked unreachable.
    AgentsUnhealthy = "master/slave_removals/reason_unhealthy",
    /// Agents in whose place another one registered.
    AgentsSuperseded = "master/slave_removals/reason_registered",
    /// Agents that unregistered, or were marked gone.
    AgentsUnregistered = "master/slave_removals/reason_unregistered",
    /// Agents that were to be marked unreachable.
    UnreachableScheduled = "master/slave_unreachable_scheduled",
    /// Agents whose marking as unreachable has completed.
    UnreachableCompleted = "master/slave_unreachable_completed",
    /// Tasks that ended in this state.
    TasksFinished = "master/tasks_finished",
    /// Tasks that ended in this state.
    TasksFailed = "master/tasks_failed",
    /// Tasks that ended in this state.
    TasksKilled = "master/tasks_killed",
    /// Tasks that ended in this state.
    TasksLost = "master/tasks_lost",
    /// Tasks that ended in this state.
    TasksError = "master/tasks_error",
    /// Tasks that ended in this state.
    TasksDropped = "master/tasks_dropped",
    /// Tasks that ended in this state.
    TasksGone = "master/tasks_gone",
    /// Tasks that ended in this state.
    TasksGoneByOperator = "master/tasks_gone_by_operator",
}

/// Keys of events that cannot occur here; they are exported as 0.
const ALWAYS_ZERO: [&str; 15] = [
    // The native driver (libmesos) cannot connect.
    "master/messages_register_framework",
    "master/messages_reregister_framework",
    "master/messages_deactivate_framework",
    // Mesos' authentication message is not used.
    "master/messages_authenticate",
    // A stopped agent only disconnects, and a changed agent reregisters.
    "master/messages_unregister_slave",
    "master/messages_update_slave",
    // Operations are carried out by the masters.
    "master/messages_operation_status_update",
    "master/valid_operation_status_updates",
    "master/invalid_operation_status_updates",
    // Responses are not cached; each is built for its request.
    "master/http_cache_hits",
    // No agent is removed because of an election.
    "master/recovery_slave_removals",
    // Marking agents unreachable has no rate limit, so it never waits and cannot be cancelled.
    "master/slave_unreachable_canceled",
    "master/slave_shutdowns_scheduled",
    "master/slave_shutdowns_completed",
    "master/slave_shutdowns_canceled",
];

const N_COUNTERS: usize = KEYS.len();
static COUNTS: [AtomicU64; N_COUNTERS] = [const { AtomicU64::new(0) }; N_COUNTERS];

/// Terminal tasks by `STATE/source_SOURCE/reason_REASON`. The three enums bound the number of keys.
static TERMINAL_TASKS_BY_REASON: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());

fn terminal_tasks_by_reason() -> MutexGuard<'static, BTreeMap<String, u64>> {
    TERMINAL_TASKS_BY_REASON
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}

/// Increments a counter.
pub(crate) fn count(counter: Count) {
    count_n(counter, 1);
}

/// Adds `n` to a counter.
pub(crate) fn count_n(counter: Count, n: u64) {
    COUNTS[counter as usize].fetch_add(n, Ordering::Relaxed);
}

/// Increments either `valid` or `invalid`.
pub(crate) fn count_either(is_valid: bool, valid: Count, invalid: Count) {
    count(if is_valid { valid } else { invalid });
}

/// Counts a terminal task by its state, source and reason.
pub(crate) fn count_terminal_task(state: TaskState, status: &TaskStatus) {
    let counter = match state {
        TaskState::Finished => Count::TasksFinished,
        TaskState::Failed => Count::TasksFailed,
        TaskState::Killed => Count::TasksKilled,
        TaskState::Lost => Count::TasksLost,
        TaskState::Error => Count::TasksError,
        TaskState::Dropped => Count::TasksDropped,
        TaskState::Gone => Count::TasksGone,
        TaskState::GoneByOperator => Count::TasksGoneByOperator,
        // Not terminal.
        TaskState::Staging
        | TaskState::Starting
        | TaskState::Running
        | TaskState::Killing
        | TaskState::Unreachable
        | TaskState::Unknown => return,
    };
    count(counter);
    if status.reason.is_some() {
        let key = format!(
            "master/{}/{}/{}",
            state.name(),
            legacy_source_name(status.source()),
            legacy_reason_name(status.reason())
        );
        *terminal_tasks_by_reason()
            .entry(key.to_lowercase())
            .or_default() += 1;
    }
}

/// The name of a source in Mesos' keys, which still use `SLAVE`.
fn legacy_source_name(source: Source) -> String {
    source.as_str_name().replace("AGENT", "SLAVE")
}

fn legacy_reason_name(reason: Reason) -> String {
    reason.as_str_name().replace("AGENT", "SLAVE")
}

/// All keys of the cluster, of frameworks that have not ended, and of this process' queues.
#[must_use]
pub fn keys(state: &State, depths: &QueueDepths) -> BTreeMap<String, f64> {
    let mut keys: BTreeMap<String, f64> = ALWAYS_ZERO
        .iter()
        .map(|key| ((*key).to_owned(), 0.0))
        .collect();
    for (key, count) in KEYS.iter().zip(&COUNTS) {
        keys.insert((*key).to_owned(), count.load(Ordering::Relaxed) as f64);
    }
    for (key, n) in terminal_tasks_by_reason().iter() {
        keys.insert(key.clone(), *n as f64);
    }
    timer::write_all(&mut keys);
    operations::write(&mut keys);
    queues::write(depths, &mut keys);
    frameworks::write(state, &mut keys);
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ends_of_tasks_are_counted_by_state_and_reason() {
        let value = |key: &str| {
            keys(&State::default(), &QueueDepths::default())
                .get(key)
                .copied()
                .unwrap_or(0.0)
        };
        let by_reason = "master/task_failed/source_slave/reason_container_limitation_memory";
        let before = (value("master/tasks_failed"), value(by_reason));
        let status = TaskStatus {
            source: Some(Source::Agent as i32),
            reason: Some(Reason::ContainerLimitationMemory as i32),
            ..TaskStatus::default()
        };
        count_terminal_task(TaskState::Failed, &status);
        count_terminal_task(TaskState::Running, &status);
        // Others count at the same time.
        assert!(value("master/tasks_failed") >= before.0 + 1.0);
        assert!(value(by_reason) >= before.1 + 1.0);
        assert!(
            !keys(&State::default(), &QueueDepths::default())
                .keys()
                .any(|key| key.contains("task_running/"))
        );
    }

    #[test]
    fn no_key_is_there_twice() {
        let all: std::collections::BTreeSet<&str> =
            KEYS.iter().chain(&ALWAYS_ZERO).copied().collect();
        assert_eq!(all.len(), KEYS.len() + ALWAYS_ZERO.len());
    }
}
