//! The metrics of services. No label names an app, since their number has no bound; the list of problems does.

use std::collections::BTreeMap;

use regency_services::engine::{LaunchHold, WaitingApps};
use regency_services::{Catalog, Rights, Unrestricted};
use regency_state::State;
use regency_telemetry::Gauges;
use regency_types::WallTime;
use regency_workload::stable_ports;

use crate::metrics::REASON;

const STATE: &str = "state";
const APP_STATES: [&str; 4] = ["ok", "degraded", "down", "suspended"];
const INSTANCE_STATES: [&str; 5] = ["wanted", "staged", "running", "serving", "unhealthy"];
const WAIT_REASONS: [&str; 4] = ["offers", "backoff", "dependency", "refused"];

regency_telemetry::catalogue! {
    /// The metrics of services.
    pub(crate) const METRICS;

    /// Apps of which all wanted instances serve (`ok`), some (`degraded`) or none (`down`), and apps that are
    /// scaled to 0 (`suspended`).
    APPS = "regency_cluster_services", Gauge, Cluster, [STATE => APP_STATES];
    /// Instances of all apps. `serving` ones pass their checks and have run for their minimum uptime; they and `unhealthy` are part of `running`.
    INSTANCES = "regency_cluster_service_instances", Gauge, Cluster, [STATE => INSTANCE_STATES];
    /// Running deployments; see `--max-running-deployments`.
    DEPLOYMENTS = "regency_cluster_deployments", Gauge, Cluster;
    /// For how long the oldest deployment has been running; 0 without any.
    DEPLOYMENT_AGE = "regency_cluster_deployment_oldest_seconds", Gauge, Cluster;
    /// Documents in the replicated state: versions of apps, groups, deployments, jobs and runs.
    DOCUMENTS = "regency_cluster_documents", Gauge, Cluster;
    /// Size of all documents.
    DOCUMENT_BYTES = "regency_cluster_documents_bytes", Gauge, Cluster;
    /// How full the store of services is, by number or by size, whichever is more.
    DOCUMENTS_USED = "regency_cluster_documents_used_ratio", Gauge, Cluster;
    /// Instances that are not launched yet, by what they wait for; `/v2/queue` has the details.
    WAITING = "regency_master_service_instances_waiting", Gauge, Leader, [REASON => WAIT_REASONS];
    /// Documents that the leader cannot read, and apps that the engine failed on; its `/v2/info?embed=setAside` names them.
    SET_ASIDE = "regency_master_services_set_aside", Gauge, Leader;
    /// Restarts of the service engine within a term.
    ENGINE_RESTARTS = "regency_master_service_engine_restarts_total", Counter, Process;
    /// Time that the service engine takes to decide a round.
    ROUND_SECONDS = "regency_master_service_round_seconds", Histogram, Process;
    /// Open streams of `/v2/events`; see `--max-service-event-streams`.
    STREAMS = "regency_master_service_event_streams", Gauge, Process;
    /// Size of the events that are kept; see `--service-events-kept-bytes`.
    EVENTS_KEPT = "regency_master_service_events_kept_bytes", Gauge, Process;
    /// Times that a client of `/v2/events` needed events that were no longer kept.
    EVENT_GAPS = "regency_master_service_event_gaps_total", Counter, Process;
    /// Stable ports of upstreams and VIPs; see `--stable-ports`.
    STABLE_PORTS = "regency_cluster_stable_ports", Gauge, Cluster;
    /// Open streams of `/regency/endpoints`; see `--max-endpoint-streams`.
    ENDPOINT_STREAMS = "regency_master_endpoint_streams", Gauge, Process;
    /// Size of the changes of endpoints that are kept; see `--endpoint-changes-kept-bytes`.
    ENDPOINT_CHANGES_KEPT = "regency_master_endpoint_changes_kept_bytes", Gauge, Process;
    /// Streams of endpoints that were ended because they fell behind, or this master heard no leader.
    ENDPOINT_GAPS = "regency_master_endpoint_streams_ended_total", Counter, Process;
}

/// The services at the moment of a scrape.
pub(crate) struct ServicesSample<'a> {
    pub(crate) catalog: &'a Catalog,
    pub(crate) state: &'a State,
    pub(crate) is_leader: bool,
    /// The launch queue after the engine's last round.
    pub(crate) waiting: &'a WaitingApps,
    /// Apps that the engine failed on.
    pub(crate) n_set_aside: usize,
    pub(crate) n_streams: usize,
    pub(crate) events_kept_bytes: usize,
    pub(crate) n_endpoint_streams: usize,
    pub(crate) endpoint_changes_bytes: usize,
}

