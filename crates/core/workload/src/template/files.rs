//! Config files whose text is part of the definition of an app or job.
//!
//! The agent writes them before a task starts, and may replace each `${NAME}` by a variable of the
//! task. They are validated on a *sample*, a task built from the definition: their paths must not
//! clash with each other or with volumes, and their variables must exist.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use regency_wire::abilities::has_image;
use regency_wire::config_files::{self, FILES_MAX, SANDBOX_VARIABLE, paths_overlap};
use regency_wire::expansion;
use regency_wire::members::SHARED_VARIABLE;
use regency_wire::v1::{TaskExtension, TaskInfo, task_extension};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::secret_paths::normalized;
use super::{Upstreams, VolumePath};
use crate::{Error, Violations};

/// Most bytes of all texts of a definition: half of what its document and each of its tasks may have.
const TEXT_BYTES_MAX: usize = 128 * 1024;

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

/// The part of a task that carries these files. With `expanded`, the task asks for expansion, also of those variables.
#[must_use]
pub fn file_extension(files: &[ConfigFile], expanded: Option<Vec<String>>) -> TaskExtension {
    let files = files.iter().map(|file| task_extension::File {
        path: file.path.clone(),
        text: file.text.clone(),
        expand: file.expand.then_some(true),
        executable: file.executable.then_some(true),
    });
    TaskExtension {
        files: files.collect(),
        expansion: expanded.map(|variables| task_extension::Expansion { variables }),
        ..TaskExtension::default()
    }
}

/// The parts of a definition that its config files must agree with.
#[derive(Debug)]
pub struct FileRules<'a> {
    /// A task of the definition, with the files.
    pub sample: &'a TaskInfo,
    /// Its volumes and secret files.
    pub volumes: Vec<VolumePath<'a>>,
    /// Its upstreams, which the sample lacks.
    pub upstreams: &'a Upstreams,
    /// Further variables that each launch adds.
    pub variables: &'a [&'a str],
}

impl FileRules<'_> {
    /// Checks the files, which are the field `/files`, and the expansion of the other fields.
    ///
    /// # Errors
    /// All that is wrong with them.
    pub fn validate(&self) -> Result<(), Error> {
        let count = self.sample.config_files().len();
        if count > FILES_MAX {
            return Err(Error::invalid(
                "/files",
                format!("has {count}; the limit is {FILES_MAX}"),
            ));
        }
        let mut violations = Violations::default();
        let mut expanded = self.sample.clone();
        // The sample lacks some values, and the agent checks the paths again with the real ones.
        let known: BTreeSet<_> = self
            .defined_variables()
            .filter(|it| !matches!(&**it, "HOST" | "MESOS_TASK_ID"))
            .collect();
        let missing = self
            .defined_variables()
            .chain(self.added_variables())
            .filter(|it| !known.contains(it));
        let given = missing.map(|name| match &*name {
            SANDBOX_VARIABLE | SHARED_VARIABLE => (name, config_files::IMAGE_SANDBOX.to_owned()),
            _ => (name, "0".to_owned()),
        });
        match expansion::expand(&mut expanded, &given.collect()) {
            Ok(()) => self.validate_paths(&expanded, &mut violations),
            Err(error) => violations.add(error.field, error.reason),
        }
        self.validate_texts(&mut violations);
        violations.into_result()
    }

    fn validate_paths(&self, expanded: &TaskInfo, violations: &mut Violations) {
        let has_image = self.sample.container.as_ref().is_some_and(has_image);
        let mut paths: Vec<PathBuf> = Vec::new();
        for (index, file) in expanded.config_files().iter().enumerate() {
            let mut add = |why: String| {
                violations.add(
                    format!("/files({index})/path"),
                    format!("'{:.255}' {why}", file.path),
                )
            };
            match config_files::parse_path(&file.path, has_image) {
                Err(error) => add(error.to_string()),
                Ok(path) => {
                    if let Some(other) = paths.iter().find(|it| paths_overlap(it, &path)) {
                        add(format!("clashes with the file '{}'", other.display()));
                    }
                    if let Some(volume) = self.volumes.iter().find(|it| clashes(&path, it)) {
                        add(format!("clashes with the volume '{:.255}'", volume.path));
                    }
                    paths.push(path);
                }
            }
        }
    }

    fn validate_texts(&self, violations: &mut Violations) {
        let mut total_bytes = 0;
        for (index, file) in self.sample.config_files().iter().enumerate() {
            let mut add = |why: String| {
                violations.add(
                    format!("/files({index})/text"),
                    format!("'{:.255}' {why}", file.path),
                )
            };
            total_bytes += file.text.len();
            if total_bytes > TEXT_BYTES_MAX {
                return add(format!(
                    "has {} bytes, and all files together may have {TEXT_BYTES_MAX}; fetch large files instead",
                    file.text.len()
                ));
            }
            if !file.expand() {
                continue;
            }
            for (name, number) in self.unknown_variables(&file.text) {
                add(format!(
                    "has the unknown variable ${{{name:.100}}} in its line {number}; set it in 'env', or write $${{{name:.100}}} to keep the text"
                ));
            }
        }
    }

    /// The variables of a text that the task lacks, each with the number of the first line that uses it.
    fn unknown_variables<'t>(&self, text: &'t str) -> Vec<(&'t str, usize)> {
        let known: BTreeSet<_> = self
            .defined_variables()
            .chain(self.added_variables())
            .collect();
        let mut seen = BTreeSet::new();
        let mut unknown = Vec::new();
        for (line, number) in text.lines().zip(1..) {
            for name in config_files::variables(line) {
                if !known.contains(name) && seen.insert(name) {
                    unknown.push((name, number));
                }
            }
        }
        unknown
    }

    fn defined_variables(&self) -> impl Iterator<Item = String> {
        let environment = self.sample.command.iter().flat_map(|it| &it.environment);
        environment
            .flat_map(|it| &it.variables)
            .map(|it| it.name.clone())
    }

    /// The variables that a launch or the agent adds to those of the sample.
    fn added_variables(&self) -> impl Iterator<Item = String> {
        [SANDBOX_VARIABLE, SHARED_VARIABLE]
            .into_iter()
            .chain(self.variables.iter().copied())
            .map(str::to_owned)
            .chain(self.upstreams.variables())
    }
}

/// Whether a file conflicts with a volume. A file with an absolute path is itself a mount, so it
/// may lie within a mounted directory.
fn clashes(file: &Path, volume: &VolumePath<'_>) -> bool {
    let path = normalized(volume.path);
    if file.is_absolute() && !volume.is_secret {
        return path.starts_with(file);
    }
    let path_in_sandbox = path
        .strip_prefix(config_files::IMAGE_SANDBOX)
        .unwrap_or(&path);
    paths_overlap(file, path_in_sandbox)
}
