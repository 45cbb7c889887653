//! JSON of `/tasks`, and of tasks within other legacy responses.

use regency_state::model::{Capabilities, Framework, Task};
use regency_wire::legacy::{Limits, ResourceTotals};
use regency_wire::v1::{
    CgroupInfo, ContainerId, ContainerInfo, DiscoveryInfo, HealthCheck, Label, NetworkInfo,
    TaskStatus,
};
use serde::Serialize;

use super::LazyList;
use crate::query::View;
use crate::query::status::reported_state;
use crate::query::task::{launch_time, statuses, task_info_without_secrets};

#[derive(Serialize)]
pub(super) struct TaskJson<'a> {
    id: &'a str,
    name: &'a str,
    framework_id: &'a str,
    /// Empty for a command task.
    executor_id: String,
    slave_id: &'a str,
    state: &'static str,
    resources: ResourceTotals,
    #[serde(skip_serializing_if = "Option::is_none")]
    limits: Option<Limits>,
    role: &'a str,
    statuses: Vec<StatusJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    discovery: Option<DiscoveryInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<ContainerInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    health_check: Option<HealthCheck>,
}

impl<'a> TaskJson<'a> {
    pub(super) fn new(task: &'a Task, capabilities: &Capabilities) -> Self {
        let info = task_info_without_secrets(task);
        let user = info.user().map(str::to_owned);
        Self {
            id: task.key.task.as_str(),
            name: &task.name,
            framework_id: task.key.framework.as_str(),
            executor_id: info
                .executor
                .map(|executor| executor.executor_id.value)
                .unwrap_or_default(),
            slave_id: task.agent.as_str(),
            state: reported_state(task.state, capabilities).name(),
            resources: ResourceTotals(task.resources.clone()),
            limits: (!info.limits.is_empty()).then_some(Limits(info.limits)),
            role: &task.role,
            statuses: statuses(task, capabilities)
                .into_iter()
                .map(StatusJson::new)
                .collect(),
            user,
            labels: info.labels.map(|labels| labels.labels),
            discovery: info.discovery.map(|discovery| *discovery),
            container: info.container,
            health_check: info.health_check.map(|check| *check),
        }
    }
}

#[derive(Serialize)]
struct StatusJson {
    state: &'static str,
    timestamp: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<Vec<Label>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container_status: Option<ContainerJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    healthy: Option<bool>,
}

/// The fields of a container status that these endpoints return.
#[derive(Serialize)]
struct ContainerJson {
    #[serde(skip_serializing_if = "Option::is_none")]
    container_id: Option<ContainerId>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    network_infos: Vec<NetworkInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cgroup_info: Option<CgroupInfo>,
}

impl StatusJson {
    fn new(status: TaskStatus) -> Self {
        Self {
            state: status.state().as_str_name(),
            timestamp: status.timestamp.unwrap_or_default(),
            labels: status.labels.map(|labels| labels.labels),
            container_status: status.container_status.map(|container| ContainerJson {
                container_id: container.container_id,
                network_infos: container.network_infos,
                cgroup_info: container.cgroup_info,
            }),
            healthy: status.healthy,
        }
    }
}

/// Default number of tasks that `/tasks` returns, as in Mesos.
pub const TASKS_LIMIT_DEFAULT: usize = 100;

/// The order of tasks, by launch time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TaskOrder {
    /// Oldest first.
    Ascending,
    /// Newest first.
    #[default]
    Descending,
}

/// The parameters of `/tasks`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TasksQuery {
    /// The maximum number of tasks; [`TASKS_LIMIT_DEFAULT`] by default.
    pub limit: usize,
    /// The number of tasks to skip.
    pub offset: usize,
    /// The sort order.
    pub order: TaskOrder,
    /// Selects the tasks of one framework.
    pub framework_id: Option<String>,
    /// Selects the tasks with this id.
    pub task_id: Option<String>,
}

impl Default for TasksQuery {
    fn default() -> Self {
        Self {
            limit: TASKS_LIMIT_DEFAULT,
            offset: 0,
            order: TaskOrder::default(),
            framework_id: None,
            task_id: None,
        }
    }
}

/// The answer of `/tasks`: tasks of all frameworks, ended ones included as far as they are kept.
pub fn tasks<'a>(view: &View<'a>, query: &TasksQuery) -> impl Serialize + 'a {
    #[derive(Serialize)]
    struct Tasks<T> {
        tasks: T,
    }
    let is_selected = |framework: &Framework| {
        query
            .framework_id
            .as_deref()
            .is_none_or(|id| framework.id.as_str() == id)
    };
    let mut matches: Vec<(&'a Task, &'a Capabilities)> = Vec::new();
    for framework in view
        .state
        .frameworks()
        .filter(|framework| is_selected(framework))
    {
        let capabilities = &framework.spec.capabilities;
        let live = view.state.tasks_of(framework);
        let completed = framework.completed_tasks.iter();
        matches.extend(
            live.chain(completed)
                .map(|task| (task.as_ref(), capabilities)),
        );
    }
    for ended in view
        .state
        .completed_frameworks()
        .filter(|ended| is_selected(&ended.framework))
    {
        let framework = &ended.framework;
        let completed = framework.completed_tasks.iter();
        matches.extend(completed.map(|task| (task.as_ref(), &framework.spec.capabilities)));
    }
    if let Some(id) = &query.task_id {
        matches.retain(|(task, _)| task.key.task.as_str() == id);
    }
    let page = select_page(matches, query);
    Tasks {
        tasks: LazyList(move || {
            page.clone()
                .into_iter()
                .map(|(task, capabilities)| TaskJson::new(task, capabilities))
        }),
    }
}

