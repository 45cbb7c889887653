//! The entries of a folder that `apply` reads, and those that it leaves out.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use crate::commands::definitions::{self, Document};
use crate::commands::execute::print_to_stderr;

const EXTENSIONS: [&str; 3] = ["json", "yaml", "yml"];

/// The canonical path, or else `path` itself: a missing file is reported later, when it is read.
pub(super) fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// The entries of a folder that are not hidden.
pub(super) struct Folder<'a> {
    path: &'a Path,
    /// The files with the extension of a definition.
    pub(super) candidates: BTreeSet<PathBuf>,
    other_names: BTreeSet<String>,
}

impl<'a> Folder<'a> {
    pub(super) fn list(path: &'a Path) -> anyhow::Result<Self> {
        let mut candidates = BTreeSet::new();
        let mut other_names = BTreeSet::new();
        for entry in path.read_dir()? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') {
                continue;
            }
            let file = entry.path();
            if file.is_dir() {
                other_names.insert(name + "/");
            } else if has_definition_extension(&file) {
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

    /// Prints the names of the entries that are not among `used_files`, and contain none of those.
    pub(super) fn report_unread(&self, used_files: &BTreeSet<PathBuf>) -> io::Result<()> {
        let mut names = Vec::from_iter(self.other_names.iter().map(String::as_str));
        names.retain(|name| {
            let entry = canonical(&self.path.join(name));
            !used_files.iter().any(|file| file.starts_with(&entry))
        });
        if names.is_empty() {
            return Ok(());
        }
        print_to_stderr(format!(
            "not read in {}: {}",
            self.path.display(),
            names.join(", ")
        ))
    }

    /// Fails if a file below it that is not among `used_files` has a definition, or cannot be read and so may have one.
    pub(super) fn check_subfolders(&self, used_files: &BTreeSet<PathBuf>) -> anyhow::Result<()> {
        let mut unvisited =
            Vec::from_iter(self.other_names.iter().map(|name| self.path.join(name)));
        // Links may form a circle.
        let mut visited = BTreeSet::new();
        while let Some(path) = unvisited.pop() {
            let is_hidden = path
                .file_name()
                .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
            if is_hidden
                || used_files.contains(&canonical(&path))
                || !visited.insert(canonical(&path))
            {
                continue;
            }
            let name = || path.display().to_string();
            if path.metadata().with_context(name)?.is_dir() {
                for entry in path.read_dir().with_context(name)? {
                    unvisited.push(entry.with_context(name)?.path());
                }
            } else if has_definition_extension(&path) {
                let mut documents = definitions::parse(&path)?
                    .into_iter()
                    .flat_map(Document::into_elements);
                ensure!(
                    !documents.any(|it| it.has_any_key(&["id", "app", "apps", "job"])),
                    "{} has a definition that was not read; name its folder too, or move it away",
                    name()
                );
            }
        }
        Ok(())
    }
}

fn has_definition_extension(file: &Path) -> bool {
    let extension = file.extension().unwrap_or_default();
    EXTENSIONS
        .iter()
        .any(|it| extension.eq_ignore_ascii_case(it))
}
