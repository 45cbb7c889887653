//! Parser of the virtual paths of the files API.
//!
//! Clients see the agent's files under paths that need not be those of the host:
//!
//! | path | file |
//! |---|---|
//! | `/slave/log` | the file that `--external-log-file` names |
//! | `<work_dir>/slaves/<agent>/frameworks/<framework>/executors/<executor>/runs/<container>/…` | a sandbox, where it lies; `latest` is the newest run |
//! | `/frameworks/<framework>/executors/<executor>/runs/<container>/…` | the same, of the agent that has it |
//! | `/frameworks/<framework>/executors/<executor>/tasks/<task>/…` | a task's part of the newest run |
//! | `<work_dir>/containers/<container>/…` | the sandbox of a standalone container |
//!
//! Parsing does not touch the disk. Files in a sandbox are opened through
//! a handle of that directory, which no link leads out of (`cap-std`).

use std::path::{Component, Path, PathBuf};

/// The file that a requested path refers to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum VirtualPath {
    /// The agent's own log.
    Log,
    /// Within a sandbox.
    Sandbox {
        /// The directory that no link may lead out of.
        sandbox: Sandbox,
        /// The path within it; "." for the sandbox itself.
        within: PathBuf,
    },
}

/// A directory that a command wrote into.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Sandbox {
    /// At this path of the host.
    At(PathBuf),
    /// At this path below `slaves/<agent>/`, for any agent id that this work directory has had.
    OfAnyAgent(PathBuf),
}

/// The reason that a path refers to no file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PathError {
    /// The path is relative, or contains `..` or a zero byte.
    #[error("'path' is not an absolute path without '..': '{0}'")]
    Malformed(String),
    /// The path matches none of the exposed locations.
    #[error("'path' names no file that is shown here: '{0}'")]
    Unknown(String),
}

/// The path of the agent's log.
pub(crate) const LOG: &str = "/slave/log";
/// The components of `frameworks/<framework>/executors/<executor>/runs/<container>`.
const RUN_PARTS: usize = 6;

impl VirtualPath {
    /// Parses a requested path; `work_dir` is where the agent keeps its sandboxes.
    ///
    /// # Errors
    /// If the path is malformed, or is not exposed.
    pub(crate) fn parse(path: &str, work_dir: &Path) -> Result<Self, PathError> {
        let malformed = || PathError::Malformed(path.to_owned());
        let unknown = || PathError::Unknown(path.to_owned());
        if !path.starts_with('/') || path.contains('\0') {
            return Err(malformed());
        }
        let is_plain = |part| matches!(part, Component::Normal(_) | Component::RootDir);
        if !Path::new(path).components().all(is_plain) {
            return Err(malformed());
        }
        let path = Path::new(path);
        if path == Path::new(LOG) {
            return Ok(Self::Log);
        }
        if let Ok(relative) = path.strip_prefix(work_dir.join("containers")) {
            let parts: Vec<&str> = component_names(relative).ok_or_else(malformed)?;
            let (container, within) = parts.split_first().ok_or_else(unknown)?;
            return Ok(Self::Sandbox {
                sandbox: Sandbox::At(work_dir.join("containers").join(container)),
                within: relative_path(within),
            });
        }
        if let Ok(relative) = path.strip_prefix(work_dir.join("slaves")) {
            let parts: Vec<&str> = component_names(relative).ok_or_else(malformed)?;
            let (agent, run) = parts.split_first().ok_or_else(unknown)?;
            let (run, within) = split_run(run).ok_or_else(unknown)?;
            let agent = work_dir.join("slaves").join(agent);
            return Ok(Self::Sandbox {
                sandbox: Sandbox::At(agent.join(run)),
                within,
            });
        }
        let parts: Vec<&str> = component_names(path).ok_or_else(malformed)?;
        let (run, within) = split_run(&parts).ok_or_else(unknown)?;
        Ok(Self::Sandbox {
            sandbox: Sandbox::OfAnyAgent(run),
            within,
        })
    }
}

/// The names in a path; `None` if one is not UTF-8.
fn component_names(path: &Path) -> Option<Vec<&str>> {
    let parts = path.components().filter_map(|part| match part {
        Component::Normal(part) => Some(part.to_str()),
        _ => None,
    });
    parts.collect()
}

/// Splits a path below an agent's directory into the sandbox of an executor's run, and the path within it.
fn split_run(parts: &[&str]) -> Option<(PathBuf, PathBuf)> {
    let (run, within) = parts.split_at_checked(RUN_PARTS)?;
    match run {
        ["frameworks", _, "executors", _, "runs", _] => {
            Some((run.iter().collect(), relative_path(within)))
        }
        [
            "frameworks",
            framework,
            "executors",
            executor,
            "tasks",
            task,
        ] => {
            let run = [
                "frameworks",
                framework,
                "executors",
                executor,
                "runs",
                "latest",
            ];
            let within = Path::new("tasks").join(task).join(relative_path(within));
            Some((run.iter().collect(), within))
        }
        _ => None,
    }
}

fn relative_path(parts: &[&str]) -> PathBuf {
    if parts.is_empty() {
        return PathBuf::from(".");
    }
    parts.iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_path(path: &str) -> Result<VirtualPath, PathError> {
        VirtualPath::parse(path, Path::new("/w"))
    }

    fn at(sandbox: &str, within: &str) -> Result<VirtualPath, PathError> {
        Ok(VirtualPath::Sandbox {
            sandbox: Sandbox::At(sandbox.into()),
            within: within.into(),
        })
    }

    #[test]
    fn sandboxes_are_found_where_they_lie_and_by_their_names() {
        let run = "/w/slaves/S0/frameworks/f/executors/e/runs/latest";
        assert_eq!(parse_path(run), at(run, "."));
        assert_eq!(parse_path(&format!("{run}/a/b")), at(run, "a/b"));
        assert_eq!(parse_path(&format!("{run}//a/")), at(run, "a"));
        let any = |within: &str| {
            Ok(VirtualPath::Sandbox {
                sandbox: Sandbox::OfAnyAgent("frameworks/f/executors/e/runs/latest".into()),
                within: within.into(),
            })
        };
        assert_eq!(
            parse_path("/frameworks/f/executors/e/runs/latest"),
            any(".")
        );
        assert_eq!(
            parse_path("/frameworks/f/executors/e/runs/latest/x"),
            any("x")
        );
        assert_eq!(
            parse_path("/frameworks/f/executors/e/tasks/t/x"),
            any("tasks/t/x")
        );
        assert_eq!(parse_path("/w/containers/c/x"), at("/w/containers/c", "x"));
        assert_eq!(parse_path("/slave/log"), Ok(VirtualPath::Log));
    }

    #[test]
    fn everything_else_is_refused() {
        for bad in [
            "",
            "a",
            "/w/../etc/passwd",
            "/frameworks/f/executors/e/runs/../x",
            "/a\0b",
        ] {
            assert_eq!(
                parse_path(bad),
                Err(PathError::Malformed(bad.to_owned())),
                "{bad}"
            );
        }
        for strange in [
            "/",
            "/etc/passwd",
            "/w",
            "/w/meta/agent/checkpoint.log",
            "/w/slaves/S0/frameworks/f/executors/e/runs",
            "/w/containers",
            "/frameworks/f",
            "/slave/log/x",
        ] {
            assert_eq!(
                parse_path(strange),
                Err(PathError::Unknown(strange.to_owned())),
                "{strange}"
            );
        }
    }
}