/// The requested page. Tasks beyond it are not sorted.
fn select_page<'a>(
    mut matches: Vec<(&'a Task, &'a Capabilities)>,
    query: &TasksQuery,
) -> Vec<(&'a Task, &'a Capabilities)> {
    let order = |(one, _): &(&Task, &Capabilities), (other, _): &(&Task, &Capabilities)| {
        let ascending =
            (launch_time(one), one.generation).cmp(&(launch_time(other), other.generation));
        match query.order {
            TaskOrder::Ascending => ascending,
            TaskOrder::Descending => ascending.reverse(),
        }
    };
    let end = query.offset.saturating_add(query.limit);
    if end < matches.len() {
        matches.select_nth_unstable_by(end, order);
        matches.truncate(end);
    }
    matches.sort_unstable_by(order);
    matches.split_off(query.offset.min(matches.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::query::LocalState;
    use crate::query::fixture::{Cluster, identity};
    use regency_types::TaskState;

    fn ids(cluster: &Cluster, query: &TasksQuery) -> Vec<String> {
        let local = LocalState::default();
        let identity = identity();
        let view = View {
            state: &cluster.state,
            local: &local,
            identity: &identity,
        };
        let json = serde_json::to_value(tasks(&view, query)).expect("it is JSON");
        json["tasks"]
            .as_array()
            .expect("a list")
            .iter()
            .map(|task| task["id"].as_str().expect("text").to_owned())
            .collect()
    }

    #[test]
    fn pages_are_cut_from_the_order_of_launches() {
        let (mut cluster, first) = Cluster::with_task();
        let agent = cluster.state.task(&first).expect("launched").agent.clone();
        for id in ["u", "v"] {
            let task = (Cluster::task_info(id), "cpus:0.5");
            cluster.launch(&first.framework, "eng", &agent, vec![task]);
        }
        cluster.run_through(&first, &[TaskState::Running, TaskState::Finished]);
        let page_query = |limit, offset, order| TasksQuery {
            limit,
            offset,
            order,
            ..TasksQuery::default()
        };
        assert_eq!(ids(&cluster, &TasksQuery::default()), ["v", "u", "t"]);
        assert_eq!(
            ids(&cluster, &page_query(2, 0, TaskOrder::Ascending)),
            ["t", "u"]
        );
        assert_eq!(
            ids(&cluster, &page_query(1, 1, TaskOrder::Ascending)),
            ["u"]
        );
        assert_eq!(
            ids(&cluster, &page_query(5, 2, TaskOrder::Descending)),
            ["t"]
        );
        assert_eq!(
            ids(&cluster, &page_query(usize::MAX, 9, TaskOrder::Descending)),
            [""; 0]
        );
        assert_eq!(
            ids(&cluster, &page_query(0, 0, TaskOrder::Descending)),
            [""; 0]
        );
        let one = TasksQuery {
            task_id: Some("u".into()),
            ..TasksQuery::default()
        };
        assert_eq!(ids(&cluster, &one), ["u"]);
        let unknown_query = TasksQuery {
            framework_id: Some("no-such".into()),
            ..TasksQuery::default()
        };
        assert_eq!(ids(&cluster, &unknown_query), [""; 0]);
    }

    #[test]
    fn a_task_has_its_limits_and_the_user_of_its_executor() {
        let (mut cluster, first) = Cluster::with_task();
        let agent = cluster.state.task(&first).expect("launched").agent.clone();
        let more = r#"{"name":"u","task_id":{"value":"u"},"agent_id":{"value":"a"},
            "limits":{"cpus":{"value":2}},
            "executor":{"executor_id":{"value":"e"},"command":{"user":"ops"}}}"#;
        let more = regency_wire::json::from_slice(more.as_bytes()).expect("a task");
        cluster.launch(&first.framework, "eng", &agent, vec![(more, "cpus:1")]);
        let json = |key| {
            let task = cluster.state.task(&key).expect("there");
            serde_json::to_value(TaskJson::new(task, &Capabilities::default())).expect("it is JSON")
        };
        let more = json(Cluster::key(&first.framework, "u"));
        assert_eq!(more["limits"], serde_json::json!({"cpus": 2.0}));
        assert_eq!(more["user"], "ops");
        let plain = json(first);
        assert!(plain.get("limits").is_none() && plain.get("user").is_none());
    }

    #[test]
    fn an_unreachable_task_is_lost_for_a_framework_that_is_not_partition_aware() {
        for (aware, name) in [(true, "TASK_UNREACHABLE"), (false, "TASK_LOST")] {
            let (mut cluster, key) = Cluster::with_task_for(Capabilities {
                partition_aware: aware,
                ..Capabilities::default()
            });
            cluster.run_through(&key, &[TaskState::Running]);
            cluster.lose_agent(&key);
            let framework = cluster.state.framework(&key.framework).expect("there");
            let task = cluster.state.task(&key).expect("there");
            let json = serde_json::to_value(TaskJson::new(task, &framework.spec.capabilities))
                .expect("it is JSON");
            assert_eq!(json["state"], name);
            let states: Vec<_> = json["statuses"]
                .as_array()
                .expect("a list")
                .iter()
                .map(|status| status["state"].clone())
                .collect();
            assert_eq!(states, ["TASK_RUNNING", name]);
        }
    }
}