/// The gauges, in Prometheus' text format.
pub(crate) fn text(sample: &ServicesSample<'_>) -> String {
    let catalog = sample.catalog;
    let state = sample.state;

    let (apps, instances) = count_apps_and_instances(catalog);
    let waiting = count_waiting_instances(sample.waiting);
    let nan_unless_leader = |n: usize| if sample.is_leader { n as f64 } else { f64::NAN };
    let deployments = catalog.deployments(&Unrestricted);
    let oldest_deployment_age = deployments
        .first()
        .map(|it| state.now().since(it.began).to_std());
    let n_documents = state.n_documents() as f64;
    let bytes = state.documents_bytes() as f64;

    let mut text = Gauges::new(METRICS);
    text.write(APPS, series_by_label(APP_STATES, apps.map(f64::from)));
    text.write(
        INSTANCES,
        series_by_label(INSTANCE_STATES, instances.map(|n| n as f64)),
    );
    text.write(
        WAITING,
        series_by_label(WAIT_REASONS, waiting.map(nan_unless_leader)),
    );
    for (name, value) in [
        (DEPLOYMENTS, deployments.len() as f64),
        (
            DEPLOYMENT_AGE,
            oldest_deployment_age.unwrap_or_default().as_secs_f64(),
        ),
        (DOCUMENTS, n_documents),
        (DOCUMENT_BYTES, bytes),
        (DOCUMENTS_USED, documents_used_ratio(catalog)),
        (
            SET_ASIDE,
            nan_unless_leader(sample.n_set_aside + catalog.unreadable().count()),
        ),
        (STREAMS, sample.n_streams as f64),
        (EVENTS_KEPT, sample.events_kept_bytes as f64),
        (
            STABLE_PORTS,
            state.documents(stable_ports::KIND.prefix).count() as f64,
        ),
        (ENDPOINT_STREAMS, sample.n_endpoint_streams as f64),
        (ENDPOINT_CHANGES_KEPT, sample.endpoint_changes_bytes as f64),
    ] {
        text.write(name, [([], value)]);
    }
    text.into_text()
}

/// The numbers of apps, in the order of `APP_STATES`, and of their instances, in the order of `INSTANCE_STATES`.
fn count_apps_and_instances(
    catalog: &Catalog,
) -> ([u32; APP_STATES.len()], [usize; INSTANCE_STATES.len()]) {
    let mut apps = [0; APP_STATES.len()];
    let mut instances = [0; INSTANCE_STATES.len()];
    for (service, definition) in catalog.apps(&Unrestricted) {
        let target = definition.app.instances as usize;
        let counts = service.counts();
        let [ok, degraded, down, suspended] = &mut apps;
        if target == 0 {
            *suspended += 1;
        } else if counts.serving == 0 {
            *down += 1;
        } else if counts.serving < target {
            *degraded += 1;
        } else {
            *ok += 1;
        }
        let [wanted, staged, running, serving, unhealthy] = &mut instances;
        *wanted += target;
        *staged += counts.staged;
        *running += counts.running;
        *serving += counts.serving;
        *unhealthy += counts.unhealthy;
    }
    (apps, instances)
}

/// The numbers of instances that are not launched yet, in the order of `WAIT_REASONS`.
fn count_waiting_instances(apps: &WaitingApps) -> [usize; WAIT_REASONS.len()] {
    let mut waiting = [0; WAIT_REASONS.len()];
    for demand in apps.queue() {
        let [offers, backoff, dependency, refused] = &mut waiting;
        let count = match demand.hold {
            None => offers,
            Some(LaunchHold::Backoff { .. }) => backoff,
            Some(LaunchHold::Dependency(_) | LaunchHold::BeforeDeploy) => dependency,
            Some(LaunchHold::Refused(_)) => refused,
        };
        *count += demand.n_wanted();
    }
    waiting
}

/// The fill level of the store of services.
fn documents_used_ratio(catalog: &Catalog) -> f64 {
    catalog
        .store_usage()
        .total()
        .ratio(catalog.store_capacity().size)
}

/// Counts apps by status, omitting statuses that no app has.
pub(crate) fn status_counts(
    catalog: &Catalog,
    rights: &dyn Rights,
    now: WallTime,
) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for (service, _) in catalog.apps(rights) {
        *counts.entry(service.status(now).name()).or_default() += 1;
    }
    counts
}

/// The series of a gauge with one label: pairs each value of the label with the number at the same position.
pub(super) fn series_by_label<const N: usize>(
    labels: [&str; N],
    values: [f64; N],
) -> impl Iterator<Item = ([&str; 1], f64)> {
    labels.map(|label| [label]).into_iter().zip(values)
}
