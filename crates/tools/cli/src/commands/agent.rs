//! The `regency agent` command, which runs an agent.

use std::process::ExitCode;

use regency_agent::AgentFlags;

use crate::LogFlags;
use crate::mesos_variables::MesosVariables;
use crate::parent::ParentFlags;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    agent: AgentFlags,
    #[command(flatten)]
    parent: ParentFlags,
}

/// Runs an agent until it is stopped. Its tasks keep running, unless the agent exits because its parent process did:
/// then no agent would recover them.
pub(crate) fn run(
    flags: Flags,
    logs: &LogFlags,
    variables: &MesosVariables,
) -> anyhow::Result<ExitCode> {
    let work_dir = flags.agent.work_dir.clone();
    flags
        .parent
        .exit_with_parent(move || regency_local::destroy_tasks(&work_dir))?;
    super::run_component("agent", logs, variables, regency_agent::run(flags.agent))?;
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_cleanup_of_local_clusters_recognizes_shims() {
        assert_eq!(
            regency_local::SHIM_SUBCOMMAND,
            regency_agent::shim::SUBCOMMAND
        );
    }
}
