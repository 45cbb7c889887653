//! Audit records of operator writes: ids, names and amounts, never the description of a task.

use std::fmt::Display;

use regency_state::{Audited, Command, ResourceOperation};

/// Wraps an operator's command with its audit record.
pub(crate) fn with_audit_record(principal: Option<&str>, command: Command) -> Command {
    let (action, object) = describe(&command);
    Command::Audited(Audited {
        principal: principal.map(str::to_owned),
        action: action.to_owned(),
        object,
        command: Some(Box::new(command)),
    })
}

/// The action and the object of a command's audit record.
pub(crate) fn describe(command: &Command) -> (&'static str, String) {
    let object = match command {
        Command::TeardownFramework(c) => c.framework.to_string(),
        Command::KillTask(c) => c.task.to_string(),
        Command::UpdateQuota(c) => abbreviated_list(c.configs.iter().map(|config| &config.role)),
        Command::SetQuota(c) => c.role.clone(),
        Command::RemoveQuota(c) => c.role.clone(),
        Command::UpdatePool(c) if c.after.is_empty() => {
            return ("remove_pool", c.after.role.clone());
        }
        Command::UpdatePool(c) => c.after.role.clone(),
        Command::UpdateWeights(c) => abbreviated_list(
            c.weights
                .iter()
                .map(|(role, weight)| format!("{role}={weight}")),
        ),
        Command::UpdateMaintenance(c) => {
            abbreviated_list(c.windows.iter().flat_map(|window| &window.machines))
        }
        Command::StartMaintenance(c) => abbreviated_list(&c.machines),
        Command::StopMaintenance(c) => abbreviated_list(&c.machines),
        Command::DrainAgent(c) => c.agent.to_string(),
        Command::DeactivateAgent(c) => c.agent.to_string(),
        Command::ReactivateAgent(c) => c.agent.to_string(),
        Command::MarkAgentGone(c) => c.agent.to_string(),
        Command::ApplyOperation(c) => {
            let (action, resources) = match &c.operation {
                ResourceOperation::Reserve(resources)
                | ResourceOperation::UpdateReservation { resources, .. } => {
                    ("reserve_resources", resources)
                }
                ResourceOperation::Unreserve(resources) => ("unreserve_resources", resources),
                ResourceOperation::Create(volumes) => ("create_volumes", volumes),
                ResourceOperation::Destroy(volumes) => ("destroy_volumes", volumes),
                ResourceOperation::GrowVolume { volume, .. } => ("grow_volume", volume),
                ResourceOperation::ShrinkVolume { volume, .. } => ("shrink_volume", volume),
            };
            return (action, format!("{}: {resources}", c.agent));
        }
        _ => String::new(),
    };
    (command.name(), object)
}

/// Joins the first items, and counts the rest: `a, b and 3 more`.
pub(crate) fn abbreviated_list(items: impl IntoIterator<Item = impl Display>) -> String {
    const NAMED_MAX: usize = 12;
    let mut items = items.into_iter();
    let names: Vec<String> = items
        .by_ref()
        .take(NAMED_MAX)
        .map(|item| item.to_string())
        .collect();
    match items.count() {
        0 => names.join(", "),
        n => format!("{} and {n} more", names.join(", ")),
    }
}
