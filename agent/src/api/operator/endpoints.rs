//! Handlers of the read-only endpoints: `/health`, `/state`, `/flags`, `/containers`, `/metrics` and others.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::body::Body;
use axum::extract::{Query, State};
use axum::http::{Response, StatusCode, header};
use axum::response::IntoResponse;
use regency_auth::{Action, Caller, operation};
use regency_telemetry::{Gauges, SystemStats};
use serde_json::{Value as Json, json};

use super::context::OperatorContext;
use super::process_usage::ProcessTree;
use super::reply::{Parameters, json_response};
use super::{container_stats, metrics_snapshot, state, version};
use crate::api::error::HttpError;
use crate::metrics;
use crate::metrics::workloads::ContainerSample;
use crate::shim::protocol::dropped_file::{self, DropCause};

/// Media type of Prometheus' text format.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

type HttpResult = Result<Response<Body>, HttpError>;

/// Responds with 200, or with 503 while the agent has a fault or Docker is unreachable.
pub(super) async fn health(
    State(operator): State<Arc<OperatorContext>>,
) -> Result<StatusCode, HttpError> {
    // The result is not needed: getting it shows that the agent's main loop responds.
    operator.view().await?;
    let faults = operator.context.faults.describe();
    if !faults.is_empty() {
        return Err(HttpError::unavailable(faults));
    }
    let docker = operator.context.docker.as_ref();
    if docker.is_some_and(|docker| docker.is_unreachable.load(Ordering::Relaxed)) {
        Err(HttpError::unavailable("the Docker daemon does not answer"))
    } else {
        Ok(StatusCode::OK)
    }
}

pub(super) async fn version(Query(parameters): Query<Parameters>) -> HttpResult {
    json_response(&parameters, &version::version())
}

/// Returns the Prometheus metrics, after refreshing the two kinds that are read from files: the task output that was
/// dropped, and the resource usage of each role.
pub(super) async fn metrics(State(operator): State<Arc<OperatorContext>>) -> impl IntoResponse {
    let context = Arc::clone(&operator.context);
    let file_reads = operator.run_blocking(move || {
        count_dropped_output(&context.paths.dropped_output());
        context.isolation.usage_by_role()
    });
    // The other metrics are served even if these are unavailable.
    let roles = file_reads.await.unwrap_or_default();
    let mut gauges = Gauges::new(metrics::METRICS);
    let memory = roles
        .iter()
        .map(|(role, usage)| ([role.as_str()], usage.memory_bytes as f64));
    gauges.write(metrics::ROLE_MEMORY_BYTES, memory);
    let seconds = roles
        .iter()
        .map(|(role, usage)| ([role.as_str()], usage.cpu_seconds));
    gauges.write(metrics::ROLE_CPU_SECONDS_TOTAL, seconds);
    let text = operator.metrics.render() + &gauges.into_text();
    ([(header::CONTENT_TYPE, PROMETHEUS)], text)
}

/// Passes on the metrics of this machine's discovery, whose own port is on loopback and has no authentication.
pub(super) async fn discovery_metrics(
    State(operator): State<Arc<OperatorContext>>,
) -> Result<impl IntoResponse, HttpError> {
    let text = operator
        .context
        .discovery
        .metrics()
        .await
        .map_err(|reason| {
            HttpError::unavailable(format!("`regency discovery` beside the agent: {reason}\n"))
        })?;
    Ok(([(header::CONTENT_TYPE, PROMETHEUS)], text))
}

/// Returns the use of resources by the apps and jobs that the caller may see.
pub(super) async fn workload_metrics(
    caller: Caller,
    State(operator): State<Arc<OperatorContext>>,
) -> Result<impl IntoResponse, HttpError> {
    // Held while measuring, so that the samples of two scrapes are counted in their order.
    let mut usage = operator.workload_usage.lock().await;
    // No ACLs apply to the default caller.
    let containers = operator
        .containers_of_frameworks(&Caller::default())
        .await?;
    let samples = containers.iter().filter_map(|it| {
        let owner = it.owner.as_ref()?;
        Some(ContainerSample {
            container: &it.id.value,
            workload: owner.workload.as_ref()?,
            statistics: &it.statistics,
            is_visible: it.is_visible_to(&caller)
                && caller.may(Action::ViewTasks, Some(&owner.user)),
        })
    });
    let text = usage.scrape(&samples.collect::<Vec<_>>());
    Ok(([(header::CONTENT_TYPE, PROMETHEUS)], text))
}

/// Copies the counts of dropped `stdout` and `stderr` bytes into the metrics. The *shims*, the processes that supervise
/// the commands of tasks, keep these counts in `file`. Blocks.
fn count_dropped_output(file: &Path) {
    for (cause, name) in DropCause::ALL.into_iter().zip(DropCause::NAMES) {
        let total =
            ::metrics::counter!(metrics::OUTPUT_DROPPED_BYTES_TOTAL, metrics::REASON => name);
        match dropped_file::read(file, cause) {
            Ok(bytes) => total.absolute(bytes),
            Err(error) => tracing::debug!(%error, "cannot read how much output was dropped"),
        }
    }
}

