//! The search for sandboxes by the id of their executor, which also finds those of tasks that the agent has forgotten.

use std::io;
use std::path::{Path, PathBuf};

use cap_std::fs::{Metadata, MetadataExt as _};
use regency_wire::v1;

use super::{ENTRIES_MAX, FileBrowser, FileError, NameCache, info};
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
        let all = agent
            .join("frameworks")
            .join(self.framework)
            .join("executors");
        let Some(prefix) = self.executor.strip_suffix('*') else {
            return Ok(vec![all.join(self.executor)]);
        };
        let mut found = folders(&all)?;
        found.retain(|it| {
            it.file_name()
                .is_some_and(|name| name.to_string_lossy().starts_with(prefix))
        });
        Ok(found)
    }
}

impl FileBrowser {
    /// Lists the matching sandboxes that the caller may read, sorted by path.
    pub(super) fn search(
        &self,
        path: &str,
        query: &SandboxQuery<'_>,
    ) -> Result<Vec<v1::FileInfo>, FileError> {
        let failed = |error| FileError::from_io(path, error);
        let mut names = NameCache::default();
        let mut found = Vec::new();
        for agent in folders(&self.work_dir.join("slaves")).map_err(failed)? {
            for executor in query.executors(&agent).map_err(failed)? {
                for sandbox in folders(&executor.join("runs")).map_err(failed)? {
                    let metadata = match sandbox.symlink_metadata() {
                        // Garbage collection was faster.
                        Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                        metadata => Metadata::from_just_metadata(metadata.map_err(failed)?),
                    };
                    if self.reader.may_list(&sandbox, &names.user(metadata.uid())) {
                        let below = sandbox.strip_prefix(&agent).unwrap_or(&sandbox);
                        found.push(info(&Path::new("/").join(below), &metadata, &mut names));
                    }
                    if found.len() > ENTRIES_MAX {
                        return Err(FileError::TooManySandboxes(path.to_owned()));
                    }
                }
            }
        }
        found.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(found)
    }
}
