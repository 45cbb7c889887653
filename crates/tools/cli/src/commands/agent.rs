//! The `regency agent` command, which runs an agent.

use std::process::ExitCode;

use regency_agent::{AgentFlags, shutdown};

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
    /// Only remove the agent's Docker containers, as `regency local` does when it stops.
    #[arg(long, hide = true)]
    remove_docker_containers: bool,
}

/// Runs an agent until it is stopped. Its tasks keep running, unless the agent exits because its parent process did:
/// then no agent would recover them.
pub(crate) fn run(
    flags: Flags,
    logs: &LogFlags,
    variables: &MesosVariables,
) -> anyhow::Result<ExitCode> {
    if flags.remove_docker_containers {
        shutdown::remove_docker_containers(&flags.agent)?;
        return Ok(ExitCode::SUCCESS);
    }
    let agent = flags.agent.clone();
    flags.parent.exit_with_parent(move || {
        regency_local::destroy_tasks(&agent.work_dir);
        if let Err(error) = shutdown::remove_docker_containers(&agent) {
            tracing::warn!("{error:#}");
        }
    })?;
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
