//! The metrics of peer clusters: other Regency clusters, to which this one passes requests and runs of jobs.

use regency_telemetry::Gauges;

use super::RESULT;

regency_telemetry::catalogue! {
    /// The metrics of this file.
    pub(crate) const METRICS;
    /// Time for which this master's polls of a peer cluster have failed; 0 while it answers.
    SILENCE = "regency_master_peer_cluster_silent_seconds", Gauge, Process, ["peer"];
    /// Requests and streams that are being passed on to a peer cluster; see `--peer-requests-max`.
    OPEN_REQUESTS = "regency_master_peer_cluster_open_requests", Gauge, Process, ["peer"];
    /// Unfinished runs of this cluster that are placed in a peer.
    PLACED_RUNS = "regency_master_peer_cluster_placed_runs", Gauge, Process, ["peer"];
    /// Runs of a peer cluster here; see `--peer-runs-max`.
    GUEST_RUNS = "regency_master_peer_cluster_guest_runs", Gauge, Process, ["peer"];
    /// Requests below `/clusters/NAME` for a peer.
    REQUESTS = "regency_master_peer_cluster_requests_total", Counter, Process,
        [RESULT => ["answered", "refused", "unreachable"]];
}

/// The statistics of the link to one peer.
pub(crate) struct LinkStats<'a> {
    pub(crate) name: &'a str,
    pub(crate) silent_seconds: f64,
    pub(crate) n_requests: usize,
}

pub(crate) fn count_request(result: &'static str) {
    ::metrics::counter!(REQUESTS, RESULT => result).increment(1);
}

/// The gauges, in Prometheus' text format.
pub(crate) fn text(links: &[LinkStats<'_>], jobs: &regency_jobs::Catalog) -> String {
    let mut text = Gauges::new(METRICS);
    text.write(
        SILENCE,
        links.iter().map(|link| ([link.name], link.silent_seconds)),
    );
    text.write(
        OPEN_REQUESTS,
        links
            .iter()
            .map(|link| ([link.name], link.n_requests as f64)),
    );
    text.write(
        PLACED_RUNS,
        links
            .iter()
            .map(|link| ([link.name], jobs.n_placed(link.name) as f64)),
    );
    text.write(
        GUEST_RUNS,
        jobs.guest_counts()
            .map(|(home_cluster, count)| ([home_cluster], count as f64)),
    );
    text.into_text()
}
