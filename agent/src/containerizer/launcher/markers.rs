//! Environment variables that mark every launched process with its agent and container. By these *markers* the agent
//! can find a process even if its *shim*, the process that supervises it, is gone.

use regency_agent_core::ContainerId;

use super::context::LaunchContext;
pub(super) use crate::shim::protocol::constants::AGENT_EPOCH as EPOCH;
use crate::store::work_dir::container_name;

/// The agent's HTTP address.
pub(super) const ADDRESS: &str = "REGENCY_AGENT_ADDRESS";
/// The agent's work directory.
pub(crate) const WORK_DIR: &str = "REGENCY_AGENT_WORK_DIR";
/// The work directory as identified by [`crate::os::mountinfo::directory_id`]; releases before 0.3.0 do not set
/// this variable.
pub(crate) const WORK_DIR_ID: &str = "REGENCY_AGENT_WORK_DIR_ID";
/// The container of a task or an executor.
pub(crate) const CONTAINER: &str = "REGENCY_CONTAINER_ID";
/// The full name of a nested or standalone container.
const OPERATOR_CONTAINER: &str = "REGENCY_LAUNCHED_CONTAINER_ID";

/// The markers of all processes in one container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EnvMarkers {
    /// The markers of the agent and of the enclosing container.
    inherited: Vec<(&'static str, String)>,
    /// The marker unique to this container.
    unique: (&'static str, String),
}

impl EnvMarkers {
    /// Returns the markers of a task or an executor.
    pub(crate) fn for_task(context: &LaunchContext, container: ContainerId) -> Self {
        Self {
            inherited: agent_markers(context),
            unique: (CONTAINER, container_name(container)),
        }
    }

    /// Returns the markers of a container that an operator or executor launched: `name` is its full name, `root` that
    /// of its top-level container.
    pub(crate) fn for_operator_container(context: &LaunchContext, root: &str, name: &str) -> Self {
        let mut inherited = agent_markers(context);
        inherited.push((CONTAINER, root.to_owned()));
        Self {
            inherited,
            unique: (OPERATOR_CONTAINER, name.to_owned()),
        }
    }

    /// All markers, as environment variables.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (String, String)> {
        let markers = self.inherited.iter().chain([&self.unique]);
        markers.map(|(name, value)| ((*name).to_owned(), value.clone()))
    }

    /// Name and value of the marker that is unique to this container.
    pub(super) fn unique_marker(&self) -> (&str, &str) {
        (self.unique.0, &self.unique.1)
    }

    /// Returns the kind of workload, for log messages.
    pub(super) fn kind(&self) -> &'static str {
        match self.unique.0 {
            OPERATOR_CONTAINER => "container",
            _ => "task",
        }
    }
}

fn agent_markers(context: &LaunchContext) -> Vec<(&'static str, String)> {
    let work_dir = context.paths.root().to_string_lossy().into_owned();
    vec![
        (EPOCH, context.epoch.to_string()),
        (ADDRESS, context.address.to_string()),
        (WORK_DIR, work_dir),
        (WORK_DIR_ID, context.work_dir_id.clone()),
    ]
}
