//! JSON of `/state-summary`: agents and frameworks with task counts instead of tasks.

use std::collections::{BTreeMap, BTreeSet};

use regency_state::model::{Framework, Task};
use regency_types::TaskState;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use super::LazyList;
use super::agent::{AgentJson, registered_agents};
use super::framework::FrameworkShort;
use crate::query::View;
use crate::query::status::reported_state;

/// The states that are counted, in the order of their keys. Others are not shown, as in Mesos.
const COUNTED: [TaskState; 10] = [
    TaskState::Staging,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Killing,
    TaskState::Finished,
    TaskState::Killed,
    TaskState::Failed,
    TaskState::Lost,
    TaskState::Error,
    TaskState::Unreachable,
];

/// The number of tasks in each state.
#[derive(Debug, Clone, Copy, Default)]
struct TaskCounts([u64; COUNTED.len()]);

impl TaskCounts {
    fn add(&mut self, state: TaskState) {
        if let Some(index) = COUNTED.iter().position(|counted| *counted == state) {
            self.0[index] += 1;
        }
    }
}

impl Serialize for TaskCounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(COUNTED.len()))?;
        for (state, n) in COUNTED.iter().zip(self.0) {
            map.serialize_entry(state.name(), &n)?;
        }
        map.end()
    }
}

/// The task counts of an agent with the ids of its frameworks, or of a framework with the ids of its agents.
#[derive(Default)]
struct TaskSummary<'a> {
    counts: TaskCounts,
    related_ids: BTreeSet<&'a str>,
}

/// Counts by agent and by framework, gathered in one pass over all tasks.
#[derive(Default)]
struct Tally<'a> {
    agents: BTreeMap<&'a str, TaskSummary<'a>>,
    frameworks: BTreeMap<&'a str, TaskSummary<'a>>,
}

impl<'a> Tally<'a> {
    fn from_view(view: &View<'a>) -> Self {
        let mut tally = Self::default();
        for framework in view.state.frameworks() {
            let live = view.state.tasks_of(framework);
            for task in live.chain(&framework.completed_tasks) {
                tally.add(framework, task);
            }
        }
        for ended in view.state.completed_frameworks() {
            for task in &ended.framework.completed_tasks {
                tally.add(&ended.framework, task);
            }
        }
        tally
    }

    fn add(&mut self, framework: &'a Framework, task: &'a Task) {
        let state = reported_state(task.state, &framework.spec.capabilities);
        let agent_id = task.agent.as_str();
        let framework_id = framework.id.as_str();
        let agent = self.agents.entry(agent_id).or_default();
        agent.counts.add(state);
        agent.related_ids.insert(framework_id);
        let framework = self.frameworks.entry(framework_id).or_default();
        framework.counts.add(state);
        framework.related_ids.insert(agent_id);
    }
}

/// The answer of `/state-summary`.
pub fn summary<'a>(view: &'a View<'a>) -> impl Serialize + 'a {
    #[derive(Serialize)]
    struct Summary<'a, S, F> {
        hostname: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        cluster: Option<&'a str>,
        slaves: S,
        frameworks: F,
    }
    #[derive(Serialize)]
    struct AgentSummary<'a> {
        #[serde(flatten)]
        agent: AgentJson<'a>,
        #[serde(flatten)]
        counts: TaskCounts,
        framework_ids: BTreeSet<&'a str>,
    }
    #[derive(Serialize)]
    struct FrameworkSummary<'a> {
        #[serde(flatten)]
        framework: FrameworkShort<'a>,
        #[serde(flatten)]
        counts: TaskCounts,
        slave_ids: BTreeSet<&'a str>,
    }
    // The lists are built only while they are serialized, after this function has returned, so they share the tally.
    let tally = std::rc::Rc::new(Tally::from_view(view));
    let agent_tally = tally.clone();
    Summary {
        hostname: &view.identity.hostname,
        cluster: view.identity.cluster.as_deref(),
        slaves: LazyList(move || {
            let tally = agent_tally.clone();
            registered_agents(view).map(move |agent| {
                let tasks = tally.agents.get(agent.id.as_str());
                AgentSummary {
                    agent: AgentJson::new(view, agent),
                    counts: tasks.map(|tasks| tasks.counts).unwrap_or_default(),
                    framework_ids: tasks
                        .map(|tasks| tasks.related_ids.clone())
                        .unwrap_or_default(),
                }
            })
        }),
        frameworks: LazyList(move || {
            let tally = tally.clone();
            view.state.frameworks().map(move |framework| {
                let tasks = tally.frameworks.get(framework.id.as_str());
                FrameworkSummary {
                    framework: FrameworkShort::new(view, framework),
                    counts: tasks.map(|tasks| tasks.counts).unwrap_or_default(),
                    slave_ids: tasks
                        .map(|tasks| tasks.related_ids.clone())
                        .unwrap_or_default(),
                }
            })
        }),
    }
}
