//! Validation of a task's config files and members. Any framework can send them, so a member must not get another
//! user, other URIs or more resources than its task.
//!
//! The *members* of a task are its init steps, which run before its command, and its sidecars, which run beside it.

use std::collections::BTreeSet;

use regency_resources::Milli;

use super::InvalidTask;
use crate::abilities::has_image;
use crate::config_files::{self, FILES_MAX, PathError};
use crate::members::{self, MEMBERS_MAX, NameError};
use crate::v1::TaskInfo;
use crate::v1::task_extension::Member;

/// The reason that `TaskInfo.regency` is invalid.
#[derive(Debug, thiserror::Error)]
pub enum ExtensionError {
    /// An executor would run the task.
    #[error("a task of an executor or a group has no files and members")]
    HasExecutor,
    /// A list is too long.
    #[error("a task has at most {FILES_MAX} files and {MEMBERS_MAX} members")]
    TooManyEntries,
    /// The path of a file is invalid.
    #[error("the file '{0:.255}' {1}")]
    Path(String, PathError),
    /// The name of a member is invalid.
    #[error("the name of a member is invalid: {0}")]
    Name(#[from] NameError),
    /// A name is repeated, or a step follows a sidecar.
    #[error("members need different names, and steps come before sidecars")]
    RepeatedOrMisorderedMember,
    /// A member has what only its task may have.
    #[error("the member '{0}' has a user or URIs of its own")]
    OwnUserOrUris(String),
    /// The command of a member is invalid.
    #[error("the command of the member '{0}' is invalid: {1}")]
    Command(String, InvalidTask),
    /// The task has too little of a resource.
    #[error("the {0} of the command and its members must be amounts within those of the task")]
    ExceedsTaskResources(&'static str),
}

/// Checks the files and members of a task.
///
/// # Errors
/// The first defect.
pub fn validate_extension(task: &TaskInfo, is_in_group: bool) -> Result<(), ExtensionError> {
    let Some(extension) = &task.regency else {
        return Ok(());
    };
    if is_in_group || task.executor.is_some() {
        return Err(ExtensionError::HasExecutor);
    }
    if extension.files.len() > FILES_MAX || extension.members.len() > MEMBERS_MAX {
        return Err(ExtensionError::TooManyEntries);
    }
    let has_image = task.container.as_ref().is_some_and(has_image);
    for file in &extension.files {
        config_files::parse_path(&file.path, has_image)
            .map_err(|error| ExtensionError::Path(file.path.clone(), error))?;
    }
    let names: BTreeSet<_> = extension.members.iter().map(|it| &it.name).collect();
    let has_repeated_name = names.len() < extension.members.len();
    let has_steps_first = extension.members.is_sorted_by_key(Member::sidecar);
    if has_repeated_name || !has_steps_first {
        return Err(ExtensionError::RepeatedOrMisorderedMember);
    }
    for member in &extension.members {
        validate_member(member, has_image)?;
    }
    check_amounts_fit(task, "cpus", extension.cpus(), |member| member.cpus)?;
    check_amounts_fit(task, "mem", extension.mem(), |member| member.mem)
}

fn validate_member(member: &Member, task_has_image: bool) -> Result<(), ExtensionError> {
    let name = members::parse_name(&member.name)?;
    let command = &member.command;
    if command.user.is_some() || !command.uris.is_empty() {
        return Err(ExtensionError::OwnUserOrUris(name));
    }
    // The entrypoint of an image can supply the program, so the command need not name one.
    let may_use_entrypoint = (task_has_image || member.image.is_some()) && !command.shell();
    let result = if may_use_entrypoint {
        super::task::validate_uris_and_environment(command)
    } else {
        super::task::command(command)
    };
    result.map_err(|reason| ExtensionError::Command(name, reason))
}

/// Checks that the task has enough of the resource `name` for each member alone, and for its command together
/// with all sidecars.
fn check_amounts_fit(
    task: &TaskInfo,
    name: &'static str,
    command_amount: f64,
    member_amount: fn(&Member) -> f64,
) -> Result<(), ExtensionError> {
    let parse = |value| {
        Milli::amount_from_f64(value).map_err(|_| ExtensionError::ExceedsTaskResources(name))
    };
    let resources = task.resources.iter().filter(|it| it.name == name);
    let total = parse(
        resources
            .filter_map(|it| Some(it.scalar.as_ref()?.value))
            .sum(),
    )?;
    let sidecars = task.members().iter().filter(|it| it.sidecar());
    let concurrent_amount = command_amount + sidecars.map(member_amount).sum::<f64>();
    for value in task
        .members()
        .iter()
        .map(member_amount)
        .chain([command_amount, concurrent_amount])
    {
        if parse(value)? > total {
            return Err(ExtensionError::ExceedsTaskResources(name));
        }
    }
    Ok(())
}
