//! Flags for the retention of gone and unreachable agents in the registry, and for adoption after a restore.

use std::time::Duration;

use regency_leader_core::registry::RegistryLimits;
use regency_types::{ClusterId, DurationMs};

use super::duration::{duration, positive};

/// Garbage collection of gone and unreachable agents, under Mesos' names, and adoption.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Registry")]
pub struct RegistryFlags {
    /// Interval at which the leader removes old gone and unreachable agents from the registry.
    #[arg(long, default_value = "15mins", value_parser = positive, value_name = "TIME")]
    pub registry_gc_interval: Duration,

    /// Time for which a gone or unreachable agent stays in the registry. After it, an unreachable agent is removed
    /// permanently, unless it holds persistent volumes.
    #[arg(long, default_value = "2weeks", value_parser = duration, value_name = "TIME")]
    pub registry_max_agent_age: Duration,

    /// Maximum number of gone agents, and of unreachable agents, in the registry. The oldest are removed first. Those with
    /// persistent volumes stay, and do not count.
    #[arg(long, default_value_t = 102_400, value_name = "N")]
    pub registry_max_agent_count: u32,

    /// Takes over the agents of these clusters when they attach, with their tasks and volumes. Each restore makes a new
    /// cluster, and agents move automatically only to one that was restored from their own. So a second restore, or a
    /// return to the original cluster, needs this flag. A refused agent logs the id to give.
    #[arg(long, value_delimiter = ',', value_name = "CLUSTER_ID")]
    pub adopt_agents_of: Vec<ClusterId>,

    /// Time that a framework newer than the backup gets to subscribe after a restore, unless its failover timeout is
    /// longer. Then its tasks are killed.
    #[arg(long, default_value = "1hrs", value_parser = duration, value_name = "TIME")]
    pub recovered_framework_timeout: Duration,
}

impl RegistryFlags {
    pub(crate) fn limits(&self) -> RegistryLimits {
        let age = self.registry_max_agent_age.as_millis();
        RegistryLimits {
            max_age: DurationMs(u64::try_from(age).unwrap_or(u64::MAX)),
            max_count: usize::try_from(self.registry_max_agent_count).unwrap_or(usize::MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Cli {
        #[command(flatten)]
        registry: RegistryFlags,
    }

    #[test]
    fn without_flags_the_limits_are_those_of_mesos() {
        let program = Cli::try_parse_from(["master"]).expect("good flags");
        let limits = program.registry.limits();
        assert_eq!(limits.max_age, DurationMs::from_secs(14 * 24 * 3600));
        assert_eq!(limits.max_count, 102_400);
        let never = Cli::try_parse_from(["master", "--registry-gc-interval=0s"]);
        assert!(never.is_err_and(|e| e.to_string().contains("longer than nothing")));
    }
}
