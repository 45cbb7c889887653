//! The profiles of the generator. Each has its own seeds, so a new one changes no other history.

use std::fmt;

use clap::ValueEnum;

use super::definitions::{ALL_POOLS, POOLS, SHARED_POOLS};

/// A family of histories.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// All features and faults together.
    Mixed,
    /// An app with volumes that is removed and created again between backups and restores.
    Databases,
    /// Apps, jobs and an outside framework in shared pools, on a full cluster.
    Contention,
    /// Arrays and gangs of all sizes in three pools.
    Preemption,
    /// Tasks of one cpu in three pools, second by second.
    Guarantees,
    /// Bidders of which one raises its bid.
    Bids,
    /// Bidders under leaders that change between any two rounds.
    Charges,
    /// An app with one damaged field.
    DamagedApps,
    /// A workflow with conditions that is started, stopped and retried in parts, beside jobs that cannot run.
    Workflows,
    /// Arrays with retries, timeouts and a parallelism, and a schedule. Clients repeat submissions, proposals overtake
    /// each other, and the leader's clock jumps.
    Runs,
    /// The histories of `mixed`, with upstreams, VIPs, routes and shutdown delays. A fifth of `applications` and of
    /// `together` has them too.
    Discovery,
    /// Upgrades with migrations, canaries and sidecars, and an app on every agent, under all faults.
    Applications,
    /// Three peer clusters whose runs overflow, under partitions, failovers and restores.
    Clusters,
    /// The histories of `mixed`, on machines that fall sick and recover.
    Sickness,
    /// Applications and jobs on a crowded cluster, with rollbacks, drains and maintenance. The database competes for cpus,
    /// memory is scarce, and processes are slow to stop.
    Together,
    /// The histories of `mixed` with default delays after failures. Their faults then last for hours, beside an app that
    /// serves briefly and crashes.
    Lasting,
    /// The histories of `mixed`, in which an external volume makes an app single instead of the label.
    ExternalVolumes,
}

impl Profile {
    /// Whether machines, processes and the log fail. Otherwise the steps before the first wait build the cluster that
    /// the rules of the profile assume.
    pub(super) const fn has_faults(self) -> bool {
        matches!(
            self,
            Self::Mixed
                | Self::Databases
                | Self::Contention
                | Self::Workflows
                | Self::Runs
                | Self::Discovery
                | Self::Applications
                | Self::Clusters
                | Self::Sickness
                | Self::ExternalVolumes
                | Self::Together
                | Self::Lasting
        )
    }

    /// The pools that its histories may set.
    pub(super) const fn pools(self) -> &'static [&'static str] {
        match self {
            Self::Mixed
            | Self::Databases
            | Self::Discovery
            | Self::Applications
            | Self::Sickness
            | Self::ExternalVolumes
            | Self::Together
            | Self::Lasting => &POOLS,
            Self::Contention => &SHARED_POOLS,
            _ => &ALL_POOLS,
        }
    }

    /// Whether an `AppSpec` or `JobSpec` describes each workload in full, which the common checkers and the repairs need.
    pub(super) const fn has_known_workloads(self) -> bool {
        !matches!(self, Self::DamagedApps | Self::Workflows | Self::Runs)
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().unwrap().get_name())
    }
}
