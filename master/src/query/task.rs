//! The description and status history of a task, for the v1 and legacy operator APIs.

use prost::Message;
use regency_state::model::{Capabilities, Task};
use regency_types::{TaskState, WallTime};
use regency_wire::resources::{ResourceFormat, to_wire};
use regency_wire::v1::task_status::Source;
use regency_wire::v1::{self, TaskInfo, TaskStatus};

use super::status::reported_state;

/// The framework's `TaskInfo` without secrets; an empty one if it cannot be decoded.
pub(crate) fn task_info_without_secrets(task: &Task) -> TaskInfo {
    let stored_info = TaskInfo::decode(task.info.to_bytes()).unwrap_or_default();
    stored_info.without_secrets()
}

/// The status history of a task, oldest first.
///
/// Only the newest status is stored as the agent sent it; earlier ones have state and time. As in Mesos, the launch
/// (TASK_STAGING) is not a status.
pub(crate) fn statuses(task: &Task, capabilities: &Capabilities) -> Vec<TaskStatus> {
    let newest = last_agent_status(task);
    // The records are visited from the newest, so the agent's full status goes to the newest record with its state.
    let mut full_status = newest.clone();
    let mut statuses = Vec::new();
    for record in task.statuses.iter().rev() {
        if record.state == TaskState::Staging {
            continue;
        }
        let state = reported_state(record.state, capabilities).number();
        let matching_status = full_status.take_if(|status| status.state == record.state.number());
        if let Some(status) = matching_status {
            statuses.push(TaskStatus {
                state,
                data: None,
                ..status
            });
            continue;
        }
        let mut status = TaskStatus {
            task_id: (&task.key.task).into(),
            state,
            agent_id: Some((&task.agent).into()),
            timestamp: Some(record.wall.as_secs_f64()),
            ..TaskStatus::default()
        };
        add_origin(&mut status, task, record.state, newest.as_ref());
        statuses.push(status);
    }
    statuses.reverse();
    statuses
}

/// Completes a status of which only state and time are stored. The container does not change, so it is copied from the
/// `newest` status: clients look for it in the first status too. As in Mesos, a status of the masters has none.
fn add_origin(status: &mut TaskStatus, task: &Task, state: TaskState, newest: Option<&TaskStatus>) {
    if is_set_by_masters(task, state) {
        status.source = Some(Source::Master as i32);
    } else if let Some(newest) = newest {
        // Earlier statuses are attributed to the executor: the agent itself makes only terminal statuses.
        status.source = Some(Source::Executor as i32);
        status.executor_id.clone_from(&newest.executor_id);
        status.container_status.clone_from(&newest.container_status);
    }
}

/// Whether the masters put a task into this state without a status from its agent.
fn is_set_by_masters(task: &Task, state: TaskState) -> bool {
    match state {
        TaskState::Unreachable
        | TaskState::Lost
        | TaskState::Gone
        | TaskState::GoneByOperator
        | TaskState::Unknown => true,
        // The masters set this state when they remove the framework. With an unacknowledged update, the agent set it,
        // and its status is still queued.
        TaskState::Killed => task.unacked.is_none(),
        _ => false,
    }
}

/// The newest status the agent sent, if any.
pub(crate) fn last_agent_status(task: &Task) -> Option<TaskStatus> {
    if task.status.is_empty() {
        return None;
    }
    TaskStatus::decode(task.status.clone()).ok()
}

/// Returns the task's launch time, or the time of its oldest retained status.
pub(crate) fn launch_time(task: &Task) -> WallTime {
    task.statuses.first().map_or(WallTime(0), |r| r.wall)
}

/// The state that was sent to the framework, or is being sent.
///
/// While an update awaits its acknowledgement, newer ones queue at the agent, and reporting the newest state would
/// overtake them. A state that the masters set themselves is reported immediately.
pub(crate) fn forwarded_state(task: &Task) -> TaskState {
    match &task.unacked {
        Some(update) if !is_set_by_masters(task, task.state) => update.state,
        _ => task.state,
    }
}

