//! The files and folders of an application, as requests.
//!
//! An *application* is all the apps and jobs that the given files define. A *config file* is no definition: a
//! definition names it in a `from` field, and its text is embedded there.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use regency_definitions::fields::FieldWarning;
use regency_definitions::variables::{Variables, first_reference, is_declaration};
use regency_telemetry::printable;

use super::variables::{self, MistakeReport, VariableFlags};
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
    #[command(flatten)]
    variables: VariableFlags,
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

    /// Parses each file once, however often it is named. Files of a folder that `from` or `--var-file` names are
    /// left out.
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
        let mut parsed = ParsedFiles::parse_each_once(files, &self.paths);
        let value_files = self.variables.value_files.iter();
        parsed
            .data_files
            .extend(value_files.map(|it| canonical(it)));
        let declaration = parsed.take_declaration()?;
        if let Some(declaration) = &declaration {
            parsed.replace_variables(&self.variables.values_for(declaration)?)?;
        }
        for folder in folders {
            folder.report_unread(&parsed.data_files)?;
        }
        let definitions = parsed.into_definitions()?;
        if declaration.is_none() {
            self.variables.refuse_if_given()?;
            warn_of_references(&definitions)?;
        } else {
            ensure!(
                !definitions.is_empty(),
                "the files declare variables, but define no app or job"
            );
        }
        Ok(definitions)
    }
}

/// For files without a declaration, such as one file of a folder.
fn warn_of_references(files: &[(PathBuf, Vec<Document>)]) -> anyhow::Result<()> {
    for (file, documents) in files {
        if let Some(line) = documents.iter().find_map(|it| first_reference(&it.node, 0)) {
            let warning = FieldWarning {
                line,
                text: "${var.NAME} stays text, since none of the files declares 'variables'"
                    .to_owned(),
                is_unknown_field: false,
            };
            definitions::report_warnings(file, &[warning], UnknownFieldPolicy::Warn)?;
        }
    }
    Ok(())
}

struct ParsedFiles<'a> {
    /// A config file in a folder may look like a definition, so errors wait until all config files are known.
    results: Vec<(PathBuf, anyhow::Result<Vec<Document>>)>,
    /// The canonical paths of config files, and of files with the values of variables.
    data_files: BTreeSet<PathBuf>,
    named_by_user: &'a [PathBuf],
}

impl<'a> ParsedFiles<'a> {
    fn parse_each_once(files: Vec<PathBuf>, named_by_user: &'a [PathBuf]) -> Self {
        let mut canonical_paths = BTreeSet::new();
        let results = files
            .into_iter()
            .filter(|file| canonical_paths.insert(canonical(file)))
            .map(|file| {
                let documents = definitions::parse(&file);
                (file, documents)
            });
        let mut parsed = Self {
            results: results.collect(),
            data_files: BTreeSet::new(),
            named_by_user,
        };
        parsed.note_config_files();
        parsed
    }

    fn note_config_files(&mut self) {
        for (file, documents) in &self.results {
            if let Ok(documents) = documents {
                self.data_files
                    .extend(config_files_named_in(file, documents));
            }
        }
    }

    fn has_definitions(&self, file: &PathBuf) -> bool {
        self.named_by_user.contains(file) || !self.data_files.contains(&canonical(file))
    }

    fn drop_data_files(&mut self) {
        let mut results = std::mem::take(&mut self.results);
        results.retain(|(file, _)| self.has_definitions(file));
        self.results = results;
    }

    /// Removes the document that declares variables, and its file if that has nothing else.
    fn take_declaration(&mut self) -> anyhow::Result<Option<Document>> {
        self.drop_data_files();
        let mut declarations = Vec::new();
        self.results.retain_mut(|(_, documents)| match documents {
            Ok(documents) if !documents.is_empty() => {
                declarations.extend(documents.extract_if(.., |it| is_declaration(&it.node)));
                !documents.is_empty()
            }
            _ => true,
        });
        if let [first, second, ..] = &declarations[..] {
            bail!(
                "{}: variables are already declared at {}; declare all in one place",
                second.location(["variables"]),
                first.location(["variables"])
            );
        }
        Ok(declarations.pop())
    }

    fn replace_variables(&mut self, values: &Variables) -> anyhow::Result<()> {
        let mut mistakes = Vec::new();
        for (file, documents) in &mut self.results {
            for document in documents.iter_mut().flatten() {
                let found = variables::replace_in(&mut document.node, values);
                mistakes.push((file.clone(), found));
            }
        }
        // A `from` may have had a variable.
        self.note_config_files();
        let mut report = MistakeReport::default();
        for (file, found) in mistakes {
            if !found.is_empty() && self.has_definitions(&file) {
                report.add(&file, found);
            }
        }
        report.refuse_if_any()
    }

    fn into_definitions(mut self) -> anyhow::Result<Vec<(PathBuf, Vec<Document>)>> {
        self.drop_data_files();
        let results = self.results.into_iter();
        results
            .map(|(file, documents)| Ok((file, documents?)))
            .collect()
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

    /// Prints the names of the entries that are neither definitions nor among `data_files`, and contain none of those.
    fn report_unread(self, data_files: &BTreeSet<PathBuf>) -> io::Result<()> {
        let mut names = Vec::from_iter(self.other_names);
        names.retain(|name| {
            let entry = canonical(&self.path.join(name));
            !data_files.iter().any(|file| file.starts_with(&entry))
        });
        if names.is_empty() {
            return Ok(());
        }
        let note = format!("not read in {}: {}", self.path.display(), names.join(", "));
        writeln!(io::stderr(), "{}", printable(&note))
    }
}
