//! Patches for mutation testing: text replacements that add mutants to a copy of the tree, so that the product's own
//! code has none.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::Deserialize;

/// The directory of the patches, relative to the root of the tree.
const FOLDER: &str = "chaos-tests/simulations/mutants/changes";
/// The dependency through which patched code checks whether a mutant is enabled.
const DEPENDENCY: &str = "regency-mutants = { workspace = true }\n";
/// Directories of a checkout that are not copied.
const NOT_COPIED: [&str; 2] = [".git", "target"];

/// One replacement in the product's code, with at least one mutant.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Change {
    /// The file, relative to the root of the tree.
    pub file: PathBuf,
    /// Text that occurs in it exactly once.
    pub find: String,
    /// Its replacement in the copy.
    pub put: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    change: Vec<Change>,
}

/// The root of the tree that this program was built from.
#[must_use]
pub fn root() -> &'static Path {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().unwrap_or(here)
}

/// All changes to this tree.
pub fn read(root: &Path) -> anyhow::Result<Vec<Change>> {
    let folder = root.join(FOLDER);
    let mut changes = Vec::new();
    for path in entries(&folder)? {
        let text = read_text(&path)?;
        let of_file: Changes =
            toml::from_str(&text).with_context(|| format!("cannot read {}", path.display()))?;
        changes.extend(of_file.change);
    }
    Ok(changes)
}

/// The text of a file with a change applied.
pub fn apply(text: &str, change: &Change) -> anyhow::Result<String> {
    let n = text.matches(&change.find).count();
    ensure!(
        n == 1,
        "in {}, the text that {FOLDER} wants to change stands {n} times, not once; \
         write there what stands in the file now:\n{}",
        change.file.display(),
        change.find,
    );
    Ok(text.replacen(&change.find, &change.put, 1))
}

/// Makes a copy of the tree in this folder, with all changes, or brings one up to date. Files that are the same keep
/// their times, so that little is built again; all that the tree does not have is removed. Returns how many changes
/// there are.
pub fn copy(root: &Path, to: &Path) -> anyhow::Result<usize> {
    let changes = read(root)?;
    let mut manifests = BTreeSet::new();
    for change in &changes {
        let package = change
            .file
            .ancestors()
            .skip(1)
            .map(|folder| folder.join("Cargo.toml"))
            .find(|manifest| root.join(manifest).is_file())
            .with_context(|| format!("{} is in no package", change.file.display()))?;
        manifests.insert(package);
    }
    copy_folder(root, to, Path::new(""), &|file, mut text| {
        for change in changes.iter().filter(|c| c.file == file) {
            text = apply(&text, change)?;
        }
        if manifests.contains(file) && !text.contains("name = \"regency-mutants\"") {
            let with = format!("[dependencies]\n{DEPENDENCY}");
            if !text.contains(DEPENDENCY) {
                text = text.replacen("[dependencies]\n", &with, 1);
            }
        }
        Ok(text)
    })?;
    Ok(changes.len())
}

type Edit<'a> = &'a dyn Fn(&Path, String) -> anyhow::Result<String>;

fn copy_folder(root: &Path, to: &Path, below: &Path, edit: Edit<'_>) -> anyhow::Result<()> {
    let target = to.join(below);
    fs::create_dir_all(&target).with_context(|| format!("cannot make {}", target.display()))?;
    let is_left_out =
        |name: &OsStr| below == Path::new("") && NOT_COPIED.iter().any(|not| *not == name);
    let mut names = BTreeSet::new();
    for path in entries(&root.join(below))? {
        let name = path.file_name().context("a file without a name")?;
        let file = below.join(name);
        if is_left_out(name) || path == to {
            continue;
        }
        names.insert(name.to_owned());
        if path.is_dir() {
            copy_folder(root, to, &file, edit)?;
            continue;
        }
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let bytes = match String::from_utf8(bytes) {
            Ok(text) => edit(&file, text)?.into_bytes(),
            Err(other) => other.into_bytes(),
        };
        let copy = to.join(&file);
        if fs::read(&copy).ok().as_ref() != Some(&bytes) {
            fs::write(&copy, bytes).with_context(|| format!("cannot write {}", copy.display()))?;
        }
    }
    for path in entries(&target)? {
        // The copy may have a build directory of its own.
        let is_kept = |name| names.contains(name) || is_left_out(name);
        if !path.file_name().is_some_and(is_kept) {
            let removed = if path.is_dir() {
                fs::remove_dir_all(&path)
            } else {
                fs::remove_file(&path)
            };
            removed.with_context(|| format!("cannot remove {}", path.display()))?;
        }
    }
    Ok(())
}

fn entries(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let read = || {
        fs::read_dir(folder)?
            .map(|entry| Ok(entry?.path()))
            .collect()
    };
    let mut paths: Vec<PathBuf> = std::io::Result::from(read())
        .with_context(|| format!("cannot read {}", folder.display()))?;
    paths.sort();
    Ok(paths)
}

fn read_text(path: &Path) -> anyhow::Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
