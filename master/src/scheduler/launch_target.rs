//! The framework, role and agent of an ACCEPT, and the checks of a task against them.

use regency_resources::{Milli, Resources, Value};
use regency_state::model::AgentSpec;
use regency_types::FrameworkId;
use regency_wire::v1::{Resource, TaskInfo};
use regency_wire::{abilities, resources};

use super::launch_error::LaunchError;

/// The properties that all tasks of an ACCEPT share.
#[derive(Debug, Clone, Copy)]
pub(super) struct LaunchTarget<'a> {
    /// The framework that launches them.
    pub(super) framework: &'a FrameworkId,
    /// The role of the offers.
    pub(super) role: &'a str,
    /// The agent whose resources were offered; `None` if the offers are invalid, which is reported instead.
    pub(super) agent: Option<&'a AgentSpec>,
}

impl LaunchTarget<'_> {
    /// Converts and checks the resources of a task or executor, which errors name as `subject`.
    pub(super) fn read_resources(
        &self,
        subject: &'static str,
        entries: &[Resource],
    ) -> Result<Resources, LaunchError> {
        let allocated = resources::from_wire(entries).map_err(|error| LaunchError::Resources {
            subject,
            error: Box::new(error),
        })?;
        if let Some(role) = allocated.role.filter(|role| role != self.role) {
            return Err(LaunchError::OtherRole {
                subject,
                role,
                offer_role: self.role.to_owned(),
            });
        }
        for (key, value) in allocated.resources.iter() {
            if let Value::Scalar(Milli(milli)) = value
                && key.name == "gpus"
                && milli % 1000 != 0
            {
                return Err(LaunchError::FractionalGpus);
            }
        }
        Ok(allocated.resources)
    }

    /// Checks that the agent supports what a task and its executor need. If the agent loses an ability later,
    /// its earlier offers become invalid.
    ///
    /// # Errors
    /// If the agent lacks an ability.
    pub(super) fn check_agent_abilities(&self, task: &TaskInfo) -> Result<(), LaunchError> {
        let Some(agent) = self.agent else {
            return Ok(());
        };
        let agent_abilities = abilities::from_names(&agent.abilities);
        match abilities::explain_missing(&abilities::needed_by_task(task), &agent_abilities) {
            None => Ok(()),
            Some(missing) => Err(LaunchError::MissingAbility { missing }),
        }
    }
}
