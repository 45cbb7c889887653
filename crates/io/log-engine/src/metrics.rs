//! Prometheus metrics of the log engines: sync latency, repairs, rebuilds.

use std::time::Duration;

use metrics::{counter, histogram};

/// Label of [`LOG_REPAIRS`].
const PART: &str = "part";

regency_telemetry::catalogue! {
    /// All of them.
    pub const METRICS;

    /// Time of one sync of the log to disk.
    SYNC_SECONDS = "regency_raft_log_sync_seconds", Histogram, Process;
    /// Repairs of the log when it was opened: of an incomplete entry at its end, or of one of two equal slots with
    /// vote and markers.
    LOG_REPAIRS = "regency_raft_log_repairs_total", Counter, Process, [PART => ["tail", "meta"]];
    /// Rebuilds of the log's database because its file had become too large.
    LOG_REBUILDS = "regency_raft_log_rebuilds_total", Counter, Process;
}

pub(crate) fn record_sync(took: Duration) {
    histogram!(SYNC_SECONDS).record(took);
}

pub(crate) fn count_repair(part: &'static str) {
    counter!(LOG_REPAIRS, PART => part).increment(1);
}

pub(crate) fn count_rebuild() {
    counter!(LOG_REBUILDS).increment(1);
}
