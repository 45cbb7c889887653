//! The route of the cpu and memory that tasks really use, from two readings of their agents' statistics.
//!
//! Agents report the cpu time of each container as a running total. If it grows by 0.25 s between two readings that are
//! 0.5 s apart, the container uses 0.5 cpus. Memory is taken from the second reading.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::Json;
use regency_api::names;
use regency_api::usage::{AgentUsage, Consumption, MachineUsage, TaskUsage, Usage};
use regency_auth::Action;
use regency_http::Http;
use regency_resources::Resources;
use regency_state::State;
use regency_state::model::Agent;
use regency_types::AgentId;
use regency_workload::{Error, Rights};

use super::workload::{RequestContext, WorkloadError};
use crate::scaling::statistics::{CONTAINERS, Container, Statistics, StatisticsError, read_all};
use crate::workload::run_as;

/// The pause between the two readings.
const INTERVAL: Duration = Duration::from_millis(500);
/// Most agents that one request measures.
const AGENTS_MAX: usize = 500;
const MIB: f64 = 1024.0 * 1024.0;

pub(super) async fn measure(request: RequestContext) -> Result<Json<Usage>, WorkloadError> {
    request
        .caller()
        .authorize(Action::GetEndpoints, Some(CONTAINERS))?;
    let cx = &request.cx;
    let state = cx.consensus.state().get().state.clone();
    let ids = select_agents(&state, &Vec::from_iter(request.parameters.all("agent")))?;
    // A measurement counts against the same limit as the requests for files that this master forwards to agents.
    let _permit = cx.agent_files.requests.try_acquire().map_err(|_| {
        WorkloadError::unavailable(
            "as many requests to agents as --agent-file-requests-max allows are in progress",
        )
    })?;
    let readings = read_twice(&cx.http, &state, ids).await;
    let agents = readings.into_iter().filter_map(|(id, readings)| {
        Some(agent_usage(
            &state,
            state.agent(&id)?,
            readings,
            &request.rights,
        ))
    });
    Ok(Json(Usage {
        agents: agents.collect(),
    }))
}

/// The agents that match one of the names; without names, all agents.
fn select_agents(state: &State, agent_names: &[&str]) -> Result<BTreeSet<AgentId>, WorkloadError> {
    let mut ids = BTreeSet::new();
    for &name in agent_names {
        let matching = match name.parse().ok().and_then(|id| state.agent(&id)) {
            Some(agent) => vec![agent],
            None => names::resolve(state.agents(), |agent| {
                names::match_agent(name, agent.id.as_str(), &agent.spec.hostname)
            }),
        };
        if matching.is_empty() {
            return Err(Error::unknown("Agent", name).into());
        }
        ids.extend(matching.into_iter().map(|agent| agent.id.clone()));
    }
    if agent_names.is_empty() {
        ids.extend(state.agents().map(|agent| agent.id.clone()));
    }
    if ids.len() > AGENTS_MAX {
        return Err(Error::Parameter(format!(
            "there are {} agents, and one request measures {AGENTS_MAX}; name an agent",
            ids.len()
        ))
        .into());
    }
    Ok(ids)
}

struct AgentReadings {
    /// The first and the second reading, or the error of the one that failed.
    containers: Result<[Vec<Container>; 2], StatisticsError>,
    machine: Option<MachineUsage>,
}

async fn read_twice(
    http: &Http,
    state: &State,
    ids: BTreeSet<AgentId>,
) -> BTreeMap<AgentId, AgentReadings> {
    let first_by_agent = BTreeMap::from_iter(read_all(http, state, CONTAINERS, ids).await);
    let responsive_agents: Vec<_> = first_by_agent
        .iter()
        .filter(|(_, reading)| reading.is_ok())
        .map(|(id, _)| id.clone())
        .collect();
    // The use of the whole machines is read during the pause between the two readings.
    let (machines, ()) = tokio::join!(
        read_all(
            http,
            state,
            regency_api::routes::USAGE,
            responsive_agents.clone()
        ),
        tokio::time::sleep(INTERVAL)
    );
    let mut machines = BTreeMap::from_iter(machines);
    let mut second_by_agent =
        BTreeMap::from_iter(read_all(http, state, CONTAINERS, responsive_agents).await);
    let mut readings = BTreeMap::new();
    for (id, first) in first_by_agent {
        let second = second_by_agent.remove(&id).unwrap_or(Ok(Vec::new()));
        let containers = first.and_then(|first| Ok([first, second?]));
        let machine = machines.remove(&id).and_then(Result::ok);
        readings.insert(
            id,
            AgentReadings {
                containers,
                machine,
            },
        );
    }
    readings
}

