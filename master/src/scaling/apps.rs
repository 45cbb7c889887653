//! The leader's duty that measures the load of apps and commits the instance counts that the autoscaler chooses.
//!
//! Load has two sources: Prometheus queries, and the CPU time of containers that agents report.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use regency_http::Http;
use regency_services::autoscaler::{
    Autoscaler, CpuReading, Measurements, QueryError, StatisticsError, sources,
};
use regency_state::{Command, WriteDocuments};
use regency_types::{BatchLimit, split_into_batches};
use regency_workload::document;
use regency_workload::framework::SERVICES;

use super::Scaling;
use super::statistics::{self, Container};
use crate::leader::Leader;
use crate::metrics::scaling::RESTARTS;
use crate::services::Services;
use crate::workload::EngineError;
use crate::workload::driver::{NextRound, Pace, RoundContext, Rounds};

/// The maximum number of concurrent queries; Prometheus' own default is 20 (`--query.max-concurrency`).
const QUERIES_MAX: usize = 16;
const WRITES_MAX: BatchLimit = BatchLimit::for_items(100);

#[derive(Debug)]
pub(crate) struct AutoscaleRounds {
    pub(crate) scaling: Arc<Scaling>,
    pub(crate) services: Arc<Services>,
    pub(crate) http: Http,
}

impl Rounds for AutoscaleRounds {
    const NAME: &str = "autoscaler of apps";
    const RESTART_COUNTER: &str = RESTARTS;
    type Memory = ();

    fn pace(&self) -> Pace<'_> {
        Pace {
            pause_max: self.scaling.flags.autoscale_interval,
            ..Pace::default()
        }
    }

    fn end_term(&self) {
        *self.scaling.autoscaler() = Autoscaler::default();
    }

    async fn round(&self, cx: &RoundContext, (): &mut ()) -> Result<NextRound, EngineError> {
        let leader = &cx.leader;
        let measurements = self.measure(leader).await;
        // Held until the commit, so that no request replaces an app while its instance count is decided.
        let _engine_guard = self.services.engine.lock().await;
        let Some(now) = leader.consensus.cluster_time() else {
            return Ok(NextRound::AfterPause);
        };
        let catalog = self.services.catalog(&leader.consensus);
        let writes =
            self.scaling
                .autoscaler()
                .round(&catalog, &measurements, now, leader.clock.wall());
        for writes in split_into_batches(writes, WRITES_MAX, document::size) {
            cx.commit(Command::WriteDocuments(WriteDocuments { writes }))
                .await?;
        }
        Ok(NextRound::AfterPause)
    }
}

impl AutoscaleRounds {
    async fn measure(&self, leader: &Leader) -> Measurements {
        let (queries, agents) = sources(&self.services.catalog(&leader.consensus));
        let applied = leader.state();
        let answer = |query: String| async move {
            let result = match &self.scaling.prometheus {
                Some(prometheus) => prometheus.query(&query).await,
                None => Err(QueryError::NotConfigured),
            };
            (query, result)
        };
        let answering = stream::iter(queries)
            .map(answer)
            .buffer_unordered(QUERIES_MAX)
            .collect();
        let (answers, containers_by_agent) = tokio::join!(
            answering,
            statistics::read_all(&self.http, &applied.state, statistics::CONTAINERS, agents)
        );
        let readings_by_agent = containers_by_agent.into_iter().map(|(id, containers)| {
            let readings = containers
                .map(cpu_readings)
                .map_err(|error| StatisticsError(error.to_string()));
            (id, readings)
        });
        Measurements {
            queries: answers,
            agents: readings_by_agent.collect(),
        }
    }
}

/// The CPU time that each instance of an app has used, by executor id. Containers of other frameworks are left out.
fn cpu_readings(containers: Vec<Container>) -> BTreeMap<String, CpuReading> {
    let instances = containers
        .into_iter()
        .filter(|it| SERVICES.has_id(&it.framework_id));
    instances
        .filter_map(|container| {
            let reading = CpuReading {
                timestamp: container.statistics.timestamp,
                used: container.statistics.cpu_seconds()?,
            };
            Some((container.executor_id, reading))
        })
        .collect()
}
