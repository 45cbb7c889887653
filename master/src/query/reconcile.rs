//! Task reconciliation: the statuses that answer a RECONCILE call.
//!
//! Mesos sends nothing for tasks of agents that have not reregistered since the last leader change. Here the masters
//! always know every task and agent, so every item is answered the first time.
//!
//! Another difference: a terminal task whose update was acknowledged is reported with its final state for as long as it
//! is kept, where Mesos would report that the agent does not know it.

use std::collections::BTreeMap;
use std::ops::Bound;

use regency_state::State;
use regency_state::model::{AgentPhase, Framework, Task};
use regency_types::{AgentId, TaskId, TaskKey, TaskState, WallTime};
use regency_wire::v1::task_status::Reason;
use regency_wire::v1::{self, TaskStatus};

use super::status::{reported_state, time_info};
use super::task::{forwarded_state, last_agent_status, task_info_without_secrets};

const NEWEST_STATE_MESSAGE: &str = "Reconciliation: the newest state of the task";

/// One item of an explicit reconciliation as the framework sent it: the task id, and the presumed agent. Neither needs
/// to be valid.
pub type ReconcileItem = (String, Option<String>);

/// Answers an explicit reconciliation: one status per item, in the order of the items.
///
/// All statuses carry `timestamp`.
#[must_use]
pub fn explicit(
    state: &State,
    framework: &Framework,
    items: &[ReconcileItem],
    timestamp: WallTime,
) -> Vec<TaskStatus> {
    // The list is in the order of completion, so the newest task of each id wins.
    let completed: BTreeMap<&TaskId, &Task> = framework
        .completed_tasks
        .iter()
        .map(|task| (&task.key.task, task.as_ref()))
        .collect();
    items
        .iter()
        .map(|(task_id, agent)| {
            let key = TaskId::new(task_id).ok().map(|task| TaskKey {
                framework: framework.id.clone(),
                task,
            });
            let record = key.as_ref().and_then(|key| {
                state
                    .task(key)
                    .map(AsRef::as_ref)
                    .or_else(|| completed.get(&key.task).copied())
            });
            match record {
                Some(task) => known_task_status(framework, task, NEWEST_STATE_MESSAGE, timestamp),
                None => unknown_task_status(state, framework, task_id, agent.as_deref(), timestamp),
            }
        })
        .collect()
}

/// Answers an implicit reconciliation: one status for each task of the framework that is not completed, in the order of
/// their ids from `after` on. Unreachable ones are left out, as Mesos does.
pub fn implicit<'a>(
    state: &'a State,
    framework: &'a Framework,
    after: Option<TaskId>,
    timestamp: WallTime,
) -> impl Iterator<Item = (&'a TaskId, TaskStatus)> {
    let start = after.map_or(Bound::Unbounded, Bound::Excluded);
    let ids = framework.tasks.range((start, Bound::Unbounded));
    ids.filter_map(move |id| {
        let key = TaskKey {
            framework: framework.id.clone(),
            task: id.clone(),
        };
        let task = state
            .task(&key)
            .filter(|task| task.state != TaskState::Unreachable)?;
        Some((
            id,
            known_task_status(framework, task, NEWEST_STATE_MESSAGE, timestamp),
        ))
    })
}

/// The status of a known task, with `message` as the explanation. Its state is the newest one that does not overtake
/// the task's unacknowledged updates.
pub(crate) fn known_task_status(
    framework: &Framework,
    task: &Task,
    message: &str,
    timestamp: WallTime,
) -> TaskStatus {
    let state = forwarded_state(task);
    let mut status = TaskStatus::by_master(
        (&task.key.task).into(),
        Some((&task.agent).into()),
        reported_state(state, &framework.spec.capabilities),
        Reason::Reconciliation,
        message,
        timestamp.as_secs_f64(),
    );
    if state == TaskState::Unreachable {
        status.unreachable_time = task.unreachable_since.map(time_info);
    }
    status.executor_id = task_info_without_secrets(task)
        .executor
        .map(|executor| executor.executor_id);
    if let Some(agent_status) = last_agent_status(task) {
        status.healthy = agent_status.healthy;
        status.check_status = agent_status.check_status;
        status.container_status = agent_status.container_status;
    }
    status
}

