//! Flags that limit how many agents attach or report to the leader concurrently, and how long they may take.

use std::time::Duration;

use super::duration::positive;

/// Limits for agents. The defaults suit nearly all clusters.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct AdmissionFlags {
    /// Maximum number of agents that attach concurrently; further ones wait for a second, new agents for 15, and are
    /// then sent a retry delay.
    #[arg(long, default_value_t = 256, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub max_attaching_agents: u32,

    /// Maximum number of agents whose reports are committed concurrently; further ones wait, and fewer offers are made.
    /// `--max-in-flight-bytes` limits the size of the reports.
    #[arg(long, default_value_t = 256, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub max_reporting_agents: u32,

    /// Time that a connection to the agent port has, after TLS and its preface, to send a whole request to attach.
    #[arg(long, default_value = "10s", value_name = "TIME", value_parser = positive)]
    pub agent_handshake_timeout: Duration,

    /// Time for which an agent may confirm none of its pending commands before it gets no new tasks.
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = positive)]
    pub agent_outbox_stall_timeout: Duration,
}