/// Returns the agent's equivalent of `security` in a master's status.
pub(super) async fn security(
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    let mut status = json!(operator.security.access.status());
    status["tls"] = json!(operator.security.tls.status());
    json_response(&parameters, &status)
}

/// Returns the requests that this agent denied, or would have denied without `--authorization=report`.
pub(super) async fn audit(
    caller: Caller,
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    caller.authorize(Action::AdministerCluster, Some(operation::AUDIT))?;
    let refusals = operator.security.access.refusals();
    json_response(&parameters, &json!({ "refusals": refusals }))
}

pub(super) async fn state(
    caller: Caller,
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    let view = operator.view().await?;
    let details = state::AgentDetails {
        description: &operator.description,
        paths: &operator.paths,
        started: operator.started,
        flags: &operator.flags,
    };
    json_response(&parameters, &state::state(&details, &view, &caller))
}

pub(super) async fn flags(
    caller: Caller,
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    caller.authorize(Action::ViewFlags, None)?;
    json_response(&parameters, &json!({ "flags": operator.flags }))
}

pub(super) async fn metrics_snapshot(
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    if let Some(text) = parameters.get("timeout") {
        // The timeout is only validated: all values are available immediately.
        humantime::parse_duration(text).map_err(|error| {
            HttpError::bad_request(format!("'timeout' is a time, not '{text}': {error}"))
        })?;
    }
    let keys = operator.mesos_metrics().await?;
    json_response(&parameters, &json!(keys))
}

/// Returns the load and memory of the host.
pub(super) async fn system_stats(Query(parameters): Query<Parameters>) -> HttpResult {
    let machine = SystemStats::measure().map_err(HttpError::internal)?;
    json_response(&parameters, &json!(machine))
}

/// Returns the containers of tasks and executors; `container_id` selects one of them.
pub(super) async fn containers(
    caller: Caller,
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    let mut containers = operator.containers_of_frameworks(&caller).await?;
    if let Some(id) = parameters.get("container_id") {
        containers.retain(|stats| stats.id.value == *id);
    }
    let containers: Vec<Json> = containers
        .iter()
        .map(container_stats::containers_entry)
        .collect();
    json_response(&parameters, &json!(containers))
}

/// Serves `/monitor/statistics`, which has the entries of `/containers` without their container ids and statuses.
pub(super) async fn statistics(
    caller: Caller,
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    let containers = operator.containers_of_frameworks(&caller).await?;
    let containers: Vec<Json> = containers
        .iter()
        .map(container_stats::monitor_entry)
        .collect();
    json_response(&parameters, &json!(containers))
}

/// Returns the containers whose launch may be stuck: those of command tasks that have not started yet.
pub(super) async fn containerizer_debug(
    State(operator): State<Arc<OperatorContext>>,
    Query(parameters): Query<Parameters>,
) -> HttpResult {
    let view = operator.view().await?;
    let in_preparation = view.durable.tasks.values().filter(|task| {
        matches!(task.phase, regency_agent_core::TaskPhase::Intended)
            && task.launch.executor.is_none()
    });
    let pending: Vec<Json> = in_preparation
        .map(|task| {
            json!({
                "operation": "launch",
                "args": {"containerId": crate::store::work_dir::container_name(task.launch.container)},
            })
        })
        .collect();
    json_response(&parameters, &json!({ "pending": pending }))
}

impl OperatorContext {
    pub(super) async fn read_processes(&self) -> Result<ProcessTree, HttpError> {
        let processes = self.run_blocking(ProcessTree::read).await?;
        processes.map_err(|error| {
            HttpError::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("cannot read /proc: {error}"),
            )
        })
    }

    /// Mesos' metric keys.
    pub(super) async fn mesos_metrics(
        &self,
    ) -> Result<std::collections::BTreeMap<String, f64>, HttpError> {
        let view = self.view().await?;
        let uptime_ms = self.now().0.saturating_sub(self.started.0);
        Ok(metrics_snapshot::snapshot(
            &view,
            &self.paths,
            &self.description.resources,
            uptime_ms as f64 / 1000.0,
            &self.metrics.render(),
        ))
    }

    pub(super) async fn containers_of_frameworks(
        &self,
        caller: &Caller,
    ) -> Result<Vec<container_stats::ContainerStats>, HttpError> {
        let view = self.view().await?;
        let processes = self.read_processes().await?;
        let now = self.now().as_secs_f64();
        let mut containers =
            container_stats::framework_containers(&view, &self.paths, &processes, now);
        container_stats::add_disk_usage(&mut containers, &self.context.disk_usages);
        containers.retain(|stats| stats.id.parent.is_none() && stats.is_visible_to(caller));
        self.with_cgroup_usage(containers).await
    }

    /// Adds the resource usage that cgroups report, both for the agent's own containers and for Docker containers.
    pub(super) async fn with_cgroup_usage(
        &self,
        mut containers: Vec<container_stats::ContainerStats>,
    ) -> Result<Vec<container_stats::ContainerStats>, HttpError> {
        let context = Arc::clone(&self.context);
        let add = move || {
            container_stats::add_cgroup_usage(&mut containers, &context.isolation);
            container_stats::add_docker_usage(&mut containers, &context);
            containers
        };
        self.run_blocking(add).await
    }
}
