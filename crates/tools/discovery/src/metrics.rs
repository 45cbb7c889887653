//! Prometheus metrics of a discovery.

use regency_telemetry::catalogue::Metric;

regency_telemetry::catalogue! {
    /// The metrics of this crate.
    const METRICS;

    /// 1 while there is a list to answer from.
    HAS_LIST = "regency_discovery_has_list", FromZero, Process;
    /// 1 while no master has confirmed the list for `--stale-after`.
    STALE = "regency_discovery_stale", FromZero, Process;
    /// Time since a master last confirmed the list, or else since the start.
    SILENCE = "regency_discovery_silence_seconds", FromZero, Process;
    /// The log index of the list.
    INDEX = "regency_discovery_log_index", FromZero, Process;
    /// Endpoints in the list.
    ENDPOINTS = "regency_discovery_endpoints", FromZero, Process;
    /// Size of the last complete list from a master; see `--list-bytes-max`.
    LIST_BYTES = "regency_discovery_list_bytes", FromZero, Process;
    /// Streams from masters that failed to open, or ended.
    STREAM_FAILURES = "regency_discovery_stream_failures_total", Counter, Process,
        ["reason" => ["unavailable", "denied", "unsupported", "silent", "ended", "older", "other_cluster", "invalid", "too_large"]];
    /// Failures to read or write the list on disk.
    STORE_FAILURES = "regency_discovery_store_failures_total", Counter, Process, ["operation" => ["load", "save"]];
    /// Host names of masters, agents and schedulers without a known address.
    UNRESOLVED_HOSTS = "regency_discovery_unresolved_hosts", FromZero, Process;
    /// DNS messages received, by result.
    DNS_QUERIES = "regency_discovery_dns_queries_total", Counter, Process,
        ["result" => ["answered", "truncated", "no_data", "no_name", "failed", "refused", "malformed", "forwarded"]];
    /// DNS queries and connections that met a limit: a flag `--dns-…`, or the socket's receive buffer.
    DNS_OVER_LIMIT = "regency_discovery_dns_over_limit_total", Counter, Process,
        ["limit" => ["query_bytes", "client_rate", "receive_buffer", "connections", "idle_timeout", "forwards"]];
    /// Failures to receive from or send to a DNS client, and attempts at one of `--resolvers` that failed.
    DNS_IO_FAILURES = "regency_discovery_dns_io_failures_total", Counter, Process, ["peer" => ["client", "resolver"]];
    /// HTTP connections that were closed after a timeout.
    HTTP_CLOSED = "regency_discovery_http_connections_closed_total", Counter, Process,
        ["reason" => ["no_request", "idle", "unread"]];
}

/// All metrics of a discovery.
pub const CATALOGUE: &[&[Metric]] = &[
    METRICS,
    regency_forwarder::metrics::METRICS,
    regency_http::metrics::METRICS,
    regency_telemetry::build_info::METRICS,
    regency_telemetry::process::METRICS,
];
