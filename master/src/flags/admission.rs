//! Flags of how much work a leader takes from its agents at once.

/// The defaults are right for nearly everybody.
#[derive(Debug, Clone, Copy, clap::Args)]
pub struct AdmissionFlags {
    /// Agents that attach at the same time; further ones wait for a second, and are then told when to come back.
    #[arg(long, default_value_t = 256, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub max_attaching_agents: u32,

    /// Agents whose reports are committed at the same time; further ones wait, and fewer offers are made.
    /// `--max-in-flight-bytes` bounds their size.
    #[arg(long, default_value_t = 256, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub max_reporting_agents: u32,
}
