//! The state that all handlers of the operator API share, and their access to the driver's [`View`].
//!
//! The *driver* is the agent's event loop, which owns its state. A *view* is a snapshot of that state.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use regency_runtime::{Clock, SystemClock};
use regency_telemetry::Metrics;
use regency_types::WallTime;
use tokio::sync::{Mutex, Semaphore, mpsc, oneshot};

use crate::api::error::HttpError;
use crate::containerizer::launcher::LaunchContext;
use crate::containerizer::operator_containers::Containers;
use crate::flags::{AgentFlags, OperatorFlags};
use crate::metrics::workloads::WorkloadUsage;
use crate::security::Security;
use crate::state::description::AgentDescription;
use crate::state::view::{View, ViewRequest};
use crate::store::work_dir::Paths;

/// Time that the driver has to return a view before the agent counts as unhealthy. It replies between two disk syncs.
const VIEW_TIMEOUT: Duration = Duration::from_secs(10);

/// The shared state of the operator API's handlers.
pub(crate) struct OperatorContext {
    pub(crate) description: AgentDescription,
    pub(crate) paths: Paths,
    pub(crate) context: Arc<LaunchContext>,
    pub(crate) containers: Arc<Containers>,
    /// The agent's flags by name, as the API shows them.
    pub(crate) flags: BTreeMap<String, String>,
    pub(crate) operator_flags: OperatorFlags,
    /// Permits for concurrent file downloads.
    pub(crate) downloads: Arc<Semaphore>,
    pub(crate) security: Security,
    pub(crate) metrics: Metrics,
    pub(crate) workload_usage: Mutex<WorkloadUsage>,
    pub(crate) started: WallTime,
    view_requests: mpsc::Sender<ViewRequest>,
    clock: SystemClock,
}

impl OperatorContext {
    /// # Errors
    /// When metrics cannot be collected in this process.
    pub(crate) fn new(
        description: AgentDescription,
        context: Arc<LaunchContext>,
        containers: Arc<Containers>,
        flags: &AgentFlags,
        security: Security,
        view_requests: mpsc::Sender<ViewRequest>,
    ) -> Result<Arc<Self>, regency_telemetry::MetricsError> {
        let clock = SystemClock::default();
        Ok(Arc::new(Self {
            description,
            paths: context.paths.clone(),
            context,
            containers,
            flags: flags.effective.0.clone(),
            operator_flags: flags.operator.clone(),
            downloads: Arc::new(Semaphore::new(flags.operator.files_downloads_max)),
            security,
            metrics: regency_telemetry::install_metrics()?,
            workload_usage: Mutex::new(WorkloadUsage::new(flags.operator.workload_series_max)),
            started: clock.wall(),
            view_requests,
            clock,
        }))
    }

    /// Requests a snapshot of the current state from the driver.
    pub(crate) async fn view(&self) -> Result<View, HttpError> {
        let (request, view) = oneshot::channel();
        let answer = async {
            self.view_requests.send(request).await.ok()?;
            view.await.ok()
        };
        let answer = tokio::time::timeout(VIEW_TIMEOUT, answer).await;
        answer.ok().flatten().ok_or_else(unhealthy)
    }

    pub(crate) fn now(&self) -> WallTime {
        self.clock.wall()
    }

    /// Runs slow or disk-bound work on a blocking thread.
    pub(crate) async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, HttpError> {
        tokio::task::spawn_blocking(work).await.map_err(|error| {
            tracing::error!(%error, "cannot encode response");
            HttpError::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                "the answer could not be made",
            )
        })
    }
}

fn unhealthy() -> HttpError {
    HttpError::unavailable("the agent's loop does not answer\n")
}
