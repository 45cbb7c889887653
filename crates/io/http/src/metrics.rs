//! Prometheus metrics of the HTTP server: open connections and their limits.

regency_telemetry::catalogue! {
    /// The metrics of this crate.
    pub const METRICS;

    /// Open HTTP connections.
    CONNECTIONS = "regency_http_connections", FromZero, Process;
    /// The flag `--http-connections-max`.
    CONNECTIONS_MAX = "regency_http_connections_max", Gauge, Process;
    /// Memory of the responses that clients have not read yet.
    UNREAD_BYTES = "regency_http_unread_bytes", FromZero, Process;
    /// The flag `--http-unread-bytes-max`.
    UNREAD_BYTES_MAX = "regency_http_unread_bytes_max", Gauge, Process;
    /// Connections that were closed for `--http-connections-max`, `--http-header-bytes-max` or `--http-unread-bytes-max`.
    OVER_LIMIT = "regency_http_over_limit_total", Counter, Process, ["limit" => ["connections", "header_bytes", "unread_bytes"]];
}
