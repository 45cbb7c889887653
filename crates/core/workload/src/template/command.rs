//! The command of a task, with its user, environment and downloads.

use regency_wire::v1::command_info::Uri;
use regency_wire::v1::environment::{Variable, variable};
use regency_wire::v1::{self, CommandInfo};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{EnvValue, Environment, SecretSources};
use crate::Violations;

/// A file that is downloaded into the sandbox.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Artifact {
    /// Its address.
    pub uri: String,
    /// Whether an archive is unpacked.
    #[serde(default = "yes")]
    pub extract: bool,
    /// Whether it is made executable.
    #[serde(default)]
    pub executable: bool,
    /// Whether the agent keeps it for other tasks.
    #[serde(default)]
    pub cache: bool,
    /// Its path in the sandbox.
    #[serde(alias = "outputFile", skip_serializing_if = "Option::is_none")]
    pub dest_path: Option<String>,
}

fn yes() -> bool {
    true
}

/// The command that all tasks of an app or job run.
#[derive(Debug, Clone, Copy)]
pub struct CommandTemplate<'a> {
    /// A command for the shell.
    pub cmd: Option<&'a String>,
    /// A program with its arguments; with an image, arguments for its entry point.
    pub args: &'a [String],
    /// Whether the task has an image.
    pub has_image: bool,
    /// The user.
    pub user: Option<&'a String>,
    /// The downloads.
    pub artifacts: &'a [Artifact],
    /// The secrets that its variables may use.
    pub secrets: &'a SecretSources,
}

impl CommandTemplate<'_> {
    /// The command of one task.
    #[must_use]
    pub fn command_info(&self, environment: Environment) -> CommandInfo {
        let uris = self.artifacts.iter().map(|artifact| Uri {
            value: artifact.uri.clone(),
            executable: Some(artifact.executable),
            extract: Some(artifact.extract),
            cache: Some(artifact.cache),
            output_file: artifact.dest_path.clone(),
        });
        let variables = environment.0.into_iter().map(|(name, value)| match value {
            EnvValue::Text(text) => Variable {
                name,
                value: Some(text),
                ..Variable::default()
            },
            EnvValue::Secret(it) => Variable {
                name,
                r#type: Some(variable::Type::Secret as i32),
                value: None,
                secret: Some(self.secrets.reference(&it.secret)),
            },
        });
        let program = if self.has_image {
            None
        } else {
            self.args.first()
        };
        CommandInfo {
            uris: uris.collect(),
            environment: Some(v1::Environment {
                variables: variables.collect(),
            }),
            shell: Some(self.cmd.is_some()),
            value: self.cmd.or(program).cloned(),
            arguments: self.args.to_vec(),
            user: self.user.cloned(),
        }
    }

    /// Records what is wrong with the command. `artifacts_path` is the path of the field with the downloads.
    pub fn validate(&self, artifacts_path: &str, violations: &mut Violations) {
        let has_cmd = self.cmd.is_some();
        let has_args = !self.args.is_empty();
        if has_cmd && has_args {
            violations.add(
                "/",
                "has both 'cmd' and 'args'; set one of them, or empty the other",
            );
        }
        if !has_cmd && !has_args && !self.has_image {
            violations.add("/", "needs 'cmd', 'args' or a container with an image");
        }
        for (n, artifact) in self.artifacts.iter().enumerate() {
            if artifact.uri.is_empty() {
                violations.add(format!("{artifacts_path}({n})/uri"), "must not be empty");
            }
        }
    }
}
