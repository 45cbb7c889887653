//! Prometheus metrics of the master's gRPC ports: agent connections, handshakes, message memory.

pub(crate) const REASON: &str = "reason";

regency_telemetry::catalogue! {
    /// The metrics of this crate.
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
    /// Calls and connections at the port for agents that were closed after `--agent-handshake-timeout`.
    HANDSHAKE_TIMEOUTS = "regency_master_agent_handshake_timeouts_total", Counter, Process;
    /// Memory of the large messages that are in progress at the ports for agents and for masters; each port may take
    /// `--request-memory-bytes-max`.
    MESSAGE_MEMORY = "regency_master_message_memory_bytes", FromZero, Process, ["port" => ["agent", "raft"]];
    /// Messages of agents or masters that were refused for their size, for lack of that memory, or for being slow.
    MESSAGES_REFUSED = "regency_master_messages_refused_total", Counter, Process;
    /// Times that `--agent-handshakes-max` was reached, so that further connections had to wait.
    HANDSHAKES_FULL = "regency_master_agent_handshakes_full_total", Counter, Process;
}
