//! The metrics of a port that limits handshakes, which is that for agents.

regency_telemetry::catalogue! {
    /// All of them.
    pub const METRICS;

    /// Connections to the port for agents that have not finished their TLS handshake.
    HANDSHAKES = "regency_master_agent_handshakes", FromZero, Process;
    /// Times that `--agent-handshakes-max` was reached, so that further connections had to wait.
    HANDSHAKES_FULL = "regency_master_agent_handshakes_full_total", Counter, Process;
}
