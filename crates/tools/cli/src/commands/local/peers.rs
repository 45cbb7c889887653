//! The run of `regency local --clusters`: several supervised clusters with one output and one verdict.
//!
//! Each cluster reports into shared queues, with its *position* in the list of clusters. One printer waits until all
//! are ready, describes them, and then prints their events.

use std::time::Duration;

use anyhow::Context as _;
use futures::future::{join_all, select_all};
use regency_client::Http;
use regency_local::{
    CLUSTER_NAMES, Cluster, ClusterInfo, Event, Monitor, Reporter, RunOptions, Verdict,
};
use regency_operator::OperatorClient;
use serde_json::json;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::output::{OutputFormat, StdoutReporter};

/// The longest wait for masters to reach their peers, after all clusters are ready.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Queues the output of one cluster, since the description of all comes first.
#[derive(Debug)]
struct QueueReporter {
    position: usize,
    infos: mpsc::UnboundedSender<(usize, ClusterInfo)>,
    events: mpsc::UnboundedSender<QueuedEvent>,
}

#[derive(Debug)]
struct QueuedEvent {
    position: usize,
    at_ms: u64,
    event: Event,
}

// Sending fails only after a failed start, which has no output.
impl Reporter for QueueReporter {
    fn ready(&self, cluster: &ClusterInfo) {
        let _ = self.infos.send((self.position, cluster.clone()));
    }

    fn event(&self, at_ms: u64, event: &Event) {
        let _ = self.events.send(QueuedEvent {
            position: self.position,
            at_ms,
            event: event.clone(),
        });
    }

    fn refresh(&self, _: &Monitor) {}
}

/// Returns the worst verdict. An error of one cluster stops all.
pub(super) async fn run(
    clusters: Vec<Cluster>,
    options: &RunOptions,
    is_json: bool,
) -> anyhow::Result<Verdict> {
    let format = if is_json {
        OutputFormat::Json
    } else {
        OutputFormat::Lines
    };
    let names = &CLUSTER_NAMES[..clusters.len()];
    let outputs: Vec<_> = names
        .iter()
        .map(|name| StdoutReporter::new(format, Some(name)))
        .collect();
    let (infos, mut queued_infos) = mpsc::unbounded_channel();
    let (events, mut queued_events) = mpsc::unbounded_channel();
    let has_failed = &watch::Sender::new(false);
    let mut runs = Vec::new();
    for (position, cluster) in clusters.into_iter().enumerate() {
        let reporter = QueueReporter {
            position,
            infos: infos.clone(),
            events: events.clone(),
        };
        let cancelled = stdout_closed_or_run_failed(&outputs, has_failed);
        runs.push(async move {
            let result = regency_local::run(cluster, options, Box::new(reporter), cancelled).await;
            if result.is_err() {
                has_failed.send_replace(true);
            }
            result.with_context(|| format!("cluster {}", names[position]))
        });
    }
    // Now only the runs hold senders, so the printer ends when they do.
    drop((infos, events));

    let print = print_queued(&outputs, &mut queued_infos, &mut queued_events, is_json);
    let (results, ()) = tokio::join!(join_all(runs), print);
    let verdicts = results.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    let worst = [Verdict::Failed, Verdict::TooBusy]
        .into_iter()
        .find(|it| verdicts.contains(it));
    Ok(worst.unwrap_or(Verdict::Clean))
}

fn stdout_closed_or_run_failed(
    outputs: &[StdoutReporter],
    has_failed: &watch::Sender<bool>,
) -> impl Future<Output = ()> + use<> {
    let stdout_closed = select_all(outputs.iter().map(|it| Box::pin(it.closed())));
    let mut failures = has_failed.subscribe();
    async move {
        tokio::select! {
            _ = stdout_closed => {}
            _ = failures.changed() => {}
        }
    }
}

async fn print_queued(
    outputs: &[StdoutReporter],
    infos: &mut mpsc::UnboundedReceiver<(usize, ClusterInfo)>,
    events: &mut mpsc::UnboundedReceiver<QueuedEvent>,
    is_json: bool,
) {
    let Some(ready) = await_all_ready(infos, outputs.len()).await else {
        return;
    };
    if timeout(CONTACT_TIMEOUT, wait_until_peers_answer(&ready))
        .await
        .is_err()
    {
        tracing::warn!("peer cluster unreachable; see 'regency cluster list'");
    }
    print_ready(outputs, &ready, is_json);
    while let Some(queued) = events.recv().await {
        outputs[queued.position].event(queued.at_ms, &queued.event);
    }
}

/// The descriptions of all clusters, in the order of their positions. Returns `None` if the runs end before all are ready.
async fn await_all_ready(
    infos: &mut mpsc::UnboundedReceiver<(usize, ClusterInfo)>,
    n_clusters: usize,
) -> Option<Vec<ClusterInfo>> {
    let mut ready = Vec::new();
    while ready.len() < n_clusters {
        ready.push(infos.recv().await?);
    }
    ready.sort_by_key(|(position, _)| *position);
    Some(ready.into_iter().map(|(_, info)| info).collect())
}

/// Waits until every master has an answer of each peer, or until one cannot be asked.
async fn wait_until_peers_answer(clusters: &[ClusterInfo]) {
    for master in clusters.iter().flat_map(|it| &it.masters) {
        let client = OperatorClient::new(vec![master.http.clone()], Http::default());
        loop {
            match client.clusters().await {
                Ok(list) if list.body.clusters.iter().all(|it| it.error.is_none()) => break,
                Ok(_) => sleep(POLL_INTERVAL).await,
                Err(_) => return,
            }
        }
    }
}

/// Describes all clusters. In JSON that is one object: the first cluster, with the others under `peers`.
fn print_ready(outputs: &[StdoutReporter], clusters: &[ClusterInfo], is_json: bool) {
    if !is_json {
        for (output, cluster) in outputs.iter().zip(clusters) {
            output.ready(cluster);
        }
        return;
    }
    let mut objects = clusters.iter().zip(CLUSTER_NAMES).map(|(info, name)| {
        let mut object = json!(info);
        object["cluster"] = json!(name);
        object
    });
    let mut first = objects.next().unwrap_or_default();
    first["peers"] = objects.collect();
    outputs[0].print_json(&first);
}
