//! The cpu and memory that the instances on the live page of an app use. They are measured beside the renderings, so that a
//! silent agent delays none.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use futures::FutureExt as _;
use regency_api::routes;
use regency_api::usage::{Consumption, Usage};
use regency_types::TaskState;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::WebState;
use super::page::Page;
use super::page_context::PageContext;
use super::services::AppRow;
use super::table::ROWS_MAX;
use super::visitor::{ApiFailure, Visitor};
use crate::query::url::percent_encoded;

const INTERVAL: Duration = Duration::from_secs(5);

/// One measurement.
#[derive(Debug, Default)]
pub(super) struct InstanceUsage {
    pub(super) by_task: BTreeMap<String, Consumption>,
    /// Why some instances were not measured.
    pub(super) errors: Vec<String>,
}

impl From<Usage> for InstanceUsage {
    fn from(usage: Usage) -> Self {
        let mut result = Self::default();
        for agent in usage.agents {
            let error = agent
                .error
                .map(|it| format!("agent {}: {it}", agent.hostname));
            result.errors.extend(error);
            let tasks = agent.tasks.into_iter();
            let instances =
                tasks.filter(|it| regency_workload::framework::SERVICES.has_id(&it.framework));
            result.by_task.extend(instances.map(|it| (it.id, it.total)));
        }
        result
    }
}

/// The measurements of one page.
#[derive(Debug, Default)]
pub(super) struct UsageSampler {
    latest: Arc<InstanceUsage>,
    running: Option<JoinHandle<Result<Usage, ApiFailure>>>,
    started: Option<Instant>,
    /// A denied request is never repeated, since each denial is logged.
    was_denied: bool,
}

impl UsageSampler {
    /// The latest measurement. Starts the next one if it is due.
    pub(super) fn poll(
        &mut self,
        web_state: &WebState,
        visitor: &Visitor,
        context: &PageContext,
        page: &Page,
    ) -> Arc<InstanceUsage> {
        if let Some(ended) = self.running.as_mut().and_then(|it| it.now_or_never()) {
            self.running = None;
            let result = ended.unwrap_or_else(|error| {
                Err(ApiFailure::new(StatusCode::INTERNAL_SERVER_ERROR, error))
            });
            self.was_denied = result
                .as_ref()
                .is_err_and(|it| it.code == StatusCode::FORBIDDEN);
            self.latest = Arc::new(match result {
                Ok(usage) => usage.into(),
                Err(failure) => InstanceUsage {
                    errors: vec![failure.message],
                    ..InstanceUsage::default()
                },
            });
        }
        let is_due = self.started.is_none_or(|it| it.elapsed() >= INTERVAL);
        if is_due && self.running.is_none() && !self.was_denied {
            match request_target(context, page) {
                Some(target) => self.start(web_state, visitor, target),
                None => self.latest = Arc::default(),
            }
        }
        Arc::clone(&self.latest)
    }

    fn start(&mut self, web_state: &WebState, visitor: &Visitor, target: String) {
        let api = web_state.operator_api.clone();
        let visitor = visitor.clone();
        self.started = Some(Instant::now());
        self.running = Some(regency_runtime::spawn(async move {
            visitor.get(&api, &target).await
        }));
    }
}

/// The request for the agents of the instances that the page shows; `None` if there are none.
fn request_target(context: &PageContext, page: &Page) -> Option<String> {
    let Page::Service(id) = page else {
        return None;
    };
    let displayed = AppRow::find(context, id)?
        .service
        .instances()
        .take(ROWS_MAX);
    let running = displayed.filter(|it| it.state() == TaskState::Running);
    let agents = BTreeSet::from_iter(running.map(|it| it.task.agent.as_str()));
    let parameters = Vec::from_iter(
        agents
            .iter()
            .map(|it| format!("agent={}", percent_encoded(it))),
    );
    (!agents.is_empty()).then(|| format!("{}?{}", routes::USAGE, parameters.join("&")))
}
