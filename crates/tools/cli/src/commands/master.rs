//! The `regency master` command, which runs a master.

use std::process::ExitCode;

use regency_master::MasterFlags;

use crate::LogFlags;
use crate::mesos_variables::MesosVariables;
use crate::parent::ParentFlags;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    master: MasterFlags,
    #[command(flatten)]
    parent: ParentFlags,
}

/// Runs a master until it is stopped.
pub(crate) fn run(
    flags: Flags,
    logs: &LogFlags,
    variables: &MesosVariables,
) -> anyhow::Result<ExitCode> {
    let no_cleanup = || {};
    flags.parent.exit_with_parent(no_cleanup)?;
    // In a build with failpoints, tests inject faults and shift the clock through files in the data directory.
    #[cfg(debug_assertions)]
    {
        regency_master::failpoint::enable(&flags.master.data_dir);
        crate::clock::follow_file(&flags.master.data_dir)?;
    }
    super::run_component("master", logs, variables, regency_master::run(flags.master))?;
    Ok(ExitCode::SUCCESS)
}
