//! The client that fetches usage statistics from agents, and the JSON of `/monitor/statistics`, which all releases have.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use regency_http::{Http, RequestError};
use regency_state::State;
use regency_types::AgentId;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The route of an agent that lists each [`Container`].
pub(crate) const CONTAINERS: &str = "/monitor/statistics";

const TIMEOUT: Duration = Duration::from_secs(5);
const REQUESTS_MAX: usize = 64;

/// The statistics of one container. For a command task, `executor_id` is the task's id.
#[derive(Debug, Deserialize)]
pub(crate) struct Container {
    pub(crate) framework_id: String,
    pub(crate) executor_id: String,
    pub(crate) statistics: Statistics,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Statistics {
    pub(crate) timestamp: f64,
    pub(crate) mem_rss_bytes: Option<f64>,
    cpus_user_time_secs: Option<f64>,
    cpus_system_time_secs: Option<f64>,
}

impl Statistics {
    pub(crate) fn cpu_seconds(&self) -> Option<f64> {
        Some(self.cpus_user_time_secs? + self.cpus_system_time_secs?)
    }
}

/// Failure to read an agent's statistics. The text follows the agent's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StatisticsError {
    #[error("it is unreachable")]
    Unreachable,
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("invalid response: {0}")]
    InvalidResponse(serde_json::Error),
    #[error("it refuses the masters; it needs TLS and this release to recognize them")]
    Denied,
    #[error("it answers {0}")]
    Status(http::StatusCode),
}

/// Fetches the JSON at `path` from each agent, with limited concurrency.
pub(crate) async fn read_all<T: DeserializeOwned>(
    http: &Http,
    state: &State,
    path: &str,
    agents: impl IntoIterator<Item = AgentId>,
) -> Vec<(AgentId, Result<T, StatisticsError>)> {
    let http = &http.for_agents();
    let requests: Vec<_> = agents
        .into_iter()
        .map(|id| async move { (id.clone(), read(http, state, path, &id).await) })
        .collect();
    stream::iter(requests)
        .buffer_unordered(REQUESTS_MAX)
        .collect()
        .await
}

async fn read<T: DeserializeOwned>(
    http: &Http,
    state: &State,
    path: &str,
    id: &AgentId,
) -> Result<T, StatisticsError> {
    let agent = state
        .agent(id)
        .filter(|it| it.is_registered())
        .ok_or(StatisticsError::Unreachable)?;
    let answer = http.get(&agent.spec.address, path, TIMEOUT).await?;
    match answer.status.as_u16() {
        200 => serde_json::from_slice(&answer.body).map_err(StatisticsError::InvalidResponse),
        401 | 403 => Err(StatisticsError::Denied),
        _ => Err(StatisticsError::Status(answer.status)),
    }
}
