//! The search for sandboxes by the id of their executor, which also finds those of tasks that the agent has forgotten.
//!
//! It walks the work directory, where a sandbox is
//! `slaves/AGENT/frameworks/FRAMEWORK/executors/EXECUTOR/runs/CONTAINER`. There is one `AGENT` directory for each id
//! that this agent has had.

use std::io;
use std::path::{Path, PathBuf};

use cap_std::fs::{Metadata, MetadataExt as _};
use regency_wire::v1;

use super::{ENTRIES_MAX, FileBrowser, FileError, NameCache, file_info};
use crate::containerizer::gc::sandboxes::folders;

/// The path `/frameworks/FRAMEWORK/executors/EXECUTOR`. A `*` at its end matches any rest of an id.
pub(super) struct SandboxQuery<'a> {
    framework: &'a str,
    executor: &'a str,
}

impl<'a> SandboxQuery<'a> {
    pub(super) fn parse(path: &'a str) -> Option<Self> {
        let (framework, executor) = path
            .strip_prefix("/frameworks/")?
            .split_once("/executors/")?;
        let is_name = |it: &str| !matches!(it, "" | "." | "..") && !it.contains(['/', '\0']);
        (is_name(framework) && is_name(executor)).then_some(Self {
            framework,
            executor,
        })
    }

    /// The directories of the matching executors, below that of one agent id.
    fn executors(&self, agent: &Path) -> io::Result<Vec<PathBuf>> {
        let directory = agent
            .join("frameworks")
            .join(self.framework)
            .join("executors");
        let Some(prefix) = self.executor.strip_suffix('*') else {
            return Ok(vec![directory.join(self.executor)]);
        };
        let mut matches = folders(&directory)?;
        matches.retain(|executor| {
            executor
                .file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with(prefix))
        });
        Ok(matches)
    }
}

impl FileBrowser {
    /// Lists the matching sandboxes that the caller may read, sorted by path. `path` is the text from which `query` was
    /// parsed, and is used only in errors.
    pub(super) fn search(
        &self,
        path: &str,
        query: &SandboxQuery<'_>,
    ) -> Result<Vec<v1::FileInfo>, FileError> {
        let io_error = |error| FileError::from_io(path, error);
        let mut names = NameCache::default();
        let mut matches = Vec::new();
        for agent in folders(&self.work_dir.join("slaves")).map_err(io_error)? {
            for executor in query.executors(&agent).map_err(io_error)? {
                for sandbox in folders(&executor.join("runs")).map_err(io_error)? {
                    let metadata = match sandbox.symlink_metadata() {
                        // Garbage collection has removed it since the listing.
                        Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                        metadata => Metadata::from_just_metadata(metadata.map_err(io_error)?),
                    };
                    if self
                        .authorizer
                        .may_list(&sandbox, &names.user(metadata.uid()))
                    {
                        let relative_path = sandbox.strip_prefix(&agent).unwrap_or(&sandbox);
                        matches.push(file_info(
                            &Path::new("/").join(relative_path),
                            &metadata,
                            &mut names,
                        ));
                    }
                    if matches.len() > ENTRIES_MAX {
                        return Err(FileError::TooManySandboxes(path.to_owned()));
                    }
                }
            }
        }
        matches.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(matches)
    }
}
