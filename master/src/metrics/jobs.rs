//! The Prometheus metrics of jobs: their definitions, and the current values of the gauges.
//!
//! No label contains the name of a job, because the number of jobs has no bound. Operators find the names of the jobs
//! that need attention at `/regency/problems`.

use regency_jobs::Catalog;
use regency_telemetry::Gauges;
use regency_types::WallTime;
use regency_workload::store::StoreSize;

use crate::metrics::RESULT;
use crate::metrics::services::series_by_label;

const STATE: &str = "state";
/// The states of unfinished runs. Their order must match that of the array `unfinished` in `Catalog::counts`.
const STATES: [&str; 4] = ["waiting", "held", "running", "stopping"];
const RESULTS: [&str; 2] = ["succeeded", "failed"];

regency_telemetry::catalogue! {
    /// The metrics of jobs.
    pub(crate) const METRICS;

    /// Jobs that are defined.
    JOBS = "regency_cluster_jobs", Gauge, Cluster;
    /// Jobs whose schedules are paused.
    PAUSED = "regency_cluster_jobs_paused", Gauge, Cluster;
    /// The largest outputs of a run that is kept; see `--job-output-bytes-max`.
    OUTPUT_BYTES = "regency_cluster_job_output_largest_bytes", Gauge, Cluster;
    /// Runs that have not ended. `held` ones wait for an operator after a restore.
    RUNS = "regency_cluster_job_runs", Gauge, Cluster, [STATE => STATES];
    /// Runs that have ended, of the jobs that are defined; `failed` includes those that timed out or were stopped.
    RUNS_ENDED = "regency_cluster_job_runs_ended", Gauge, Cluster, [RESULT => RESULTS];
    /// Tasks of runs.
    ATTEMPTS = "regency_cluster_job_attempts", Gauge, Cluster;
    /// Due times that started no run, of the schedules that are defined.
    MISSED = "regency_cluster_job_due_times_missed", Gauge, Cluster;
    /// The age of the oldest run that has launched nothing yet, except in backfills; 0 without any.
    WAIT_AGE = "regency_cluster_job_wait_oldest_seconds", Gauge, Cluster;
    /// Documents in the job store; see `--job-store-documents-max`.
    STORE_DOCUMENTS = "regency_cluster_job_store_documents", Gauge, Cluster;
    /// Size of the job store, with the room that unfinished runs reserve; see `--job-store-bytes-max`.
    STORE_BYTES = "regency_cluster_job_store_bytes", Gauge, Cluster;
    /// How full the job store is, by number or by size, whichever is more.
    STORE_USED = "regency_cluster_job_store_used_ratio", Gauge, Cluster;
    /// Runs that wait only for resources.
    QUEUED = "regency_master_job_runs_queued", Gauge, Leader;
    /// Restarts of the job engine within a term.
    ENGINE_RESTARTS = "regency_master_job_engine_restarts_total", Counter, Process;
    /// Time that the job engine takes to decide a round.
    ROUND_SECONDS = "regency_master_job_round_seconds", Histogram, Process;
    /// Transactions of the job engine that were refused and decided again, mostly because an offer had ended.
    TRANSACTIONS_REFUSED = "regency_master_job_transactions_refused_total", Counter, Process;
    /// Failed attempts whose stderr could not be fetched.
    STDERR_LOST = "regency_master_job_stderr_unavailable_total", Counter, Process;
}

/// The gauges, in Prometheus' text format. Only the leader knows `n_queued`.
pub(crate) fn text(
    catalog: &Catalog,
    capacity: StoreSize,
    n_queued: Option<usize>,
    now: WallTime,
) -> String {
    let counts = catalog.counts();
    let used = catalog.store_usage().total();
    let mut text = Gauges::new(METRICS);
    text.write(
        RUNS,
        series_by_label(STATES, counts.unfinished.map(|n| n as f64)),
    );
    text.write(
        RUNS_ENDED,
        series_by_label(RESULTS, [counts.succeeded as f64, counts.failed as f64]),
    );
    let waited_ms = counts
        .waiting_since
        .map_or(0, |since| now.0.saturating_sub(since.0));
    for (name, value) in [
        (JOBS, counts.jobs as f64),
        (PAUSED, counts.paused as f64),
        (OUTPUT_BYTES, counts.largest_outputs as f64),
        (ATTEMPTS, counts.attempts as f64),
        (MISSED, counts.missed as f64),
        (WAIT_AGE, waited_ms as f64 / 1000.0),
        (STORE_DOCUMENTS, used.documents as f64),
        (STORE_BYTES, used.bytes as f64),
        (STORE_USED, used.ratio(capacity)),
        (QUEUED, n_queued.map_or(f64::NAN, |n| n as f64)),
    ] {
        text.write(name, [([], value)]);
    }
    text.into_text()
}