/// The status of a task that the masters do not know. It follows from the state of the agent that the framework named.
fn unknown_task_status(
    state: &State,
    framework: &Framework,
    task_id: &str,
    agent: Option<&str>,
    timestamp: WallTime,
) -> TaskStatus {
    let agent_id = agent.and_then(|text| AgentId::new(text).ok());
    let agent_id = agent_id.as_ref();
    let mut unreachable_time = None;
    let (task_state, message) = match agent_id.and_then(|id| state.agent(id)) {
        Some(agent) => match &agent.phase {
            AgentPhase::Registered => (
                TaskState::Gone,
                "Reconciliation: the agent has no such task",
            ),
            AgentPhase::Unreachable { wall, .. } => {
                unreachable_time = Some(time_info(*wall));
                (
                    TaskState::Unreachable,
                    "Reconciliation: the agent is unreachable",
                )
            }
            AgentPhase::Down { .. } => (
                TaskState::Gone,
                "Reconciliation: the agent's machine was taken down",
            ),
        },
        None if agent_id.is_some_and(|id| state.is_gone(id)) => (
            TaskState::GoneByOperator,
            "Reconciliation: the agent was marked gone",
        ),
        // An agent is removed only when none of its tasks runs any more.
        None if agent_id.is_some_and(|id| was_issued_by_this_cluster(state, id)) => {
            (TaskState::Gone, "Reconciliation: the agent was removed")
        }
        None => (TaskState::Unknown, "Reconciliation: the task is not known"),
    };
    let mut status = TaskStatus::by_master(
        v1::TaskId {
            value: task_id.to_owned(),
        },
        agent.map(|value| v1::AgentId {
            value: value.to_owned(),
        }),
        reported_state(task_state, &framework.spec.capabilities),
        Reason::Reconciliation,
        message,
        timestamp.as_secs_f64(),
    );
    status.unreachable_time = unreachable_time;
    status
}

