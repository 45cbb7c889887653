//! The files and folders of an application, as requests.
//!
//! An *application* is all the apps and jobs that the given files define. A *config file* is no definition: a
//! definition names it in a `from` field, and its text is embedded there.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use regency_telemetry::printable;

use crate::commands::definitions::{self, Document, UnknownFieldPolicy};
use crate::commands::job::{JobDefinitions, JobRequest};
use crate::commands::service::{DeploymentRequest, ServiceDefinitions};

const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];

/// The files of `apply` and `plan`.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct FileFlags {
    /// Files in YAML or JSON, `-` for standard input, or folders, whose `.yaml`, `.yml` and `.json` files are read.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Leave out unknown fields with a warning, instead of refusing the files.
    #[arg(long)]
    ignore_unknown_fields: bool,
}

/// The requests that create or replace the apps and jobs of some files.
pub(crate) struct Application {
    pub(super) services: Vec<DeploymentRequest>,
    pub(super) jobs: Option<JobRequest>,
}

impl From<Vec<DeploymentRequest>> for Application {
    fn from(services: Vec<DeploymentRequest>) -> Self {
        Self {
            services,
            jobs: None,
        }
    }
}

impl FileFlags {
    pub(super) fn read(&self) -> anyhow::Result<Application> {
        let policy = UnknownFieldPolicy::refuse_unless(self.ignore_unknown_fields);
        let mut services = ServiceDefinitions::default();
        let mut jobs = JobDefinitions::default();
        for (file, documents) in self.definition_files()? {
            ensure!(
                !documents.is_empty(),
                "{} defines no app or job",
                file.display()
            );
            let mut warnings = Vec::new();
            for mut document in documents.into_iter().flat_map(Document::into_elements) {
                document.embed_config_files()?;
                if JobDefinitions::is_job(&document) {
                    jobs.add(document, &mut warnings);
                } else {
                    services.add(document, &mut warnings)?;
                }
            }
            definitions::report_warnings(&file, &warnings, policy)?;
        }
        services.refuse_overlaps()?;
        Ok(Application {
            services: services.into_requests()?,
            jobs: jobs.into_request(),
        })
    }

    /// Parses each file once, however often it is named. Files of a folder that a `from` field names are left out.
    fn definition_files(&self) -> anyhow::Result<Vec<(PathBuf, Vec<Document>)>> {
        let mut files = Vec::new();
        let mut folders = Vec::new();
        for path in &self.paths {
            if path.is_dir() {
                let folder = Folder::list(path).with_context(|| path.display().to_string())?;
                files.extend(folder.candidates.iter().cloned());
                folders.push(folder);
            } else {
                files.push(path.clone());
            }
        }
        let parsed = ParsedFiles::parse_each_once(files);
        for folder in folders {
            folder.report_unread(&parsed.config_files)?;
        }
        parsed.into_definitions(&self.paths)
    }
}

#[derive(Default)]
struct ParsedFiles {
    /// A config file in a folder may look like a definition, so errors wait until all config files are known.
    results: Vec<(PathBuf, anyhow::Result<Vec<Document>>)>,
    config_files: BTreeSet<PathBuf>,
}

impl ParsedFiles {
    fn parse_each_once(files: Vec<PathBuf>) -> Self {
        let mut parsed = Self::default();
        let mut canonical_paths = BTreeSet::new();
        for file in files {
            let is_first_mention = canonical_paths.insert(canonical(&file));
            if !is_first_mention {
                continue;
            }
            let documents = definitions::parse(&file);
            if let Ok(documents) = &documents {
                parsed
                    .config_files
                    .extend(config_files_named_in(&file, documents));
            }
            parsed.results.push((file, documents));
        }
        parsed
    }

    fn into_definitions(
        self,
        named_by_user: &[PathBuf],
    ) -> anyhow::Result<Vec<(PathBuf, Vec<Document>)>> {
        let mut definitions = Vec::new();
        for (file, documents) in self.results {
            if named_by_user.contains(&file) || !self.config_files.contains(&canonical(&file)) {
                definitions.push((file, documents?));
            }
        }
        Ok(definitions)
    }
}

/// The canonical paths in the `from` fields of a file's documents, except that of the file itself.
fn config_files_named_in(file: &Path, documents: &[Document]) -> Vec<PathBuf> {
    let sources = documents.iter().flat_map(Document::config_sources);
    sources
        .map(|source| canonical(&source))
        .filter(|source| *source != canonical(file))
        .collect()
}

/// The canonical path, or else `path` itself: a missing file is reported later, when it is read.
fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// The entries of a folder that are not hidden.
struct Folder<'a> {
    path: &'a Path,
    /// The files with the extension of a definition.
    candidates: BTreeSet<PathBuf>,
    other_names: BTreeSet<String>,
}

impl<'a> Folder<'a> {
    fn list(path: &'a Path) -> anyhow::Result<Self> {
        let mut candidates = BTreeSet::new();
        let mut other_names = BTreeSet::new();
        for entry in path.read_dir()? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') {
                continue;
            }
            let file = entry.path();
            let extension = file.extension().unwrap_or_default();
            if file.is_dir() {
                other_names.insert(name + "/");
            } else if EXTENSIONS
                .iter()
                .any(|it| extension.eq_ignore_ascii_case(it))
            {
                candidates.insert(file);
            } else {
                other_names.insert(name);
            }
        }
        ensure!(
            !candidates.is_empty(),
            "it has no .yaml, .yml or .json file; subfolders are read only if they are named"
        );
        Ok(Self {
            path,
            candidates,
            other_names,
        })
    }

    /// Prints the names of the entries that are neither definitions nor config files, and contain no config file.
    fn report_unread(self, config_files: &BTreeSet<PathBuf>) -> io::Result<()> {
        let mut names = Vec::from_iter(self.other_names);
        names.retain(|name| {
            let entry = canonical(&self.path.join(name));
            !config_files.iter().any(|file| file.starts_with(&entry))
        });
        if names.is_empty() {
            return Ok(());
        }
        let note = format!("not read in {}: {}", self.path.display(), names.join(", "));
        writeln!(io::stderr(), "{}", printable(&note))
    }
}
