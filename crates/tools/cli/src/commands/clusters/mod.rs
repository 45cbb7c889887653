//! Several clusters: the `regency cluster` commands, and the flag `--cluster` of the others.
//!
//! The home cluster is the one at `--masters`. Its masters forward requests to the other clusters, its peers.

mod differences;
mod fan_out;
mod list;
mod selection;
mod suggestions;

use std::process::ExitCode;

pub(crate) use self::selection::ClusterSelection;
pub(super) use self::selection::{home_name, is_home};
pub(super) use self::suggestions::set_suggested_cluster;
pub(crate) use self::suggestions::with_cluster_flag;
use super::QueryFlags;
use super::execute::block_on;

/// Subcommands of `regency cluster`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum ClusterCommand {
    /// List the clusters with leader, version, free room and problems; an unreachable one with the age of its last answer.
    List(QueryFlags),
}

pub(crate) fn run(command: ClusterCommand) -> anyhow::Result<ExitCode> {
    let ClusterCommand::List(common) = command;
    block_on(list::show(&common))
}
