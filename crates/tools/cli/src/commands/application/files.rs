//! The files and folders of an application, as requests.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use regency_telemetry::printable;

use crate::commands::definitions::{self, Document};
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

pub(super) struct Application {
    pub(super) services: Vec<DeploymentRequest>,
    pub(super) jobs: Option<JobRequest>,
}

impl FileFlags {
    pub(super) fn read(&self) -> anyhow::Result<Application> {
        let advice = (!self.ignore_unknown_fields).then_some("add --ignore-unknown-fields");
        let mut services = ServiceDefinitions::default();
        let mut jobs = JobDefinitions::default();
        for file in self.files()? {
            let documents = definitions::read(&file)?;
            ensure!(
                !documents.is_empty(),
                "{} defines no app or job",
                file.display()
            );
            let mut warnings = Vec::new();
            for document in documents.into_iter().flat_map(Document::into_elements) {
                if JobDefinitions::is_job(&document) {
                    jobs.add(document, &mut warnings);
                } else {
                    services.add(document, &mut warnings)?;
                }
            }
            definitions::report(&file, &warnings, advice)?;
        }
        services.refuse_overlaps()?;
        Ok(Application {
            services: services.into_requests()?,
            jobs: jobs.into_request(),
        })
    }

    /// Each once, however often it is named.
    fn files(&self) -> anyhow::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for path in &self.paths {
            if path.is_dir() {
                files.extend(files_in(path).with_context(|| path.display().to_string())?);
            } else {
                files.push(path.clone());
            }
        }
        let mut canonical_paths = BTreeSet::new();
        // A missing file is reported when it is read.
        files.retain(|file| {
            canonical_paths.insert(file.canonicalize().unwrap_or_else(|_| file.clone()))
        });
        Ok(files)
    }
}

/// The definitions in a folder, by name. Prints what else it has, except for hidden files.
fn files_in(folder: &Path) -> anyhow::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    let mut skipped = BTreeSet::new();
    for entry in folder.read_dir()? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') {
            continue;
        }
        let path = entry.path();
        let extension = path.extension().unwrap_or_default();
        if path.is_dir() {
            skipped.insert(name + "/");
        } else if EXTENSIONS
            .iter()
            .any(|it| extension.eq_ignore_ascii_case(it))
        {
            files.insert(path);
        } else {
            skipped.insert(name);
        }
    }
    ensure!(
        !files.is_empty(),
        "it has no .yaml, .yml or .json file; subfolders are read only if they are named"
    );
    if !skipped.is_empty() {
        let note = format!(
            "not read in {}: {}",
            folder.display(),
            Vec::from_iter(skipped).join(", ")
        );
        writeln!(io::stderr(), "{}", printable(&note))?;
    }
    Ok(files)
}