/// Whether this cluster gave out the id, to an agent that may be gone by now. Such ids are `CLUSTER-S0`,
/// `CLUSTER-S1` and so on.
fn was_issued_by_this_cluster(state: &State, id: &AgentId) -> bool {
    let Some(cluster) = state.cluster() else {
        return false;
    };
    let number = id
        .as_str()
        .strip_prefix(&cluster.to_string())
        .and_then(|rest| rest.strip_prefix("-S"))
        .and_then(|digits| digits.parse::<u64>().ok());
    number.is_some_and(|n| n < state.counters().agent && cluster.agent_id(n) == *id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::fixture::Cluster;
    use regency_state::model::Capabilities;

    const AT: WallTime = WallTime(5_000);

    /// States answered to questions about (task, agent).
    fn reconciled_states(cluster: &Cluster, items: &[(&str, Option<&str>)]) -> Vec<v1::TaskState> {
        let framework = cluster
            .state
            .frameworks()
            .next()
            .expect("there is a framework");
        let items: Vec<ReconcileItem> = items
            .iter()
            .map(|(task, agent)| ((*task).to_owned(), agent.map(str::to_owned)))
            .collect();
        let statuses = explicit(&cluster.state, framework, &items, AT);
        assert_eq!(statuses.len(), items.len());
        for (status, (task, agent)) in statuses.iter().zip(&items) {
            assert_eq!(&status.task_id.value, task);
            assert_eq!(status.reason(), Reason::Reconciliation);
            assert_eq!(status.uuid, None);
            assert_eq!(status.timestamp, Some(5.0));
            if agent.is_some() {
                assert!(status.agent_id.is_some());
            }
        }
        statuses.iter().map(TaskStatus::state).collect()
    }

    #[test]
    fn every_case_of_reconciliation_gets_its_expected_state() {
        use v1::TaskState::{TaskGone, TaskRunning, TaskUnknown};
        let (mut cluster, key) = Cluster::with_task();
        let (agent, removed) = cluster.supersede_an_agent();
        cluster.report(&key, 1, TaskState::Running);
        let never = agent.replace("-S0", "-S99");
        assert_eq!(
            reconciled_states(
                &cluster,
                &[
                    ("t", Some(&agent)),
                    ("t", None),
                    ("t", Some("elsewhere")),
                    ("other", Some(&agent)),
                    ("other", Some(&removed)),
                    ("other", Some(&never)),
                    ("other", Some("foreign-S1")),
                    ("other", None),
                    ("not/valid", None),
                    ("", Some(&agent)),
                ]
            ),
            [
                TaskRunning,
                TaskRunning,
                TaskRunning,
                TaskGone,
                TaskGone,
                TaskUnknown,
                TaskUnknown,
                TaskUnknown,
                TaskUnknown,
                TaskGone
            ]
        );
    }

    #[test]
    fn tasks_of_an_unreachable_agent_are_unreachable_since_then() {
        let (mut cluster, key) = Cluster::with_task();
        cluster.report(&key, 1, TaskState::Running);
        cluster.acknowledge(&key, 1);
        let agent = cluster.lose_agent(&key);
        assert_eq!(
            reconciled_states(&cluster, &[("t", None), ("other", Some(&agent))]),
            [v1::TaskState::TaskUnreachable; 2]
        );
        let framework = cluster
            .state
            .framework(&key.framework)
            .expect("it is there");
        let statuses = explicit(&cluster.state, framework, &[("t".into(), None)], AT);
        assert!(statuses[0].unreachable_time.is_some());
        assert_eq!(implicit(&cluster.state, framework, None, AT).count(), 0);
    }

    #[test]
    fn frameworks_that_are_not_partition_aware_get_task_lost() {
        let (mut cluster, key) = Cluster::with_task_for(Capabilities::default());
        cluster.report(&key, 1, TaskState::Running);
        cluster.acknowledge(&key, 1);
        cluster.lose_agent(&key);
        assert_eq!(
            reconciled_states(&cluster, &[("t", None), ("other", None)]),
            [v1::TaskState::TaskLost; 2]
        );
    }

    #[test]
    fn current_capabilities_decide_how_earlier_states_are_reported() {
        let (mut cluster, key) = Cluster::with_task();
        cluster.lose_agent(&key);
        assert_eq!(
            reconciled_states(&cluster, &[("t", None)]),
            [v1::TaskState::TaskUnreachable]
        );
        let framework = cluster.state.framework(&key.framework).expect("known");
        let mut spec = framework.spec.clone();
        spec.capabilities.partition_aware = false;
        cluster.update(&key.framework, spec);
        assert_eq!(
            reconciled_states(&cluster, &[("t", None)]),
            [v1::TaskState::TaskLost]
        );
    }

    #[test]
    fn a_state_behind_an_unacknowledged_update_is_not_reported_yet() {
        let (mut cluster, key) = Cluster::with_task();
        cluster.report_head(&key, 1, TaskState::Running, TaskState::Finished);
        let framework = cluster
            .state
            .framework(&key.framework)
            .expect("it is there");
        let implicit_statuses =
            implicit(&cluster.state, framework, None, AT).map(|(_, status)| status);
        let implicit_statuses: Vec<_> = implicit_statuses.collect();
        assert_eq!(implicit_statuses.len(), 1);
        assert_eq!(implicit_statuses[0].state(), v1::TaskState::TaskRunning);
    }

    #[test]
    fn a_completed_task_is_reported_with_its_final_state() {
        let (mut cluster, key) = Cluster::with_task();
        cluster.report(&key, 1, TaskState::Finished);
        cluster.acknowledge(&key, 1);
        assert!(cluster.state.task(&key).is_none(), "it is completed");
        assert_eq!(
            reconciled_states(&cluster, &[("t", None)]),
            [v1::TaskState::TaskFinished]
        );
        let framework = cluster
            .state
            .framework(&key.framework)
            .expect("it is there");
        assert_eq!(implicit(&cluster.state, framework, None, AT).count(), 0);
    }
}
