//! Normalization of URL paths and of relative paths in sandboxes, as Mesos reads them.

use std::path::{Component, Path, PathBuf};

/// The request target without repeated or trailing slashes in its path, which Mesos ignores and which clients produce
/// by joining parts. `None` if there is nothing to change.
#[must_use]
pub fn normalize_target(target: &str) -> Option<String> {
    let (path, query) = match target.split_once('?') {
        Some((path, query)) => (path, Some(query)),
        None => (target, None),
    };
    let mut normalized = String::with_capacity(target.len());
    for part in path.split('/').filter(|part| !part.is_empty()) {
        normalized.push('/');
        normalized.push_str(part);
    }
    if normalized.is_empty() {
        normalized.push('/');
    }
    if normalized == path {
        return None;
    }
    if let Some(query) = query {
        normalized.push('?');
        normalized.push_str(query);
    }
    Some(normalized)
}

/// Resolves `.` and `..` in a path relative to a directory. `None` if the path is absolute, leaves the directory, or
/// names the directory itself.
#[must_use]
pub fn normalize_relative(path: &Path) -> Option<PathBuf> {
    let mut normalized = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => normalized.push(name),
            Component::CurDir => {}
            Component::ParentDir => {
                let had_parent = normalized.pop();
                if !had_parent {
                    return None;
                }
            }
            Component::RootDir | Component::Prefix(_) => return None,
        }
    }
    if normalized.as_os_str().is_empty() {
        return None;
    }
    Some(normalized)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redundant_slashes_are_dropped() {
        for (target, expect) in [
            ("/", None),
            ("/api/v1/scheduler", None),
            ("/state?path=//a/", None),
            ("//", Some("/")),
            ("/api/v1/scheduler/", Some("/api/v1/scheduler")),
            ("//api//v1/scheduler", Some("/api/v1/scheduler")),
            ("/files/read/?path=//a/", Some("/files/read?path=//a/")),
        ] {
            assert_eq!(normalize_target(target).as_deref(), expect, "{target}");
        }
    }

    #[test]
    fn a_relative_path_cannot_escape_its_directory() {
        for (path, expect) in [
            ("a", Some("a")),
            ("./a/b/", Some("a/b")),
            ("a/../b", Some("b")),
            ("", None),
            (".", None),
            ("a/..", None),
            ("../a", None),
            ("a/../../b", None),
            ("/a", None),
        ] {
            assert_eq!(
                normalize_relative(Path::new(path)).as_deref(),
                expect.map(Path::new),
                "{path}"
            );
        }
    }
}
