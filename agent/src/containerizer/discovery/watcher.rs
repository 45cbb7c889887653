//! Polling of the discovery. On a machine that runs none, a poll is one refused connection.
//!
//! The *discovery* is the `regency discovery` process on the agent's machine. It forwards connections to apps from
//! fixed local ports (*stable ports*) and virtual IP addresses (*VIPs*). The *upstreams* of a task are the apps that it
//! calls through stable ports. A *gateway* is this machine's address on a Docker bridge.
//!
//! Two loops run: one keeps the report for the masters up to date, and one sends the gateways of running containers to
//! each new discovery process.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use prost::Message;
use regency_forwarder::link::Request;
use regency_wire::{upstreams, v1};
use tokio::sync::{Notify, mpsc, oneshot};

use super::record;
use super::tracker::ReportTracker;
use crate::containerizer::docker::{arguments, gateway};
use crate::containerizer::launcher::LaunchContext;
use crate::metrics;
use crate::state::discovery::{DiscoveryReport, NoticeKind};
use crate::state::view::{View, ViewRequest};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Between attempts to request the gateways of running containers.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

struct Watcher {
    context: Arc<LaunchContext>,
    view_requests: mpsc::Sender<ViewRequest>,
    /// Notified when a new discovery process responds, and to retry gateways that were not accepted.
    gateways_outdated: Notify,
}

/// Restores the last report immediately, and returns a task that runs until the agent ends.
pub(crate) fn watch(
    context: Arc<LaunchContext>,
    view_requests: mpsc::Sender<ViewRequest>,
) -> impl Future<Output = ()> {
    match record::read(&context.paths.discovery()) {
        Ok(unbound_ports) => context.discovery.status.set_report(DiscoveryReport {
            unbound_ports,
            ..DiscoveryReport::default()
        }),
        Err(error) => tracing::warn!(%error, "cannot read the last status of discovery"),
    }
    let watcher = Watcher {
        context,
        view_requests,
        gateways_outdated: Notify::new(),
    };
    async move {
        tokio::join!(watcher.poll(), watcher.restore_gateways());
    }
}

impl Watcher {
    async fn poll(&self) {
        let client = &self.context.discovery;
        let mut tracker = ReportTracker::new(client.status.report(), Instant::now());
        let mut last_process = None;
        loop {
            let status_request = Request::default();
            let poll = client.query(&status_request).await;
            if let Ok(response) = &poll
                && last_process != Some(response.instance)
            {
                last_process = Some(response.instance);
                self.gateways_outdated.notify_one();
            }
            let is_attached_to_master = client.status.attachment().is_attached;
            let mut report = tracker.observe(poll, is_attached_to_master, Instant::now());
            // Notices report problems to operators. A missing discovery is no problem while no task needs it, and
            // `Missing` is then the only notice.
            if report.notices.contains_key(&NoticeKind::Missing)
                && !self.any_task_has_upstreams().await
            {
                report.notices.clear();
            }
            self.publish(report).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Applies a changed report: updates metrics and status, logs new notices, and stores changed ports.
    async fn publish(&self, report: DiscoveryReport) {
        let status = &self.context.discovery.status;
        let previous = status.report();
        if report == previous {
            return;
        }
        for kind in NoticeKind::ALL {
            let text = report.notices.get(&kind);
            ::metrics::gauge!(metrics::DISCOVERY_NOTICES, metrics::KIND => kind.name())
                .set(u8::from(text.is_some()));
            if text.is_some() && !previous.notices.contains_key(&kind) {
                tracing::warn!(runbook = kind.name(), cause = text, "discovery impaired");
            }
        }
        status.set_report(report.clone());
        if report.unbound_ports != previous.unbound_ports {
            // The stable ports that the discovery cannot bind; `None` if there is no usable discovery.
            let ports = report.unbound_ports.as_deref();
            tracing::info!(is_usable = ports.is_some(), "status of discovery changed");
            if let Err(error) = record::write(self.context.paths.discovery(), ports).await {
                tracing::warn!(%error, "cannot store the status of discovery");
            }
            // The snapshot that this returns is not needed. Requesting it wakes the agent's event loop, which then
            // sends the changed report to the masters.
            self.request_view().await;
        }
    }

    /// Whether any task has upstreams.
    async fn any_task_has_upstreams(&self) -> bool {
        // This flag caches the answer "no", so that the tasks are not decoded at each poll. The launch of a task with
        // upstreams clears it. It is set before the search, and cleared again if the search finds such a task.
        // Otherwise a launch during the search could have its change to the flag overwritten.
        let is_known_unneeded = &self.context.discovery.is_known_unneeded;
        let has_cached_answer = is_known_unneeded.swap(true, Ordering::SeqCst);
        if has_cached_answer {
            return false;
        }
        let is_needed = self.active_tasks().await.any(|task| has_upstreams(&task));
        if is_needed {
            is_known_unneeded.store(false, Ordering::SeqCst);
        }
        is_needed
    }

    /// Sends the gateways of active tasks to each new discovery process, and retries until all are accepted. A standby
    /// discovery that takes over, or a discovery with a new work directory, knows none.
    async fn restore_gateways(&self) {
        let Some(docker) = &self.context.docker else {
            return;
        };
        let client = &self.context.discovery;
        loop {
            self.gateways_outdated.notified().await;
            let tasks = self
                .active_tasks()
                .await
                .filter(|task| client.has_vips() || has_upstreams(task));
            let networks = BTreeSet::from_iter(tasks.filter_map(arguments::network_name));
            let mut is_complete = true;
            for network in networks {
                is_complete &=
                    gateway::register_with_discovery(client, &docker.client, &network).await;
            }
            if !is_complete {
                tokio::time::sleep(RETRY_INTERVAL).await;
                self.gateways_outdated.notify_one();
            }
        }
    }

    /// The tasks that have not ended. One that cannot be decoded never starts.
    async fn active_tasks(&self) -> impl Iterator<Item = v1::TaskInfo> {
        let tasks = self
            .request_view()
            .await
            .map(|view| view.durable.tasks)
            .unwrap_or_default();
        let active = tasks
            .into_values()
            .filter(|task| !task.latest_state.is_terminal());
        active.filter_map(|task| v1::TaskInfo::decode(&task.launch.task_info[..]).ok())
    }

    /// Requests a snapshot of the state from the agent's event loop; `None` when the agent ends.
    async fn request_view(&self) -> Option<View> {
        let (request, view) = oneshot::channel();
        self.view_requests.send(request).await.ok()?;
        view.await.ok()
    }
}

fn has_upstreams(task: &v1::TaskInfo) -> bool {
    upstreams::from_task(task).is_ok_and(|upstreams| !upstreams.is_empty())
}
