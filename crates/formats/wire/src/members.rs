//! The members of a task, its init steps and sidecars: their limits, and the names that agents and clients agree on.

use crate::v1::TaskInfo;
use crate::v1::task_extension::Member;

/// Most members of one task.
pub const MEMBERS_MAX: usize = 16;
/// The variable with the path of [`SHARED_DIRECTORY`].
pub const SHARED_VARIABLE: &str = "REGENCY_SHARED";
/// In the sandbox: the directory that the users of all images can write.
pub const SHARED_DIRECTORY: &str = "regency-shared";
/// In the sandbox: the parent of each [`output_directory`].
pub const OUTPUT_DIRECTORY: &str = "regency-members";
const NAME_BYTES_MAX: usize = 63;

impl TaskInfo {
    /// Its init steps, then its sidecars.
    #[must_use]
    pub fn members(&self) -> &[Member] {
        self.regency.as_ref().map_or(&[], |it| &it.members)
    }
}

/// A text that is not the name of a member.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "got '{0:.80}', expected 1 to {NAME_BYTES_MAX} letters, digits, hyphens and underscores, and no hyphen first"
)]
pub struct NameError(String);

/// Reads the name of a member.
///
/// # Errors
/// If it could not be part of a path and of a container id.
pub fn parse_name(text: &str) -> Result<String, NameError> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&text.len())
        && !text.starts_with('-')
        && text
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || matches!(it, b'-' | b'_'));
    if is_valid {
        Ok(text.to_owned())
    } else {
        Err(NameError(text.to_owned()))
    }
}

/// The directory of a member's `stdout` and `stderr` in the sandbox.
#[must_use]
pub fn output_directory(name: &str) -> String {
    format!("{OUTPUT_DIRECTORY}/{name}")
}

/// The id of a member in the agent's API, below the container of its task.
#[must_use]
pub fn nested_container_id(name: &str) -> String {
    format!("member-{name}")
}
