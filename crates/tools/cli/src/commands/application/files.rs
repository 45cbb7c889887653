//! The files and folders of an application, as requests.
//!
//! An *application* is all the apps and jobs that the given files define. A *config file* is no definition: a
//! definition names it in a `from` field, and its text is embedded there.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use regency_definitions::fields::FieldWarning;
use regency_definitions::syntax::Node;
use regency_definitions::variables::{Variables, first_reference, is_declaration};

use super::Application;
use super::folder::{Folder, canonical};
use super::variables::{self, MistakeReport, VariableFlags};
use crate::commands::definitions::{self, Document, UnknownFieldPolicy, set_application};
use crate::commands::job::JobDefinitions;
use crate::commands::service::{DeploymentRequest, ServiceDefinitions};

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
    /// When all else is deployed, remove the apps and jobs of the application that its folder no longer defines.
    /// Volumes stay.
    #[arg(long)]
    prune: bool,
}

/// The definitions of all files, with their variables replaced.
struct DefinitionFiles {
    application: Option<String>,
    files: Vec<(PathBuf, Vec<Document>)>,
}

impl FileFlags {
    /// If it `takes_over`, the result may replace what belongs to another application. `complete` may change its
    /// requests for apps.
    pub(super) fn read(
        &self,
        takes_over: bool,
        complete: impl FnOnce(&mut [DeploymentRequest]) -> anyhow::Result<()>,
    ) -> anyhow::Result<Application> {
        let policy = UnknownFieldPolicy::refuse_unless(self.ignore_unknown_fields);
        let mut services = ServiceDefinitions::default();
        let mut jobs = JobDefinitions::default();
        let DefinitionFiles {
            application: name,
            files,
        } = self.definition_files()?;
        for (file, documents) in files {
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
        let mut services = services.into_requests()?;
        let mut jobs = jobs.into_request();
        let defines_any = jobs.is_some() || services.iter().any(|it| !it.defined_apps.is_empty());
        ensure!(
            defines_any || !self.prune,
            "the files define no app or job, so --prune would remove all; nothing was changed"
        );
        if let Some(name) = &name {
            services
                .iter_mut()
                .try_for_each(|it| it.join_application(name, takes_over))?;
        }
        if let Some(request) = &mut jobs {
            request.takes_over = takes_over;
            if let Some(name) = &name {
                request
                    .definitions_mut()
                    .try_for_each(|job| set_application(job, name))?;
            }
        }
        complete(&mut services)?;
        Ok(Application {
            name,
            services: services.into(),
            jobs,
            prunes: self.prune,
        })
    }

    /// Parses each file once, however often it is named. Files of a folder that `from` or `--var-file` names are
    /// left out.
    fn definition_files(&self) -> anyhow::Result<DefinitionFiles> {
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
        let mut used_files: BTreeSet<PathBuf> = files.iter().map(|it| canonical(it)).collect();
        let mut parsed = ParsedFiles::parse_each_once(files, &self.paths);
        let value_files = self.variables.value_files.iter();
        parsed
            .data_files
            .extend(value_files.map(|it| canonical(it)));
        let declaration = parsed.take_declaration()?;
        let mut application = None;
        if let Some(declaration) = &declaration {
            let values = self.variables.values_for(declaration)?;
            application = variables::application_name(declaration, &values)?;
            parsed.replace_variables(&values)?;
        }
        used_files.extend(parsed.data_files.iter().cloned());
        for folder in &folders {
            folder.report_unread(&used_files)?;
        }
        let files = parsed.into_definitions()?;
        if declaration.is_none() {
            self.variables.refuse_if_given()?;
            warn_of_references(&files)?;
        } else {
            ensure!(
                !files.is_empty(),
                "the files have a declaration, but define no app or job"
            );
        }
        if self.prune {
            let declaration = declaration.filter(|_| application.is_some());
            let declaration = declaration.context(
                "--prune needs a document that names the application, such as 'application: shop'",
            )?;
            check_whole(&declaration.file, &folders, &used_files)?;
        }
        Ok(DefinitionFiles { application, files })
    }
}

/// Fails unless all definitions of the application were read, as far as its folders show.
fn check_whole(
    declaration: &Path,
    folders: &[Folder<'_>],
    used_files: &BTreeSet<PathBuf>,
) -> anyhow::Result<()> {
    let has_declaration = |folder: &Folder<'_>| {
        folder
            .candidates
            .iter()
            .any(|it| canonical(it) == canonical(declaration))
    };
    ensure!(
        folders.iter().any(has_declaration),
        "--prune needs the whole application: name the folder that has {}, not its files",
        declaration.display()
    );
    let result = folders
        .iter()
        .try_for_each(|it| it.check_subfolders(used_files));
    result.context("--prune needs the whole application, and nothing was changed")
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

    /// Removes the document that declares the application or variables, and its file if that has nothing else.
    fn take_declaration(&mut self) -> anyhow::Result<Option<Document>> {
        self.drop_data_files();
        let mut declarations = Vec::new();
        self.results.retain_mut(|(_, documents)| match documents {
            Ok(documents) if !documents.is_empty() => {
                declarations.extend(documents.extract_if(.., |it| is_declaration(&it.node)));
                // JSON has no documents, so there it is an element of the list.
                for document in documents.iter_mut() {
                    if let Node::List(elements) = &mut document.node {
                        let nodes = elements.extract_if(.., |it| is_declaration(it));
                        declarations.extend(nodes.map(|node| Document {
                            file: document.file.clone(),
                            node,
                        }));
                    }
                }
                !documents.is_empty()
            }
            _ => true,
        });
        if let [first, second, ..] = &declarations[..] {
            let location = |it: &Document| match it.has_any_key(&["variables"]) {
                true => it.location(["variables"]),
                false => it.location(["application"]),
            };
            bail!(
                "{}: the application or its variables are already declared at {}; declare all in one place",
                location(second),
                location(first)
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
