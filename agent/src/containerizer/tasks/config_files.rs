//! The location and the content of a task's config files.
//!
//! A *config file* is a text in the task's description that the agent writes before anything runs. *Expansion* replaces
//! the variables in that text with their values.
//!
//! Most config files are written into the sandbox. A file that uses a secret variable, or has an absolute path, is
//! stored outside of the sandbox instead, and the task gets it as a secret volume.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use regency_wire::abilities::has_image;
use regency_wire::config_files::{self, PathError, SANDBOX_VARIABLE, Token};
use regency_wire::v1;

use crate::containerizer::launcher::environment::{command_variables, secret_variables};

/// The size limit of an expanded file. It is needed because a short text can repeat a long variable.
const EXPANDED_BYTES_MAX: usize = 2 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum ExpansionError {
    #[error("the file '{}' uses the variable {}, which the task does not have", .0.display(), .1)]
    UnknownVariable(PathBuf, String),
    #[error("the file '{}' has more than {EXPANDED_BYTES_MAX} bytes with its variables", .0.display())]
    TooLarge(PathBuf),
}

pub(super) struct ConfigFile {
    pub(super) path: PathBuf,
    pub(super) text: String,
    pub(super) is_executable: bool,
    /// Whether the task gets the file as a secret volume, rather than as a file in its sandbox.
    pub(super) is_volume: bool,
    /// Whether the task requests the expansion of `text`. Otherwise the text is written as it is.
    needs_expansion: bool,
}

/// The files of a task before their expansion.
#[derive(Default)]
pub(super) struct ConfigFiles {
    files: Vec<ConfigFile>,
    /// The values for the expansion. The launch of a Docker container adds the hosts at which it reaches other apps.
    pub(super) variables: BTreeMap<String, String>,
}

impl ConfigFiles {
    /// Collects the files and variables of `task`. `sandbox` is the path that the task sees.
    pub(super) fn new(task: &v1::TaskInfo, sandbox: &Path) -> Result<Self, PathError> {
        let has_image = task.container.as_ref().is_some_and(has_image);
        let secrets: BTreeSet<_> = task
            .command
            .iter()
            .flat_map(secret_variables)
            .map(|(name, _)| name)
            .collect();
        let mut files = Vec::new();
        for file in task.config_files() {
            let path = config_files::parse_path(&file.path, has_image)?;
            let has_secret =
                file.expand() && config_files::variables(&file.text).any(|it| secrets.contains(it));
            files.push(ConfigFile {
                is_volume: has_secret || path.is_absolute(),
                path,
                text: file.text.clone(),
                is_executable: file.executable(),
                needs_expansion: file.expand(),
            });
        }
        let mut variables: BTreeMap<_, _> =
            task.command.iter().flat_map(command_variables).collect();
        variables.insert(
            SANDBOX_VARIABLE.to_owned(),
            sandbox.to_string_lossy().into_owned(),
        );
        Ok(Self { files, variables })
    }

    /// Returns an empty secret volume for each file that lies outside of the sandbox. It is filled after the expansion.
    pub(super) fn volumes(&self) -> Vec<v1::Volume> {
        let source = v1::volume::Source {
            r#type: Some(v1::volume::source::Type::Secret as i32),
            secret: Some(v1::Secret::from_value(Bytes::new())),
            ..Default::default()
        };
        let files = self.files.iter().filter(|it| it.is_volume);
        files
            .map(|file| v1::Volume {
                mode: v1::volume::Mode::Ro as i32,
                container_path: file.path.to_string_lossy().into_owned(),
                source: Some(source.clone().into()),
                ..Default::default()
            })
            .collect()
    }

    pub(super) fn expand(mut self) -> Result<Vec<ConfigFile>, ExpansionError> {
        for file in self.files.iter_mut().filter(|it| it.needs_expansion) {
            let mut text = String::new();
            for token in config_files::tokens(&file.text) {
                text.push_str(match token {
                    Token::Literal(literal) => literal,
                    Token::Variable(name) => self.variables.get(name).ok_or_else(|| {
                        ExpansionError::UnknownVariable(file.path.clone(), name.to_owned())
                    })?,
                });
                if text.len() > EXPANDED_BYTES_MAX {
                    return Err(ExpansionError::TooLarge(file.path.clone()));
                }
            }
            file.text = text;
        }
        Ok(self.files)
    }
}