/// A task in the form of the v1 API.
pub(crate) fn encode(task: &Task, capabilities: &Capabilities) -> v1::Task {
    let info = task_info_without_secrets(task);
    let statuses = statuses(task, capabilities);
    let user = info.user().map(str::to_owned);
    v1::Task {
        name: task.name.clone(),
        task_id: (&task.key.task).into(),
        framework_id: (&task.key.framework).into(),
        executor_id: info.executor.map(|executor| executor.executor_id),
        agent_id: (&task.agent).into(),
        state: reported_state(task.state, capabilities).number(),
        resources: to_wire(
            &task.resources,
            ResourceFormat::PostReservationRefinement,
            Some(&task.role),
        ),
        status_update_state: (!statuses.is_empty())
            .then(|| reported_state(forwarded_state(task), capabilities).number()),
        // The agent's last update, even if the masters have set a state since, as in Mesos.
        status_update_uuid: last_agent_status(task).and_then(|status| status.uuid),
        statuses,
        labels: info.labels,
        discovery: info.discovery.map(|discovery| *discovery),
        container: info.container,
        health_check: info.health_check.map(|check| *check),
        kill_policy: info.kill_policy,
        user,
        limits: info.limits,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_state::{Command, TeardownFramework};

    const AWARE: Capabilities = Capabilities {
        partition_aware: true,
        multi_role: false,
        gpu_resources: false,
        revocable_resources: false,
        shared_resources: false,
        reservation_refinement: false,
        task_killing_state: false,
        region_aware: false,
    };

    /// State, source, and whether executor and container are present.
    fn status_summaries(task: &Task) -> Vec<(v1::TaskState, Source, bool, bool)> {
        let statuses = statuses(task, &AWARE);
        let summaries = statuses.iter().map(|status| {
            let executor = status.executor_id.is_some();
            let container = status.container_status.as_ref();
            let container = container.is_some_and(|status| status.container_id.is_some());
            (status.state(), status.source(), executor, container)
        });
        summaries.collect()
    }

    #[test]
    fn every_status_but_those_of_masters_has_the_container() {
        use v1::TaskState::{TaskFinished, TaskRunning, TaskStarting, TaskUnreachable};
        let (mut cluster, key) = Cluster::with_task();
        let through = [TaskState::Starting, TaskState::Running, TaskState::Finished];
        cluster.run_through(&key, &through[..2]);
        let running = cluster.state.task(&key).expect("it runs").clone();
        cluster.lose_agent(&key);
        let away = cluster.state.task(&key).expect("it is known");
        let by_executor = |state| (state, Source::Executor, true, true);
        assert_eq!(
            status_summaries(away),
            [
                by_executor(TaskStarting),
                by_executor(TaskRunning),
                (TaskUnreachable, Source::Master, false, false),
            ]
        );
        assert_eq!(status_summaries(&running), status_summaries(away)[..2]);

        let (mut cluster, key) = Cluster::with_task();
        cluster.run_through(&key, &through);
        let framework = cluster.state.framework(&key.framework).expect("there");
        assert_eq!(
            status_summaries(&framework.completed_tasks[0]),
            [TaskStarting, TaskRunning, TaskFinished].map(by_executor)
        );
    }

    /// The tasks that are kept of a framework which ran twenty like this one, before and after the level is raised.
    fn completed_tasks(info: &TaskInfo) -> [Vec<std::sync::Arc<Task>>; 2] {
        let mut cluster = Cluster::at_level(regency_state::FEATURE_LEVEL_FIRST);
        let agent = cluster.agent(1, "cpus:4;mem:1024");
        let framework = cluster.subscribe("eng", AWARE);
        let tasks = (10..30).map(|number| {
            let task_id = v1::TaskId {
                value: number.to_string(),
            };
            (
                TaskInfo {
                    task_id,
                    ..info.clone()
                },
                "cpus:0.1",
            )
        });
        cluster.launch(&framework, "eng", &agent, tasks.collect());
        let teardown = Command::TeardownFramework(TeardownFramework { framework });
        let level = regency_state::FEATURE_LEVEL;
        [
            teardown,
            Command::RaiseFeatureLevel(regency_state::RaiseFeatureLevel { level }),
        ]
        .map(|command| {
            cluster.ok(command);
            let ended = cluster
                .state
                .completed_frameworks()
                .next()
                .expect("it is kept");
            ended.framework.completed_tasks.iter().cloned().collect()
        })
    }

    #[test]
    fn a_completed_task_loses_its_payload_and_nothing_that_is_displayed() {
        let payload = "AAAA".repeat(10_000);
        let command = serde_json::json!({
            "value": "run", "shell": false, "arguments": ["run", "-v"], "user": "ops", "uris": [{"value": payload}],
            "environment": {"variables": [{"name": "PASSWORD", "value": payload}]},
        });
        let mut launched: TaskInfo = serde_json::from_value(serde_json::json!({
            "name": "t", "task_id": {"value": "t"}, "agent_id": {"value": "a"}, "data": payload, "command": command,
            "executor": {"executor_id": {"value": "e"}, "command": command, "data": payload},
            "labels": {"labels": [{"key": "k"}]}, "container": {"type": "MESOS"}, "health_check": {"type": "TCP"},
            "discovery": {"visibility": "CLUSTER"}, "kill_policy": {}, "limits": {"cpus": {"value": 2}},
        })).expect("a task");
        let [whole, compact] = completed_tasks(&launched);
        assert!(whole[0].info.len() > 100_000 && compact[0].info.len() < 300);
        assert_eq!(encode(&whole[0], &AWARE), encode(&compact[0], &AWARE));
        let exposed_command = task_info_without_secrets(&compact[0])
            .command
            .expect("it stays");
        assert_eq!(
            (
                exposed_command.value(),
                exposed_command.shell(),
                exposed_command.arguments.len()
            ),
            ("run", false, 2)
        );

        launched.name = "n".repeat(500_000);
        let [whole, compact] = completed_tasks(&launched);
        assert_eq!((whole.len(), compact.len()), (20, 4));
        assert_eq!(compact[3].key, whole[19].key);
    }

    #[test]
    fn a_task_that_ended_with_its_framework_was_killed_by_the_masters() {
        let (mut cluster, key) = Cluster::with_task();
        cluster.run_through(&key, &[TaskState::Running]);
        cluster.ok(Command::TeardownFramework(TeardownFramework {
            framework: key.framework.clone(),
        }));
        let ended = cluster.state.completed_frameworks().next();
        let ended = &ended.expect("it is remembered").framework;
        let summaries = status_summaries(&ended.completed_tasks[0]);
        assert_eq!(
            summaries[1],
            (v1::TaskState::TaskKilled, Source::Master, false, false)
        );
        assert_eq!(summaries[0].1, Source::Executor);
    }
}
