//! Config files whose text is part of the definition of an app or job.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A file that the agent writes before a task starts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfigFile {
    /// Its path in the sandbox; with an image it may be absolute.
    pub path: String,
    /// Its content.
    pub text: String,
    /// Whether each `${NAME}` is replaced by that variable of the task.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub expand: bool,
    /// Whether it may be run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub executable: bool,
}
