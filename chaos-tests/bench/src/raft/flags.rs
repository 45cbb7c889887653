//! Command-line flags shared by all `regency-bench raft` commands.

use std::path::PathBuf;

use regency_raft_store::Profile;

use super::system::System;
use super::table;

/// The systems to measure, their data directory, and the output format.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct CommonFlags {
    /// Systems to measure, one after the other. Those that are not installed are skipped.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "sled,segment,etcd,etcd-tuned"
    )]
    pub(crate) systems: Vec<System>,

    /// Parent of the members' data directories; choose one on the disk to be measured. Defaults to the directory for
    /// temporary files.
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) dir: Option<PathBuf>,

    /// Timing profile of the systems `sled` and `segment`: fast, lan or wan. Use wan if leaders change on a busy machine.
    #[arg(long, value_name = "PROFILE", default_value_t)]
    pub(crate) timing: Profile,

    /// Use mutual TLS between the members of every system. The load generator connects without TLS.
    #[arg(long)]
    pub(crate) tls: bool,

    /// Print JSON instead of tables.
    #[arg(long)]
    pub(crate) json: bool,
}

impl CommonFlags {
    pub(crate) fn dir(&self) -> PathBuf {
        self.dir.clone().unwrap_or_else(std::env::temp_dir)
    }

    /// Returns the installed systems, in the order given. Prints which ones are missing.
    pub(crate) fn systems(&self) -> Vec<System> {
        let mut installed = Vec::new();
        for &system in &self.systems {
            match system.missing() {
                Some(what) => table::progress(format_args!("{what}")),
                None => installed.push(system),
            }
        }
        installed
    }
}
