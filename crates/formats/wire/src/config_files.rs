//! The config files of a task: their limits, their paths, and the `${NAME}` syntax of their texts.

use std::path::{Component, Path, PathBuf};

use crate::members;
use crate::v1::TaskInfo;
use crate::v1::task_extension::File;

/// Most files of one task.
pub const FILES_MAX: usize = 32;
/// The path of the sandbox in a container with an image (Mesos).
pub const IMAGE_SANDBOX: &str = "/mnt/mesos/sandbox";
/// The variable with the path of the sandbox.
pub const SANDBOX_VARIABLE: &str = "MESOS_SANDBOX";
/// `NAME_MAX` of Linux, so that no part of a path is too long.
const PATH_BYTES_MAX: usize = 255;

impl TaskInfo {
    /// Its config files.
    #[must_use]
    pub fn config_files(&self) -> &[File] {
        self.regency.as_ref().map_or(&[], |it| &it.files)
    }
}

/// The reason that a config file cannot have a path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// It names no file.
    #[error("must name a file, in up to {PATH_BYTES_MAX} bytes without control characters")]
    Malformed,
    /// It has `..`.
    #[error("could leave the sandbox; give a path without '..'")]
    Escaping,
    /// It is a path of the agent's machine.
    #[error("is absolute, which needs an image; give a path in the sandbox")]
    Absolute,
    /// It is absolute, and lies in or above the sandbox.
    #[error("overlaps the sandbox at {IMAGE_SANDBOX}; give a relative path")]
    SandboxMount,
    /// The agent writes there.
    #[error("is used by the agent; choose another path")]
    Reserved,
}

/// The normalized path of a config file.
///
/// # Errors
/// If a task cannot have a file there.
pub fn parse_path(text: &str, has_image: bool) -> Result<PathBuf, PathError> {
    let path: PathBuf = Path::new(text)
        .components()
        .filter(|it| *it != Component::CurDir)
        .collect();
    if path.components().any(|it| it == Component::ParentDir) {
        return Err(PathError::Escaping);
    }
    if path.file_name().is_none()
        || text.ends_with('/')
        || text.len() > PATH_BYTES_MAX
        || text.contains(char::is_control)
    {
        return Err(PathError::Malformed);
    }
    if path.is_absolute() {
        if !has_image {
            return Err(PathError::Absolute);
        }
        if paths_overlap(&path, Path::new(IMAGE_SANDBOX)) {
            return Err(PathError::SandboxMount);
        }
    } else if is_reserved(&path) {
        return Err(PathError::Reserved);
    }
    Ok(path)
}

/// Whether one of two normalized paths lies at or below the other.
#[must_use]
pub fn paths_overlap(left: &Path, right: &Path) -> bool {
    left.starts_with(right) || right.starts_with(left)
}

/// Whether the agent uses the path: `stdout` and `stderr` with their rotated files and indexes, the task's output file,
/// and the directories of its members (init steps and sidecars).
fn is_reserved(path: &Path) -> bool {
    let name = path.iter().next().unwrap_or_default().to_string_lossy();
    let stem = name.trim_start_matches('.').split('.').next();
    matches!(
        stem,
        Some("stdout" | "stderr" | "regency-output" | members::OUTPUT_DIRECTORY)
    ) || path == Path::new(members::SHARED_DIRECTORY)
}

/// A piece of a text that is expanded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Token<'a> {
    /// Text that is copied.
    Literal(&'a str),
    /// The name in `${NAME}`.
    Variable(&'a str),
}

/// Splits a text at each `${NAME}`. `$${NAME}` is the literal `${NAME}`, and any other `$` has no meaning.
pub fn tokens(mut text: &str) -> impl Iterator<Item = Token<'_>> {
    std::iter::from_fn(move || {
        let (token, rest) = split_token(text)?;
        text = rest;
        Some(token)
    })
}

/// The names of the variables in a text.
pub fn variables(text: &str) -> impl Iterator<Item = &str> {
    tokens(text).filter_map(|token| match token {
        Token::Variable(name) => Some(name),
        Token::Literal(_) => None,
    })
}

/// The first token, and the text after it; `None` if the text is empty.
fn split_token(text: &str) -> Option<(Token<'_>, &str)> {
    if let Some((name, rest)) = split_variable(text) {
        return Some((Token::Variable(name), rest));
    }
    if let Some(escaped) = text.strip_prefix('$')
        && let Some((_, rest)) = split_variable(escaped)
    {
        let literal = &escaped[..escaped.len() - rest.len()];
        return Some((Token::Literal(literal), rest));
    }
    let first_char_bytes = text.chars().next()?.len_utf8();
    let next_dollar = text[first_char_bytes..]
        .find('$')
        .map(|at| first_char_bytes + at);
    let (literal, rest) = text.split_at(next_dollar.unwrap_or(text.len()));
    Some((Token::Literal(literal), rest))
}

/// The name in a leading `${NAME}`, and the text after it.
fn split_variable(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix("${")?;
    let end = inner.find(|it: char| !it.is_ascii_alphanumeric() && it != '_')?;
    let name = &inner[..end];
    let rest = inner[end..].strip_prefix('}')?;
    if name.is_empty() || name.starts_with(|it: char| it.is_ascii_digit()) {
        return None;
    }
    Some((name, rest))
}