/// The usage of an agent's tasks, from the first and the second reading. A container is left out if the caller may see
/// none of its tasks, or if either reading lacks it.
fn agent_usage(
    state: &State,
    agent: &Agent,
    readings: AgentReadings,
    rights: &dyn Rights,
) -> AgentUsage {
    let allocations = resources_by_container(state, agent, rights);
    let error = readings.containers.as_ref().err().map(ToString::to_string);
    let [first, second] = readings.containers.unwrap_or_default();
    let first = statistics_by_container(&first);
    let second = statistics_by_container(&second);
    let tasks = allocations
        .into_iter()
        .filter_map(|(key @ (framework, id), resources)| {
            let total = consumption(first.get(&key)?, second.get(&key)?, &resources)?;
            Some(TaskUsage {
                framework: framework.to_owned(),
                id: id.to_owned(),
                total,
            })
        });
    let tasks: Vec<_> = tasks.collect();
    let total = Consumption {
        cpus_used: tasks
            .iter()
            .fold(0.0, |sum, task| sum + task.total.cpus_used),
        cpus: agent.total.scalar("cpus").to_f64(),
        mem_used: tasks
            .iter()
            .fold(0.0, |sum, task| sum + task.total.mem_used),
        mem: agent.total.scalar("mem").to_f64(),
    };
    AgentUsage {
        id: agent.id.to_string(),
        hostname: agent.spec.hostname.clone(),
        total,
        tasks,
        error,
        machine: readings.machine,
    }
}

/// The statistics of each container, by framework id and executor id.
fn statistics_by_container(containers: &[Container]) -> BTreeMap<(&str, &str), &Statistics> {
    let entries = containers.iter().map(|container| {
        let key = (&*container.framework_id, &*container.executor_id);
        (key, &container.statistics)
    });
    entries.collect()
}

/// The use of one container between two readings; `None` if a value is missing or no time has passed.
fn consumption(old: &Statistics, new: &Statistics, allocated: &Resources) -> Option<Consumption> {
    let elapsed_seconds = new.timestamp - old.timestamp;
    if elapsed_seconds <= 0.0 {
        return None;
    }
    let cpu_seconds = (new.cpu_seconds()? - old.cpu_seconds()?).max(0.0);
    Some(Consumption {
        cpus_used: cpu_seconds / elapsed_seconds,
        cpus: allocated.scalar("cpus").to_f64(),
        mem_used: new.mem_rss_bytes? / MIB,
        mem: allocated.scalar("mem").to_f64(),
    })
}

/// The resources of each container's executor and visible tasks, by framework id and executor id. A task without an
/// executor has a container under its own id.
fn resources_by_container<'a>(
    state: &'a State,
    agent: &'a Agent,
    rights: &dyn Rights,
) -> BTreeMap<(&'a str, &'a str), Resources> {
    let mut allocations = BTreeMap::new();
    let visible_tasks = agent
        .tasks
        .iter()
        .filter_map(|key| state.task(key))
        .filter(|task| rights.may_view(Some(&run_as(state, task))));
    for task in visible_tasks {
        let id = task
            .executor
            .as_ref()
            .map_or(task.key.task.as_str(), |key| key.executor.as_str());
        let executor_resources = || {
            state
                .executor_of(task)
                .map(|executor| executor.resources.clone())
                .unwrap_or_default()
        };
        *allocations
            .entry((task.key.framework.as_str(), id))
            .or_insert_with(executor_resources) += &task.resources;
    }
    allocations
}
