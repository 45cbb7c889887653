//! The metrics of the port for agents.

pub(crate) const REASON: &str = "reason";

regency_telemetry::catalogue! {
    /// All of them.
    pub const METRICS;

    /// Open connections to the port for agents.
    CONNECTIONS = "regency_master_agent_connections", FromZero, Process;
    /// How many of them the limit of open files allows.
    CONNECTIONS_LIMIT = "regency_master_agent_connections_limit", Gauge, Process;
    /// Connections to the port for agents that wait for their turn.
    CONNECTIONS_WAITING = "regency_master_agent_connections_waiting", FromZero, Process;
    /// Connections to the port for agents that were closed unread: the agent had given up, or the limit was reached.
    CONNECTIONS_DROPPED = "regency_master_agent_connections_dropped_total", Counter, Process,
        [REASON => ["abandoned", "open_files"]];
    /// Connections to the port for agents that have not finished their TLS handshake.
    HANDSHAKES = "regency_master_agent_handshakes", FromZero, Process;
    /// Times that `--agent-handshakes-max` was reached, so that further connections had to wait.
    HANDSHAKES_FULL = "regency_master_agent_handshakes_full_total", Counter, Process;
}
