//! Prometheus metrics of stable ports and VIPs.

/// Label of [`RESETS`].
pub(crate) const REASON: &str = "reason";

regency_telemetry::catalogue! {
    /// The metrics of this crate.
    pub const METRICS;

    /// 1 while another discovery of this cluster serves the stable ports of this machine.
    STANDBY = "regency_forwarder_standby", FromZero, Process;
    /// Listening sockets: one for each stable port and address.
    LISTENERS = "regency_forwarder_listeners", FromZero, Process;
    /// Stable ports that cannot be bound on some address.
    UNBOUND_PORTS = "regency_forwarder_unbound_ports", FromZero, Process;
    /// Docker networks on whose gateways the stable ports listen.
    GATEWAYS = "regency_forwarder_gateways", FromZero, Process;
    /// Open connections through stable ports.
    CONNECTIONS = "regency_forwarder_connections", FromZero, Process;
    /// Connections that `--forward-max-connections` and the limit of open files allow.
    CONNECTIONS_MAX = "regency_forwarder_connections_max", FromZero, Process;
    /// Connections that stable ports admitted.
    ADMITTED = "regency_forwarder_admitted_total", Counter, Process;
    /// Connections that were reset: `foreign_client` came to a gateway from outside its network, `peer` was broken by
    /// client or instance.
    RESETS = "regency_forwarder_resets_total", Counter, Process,
        [REASON => ["total_limit", "port_limit", "foreign_client", "no_backend", "idle", "peer"]];
    /// Attempts to connect to an instance that failed or timed out.
    CONNECT_FAILURES = "regency_forwarder_connect_failures_total", Counter, Process;
    /// Data forwarded in both directions.
    FORWARDED_BYTES = "regency_forwarder_forwarded_bytes_total", Counter, Process;
    /// Data that waits for slow receivers.
    BUFFERED_BYTES = "regency_forwarder_buffered_bytes", FromZero, Process;
    /// VIPs whose rules are installed.
    VIPS = "regency_forwarder_vips", FromZero, Process;
    /// Times that the rules of VIPs were found changed or removed.
    VIP_REPAIRS = "regency_forwarder_vip_repairs_total", Counter, Process;
}
