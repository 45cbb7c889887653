//! Read access to sandboxes and the agent's log, for `/files/*`, LIST_FILES and READ_FILE. No other file of the host is
//! reachable.
//!
//! * [`virtual_path`]: maps a requested path to a file. [`open_file`]: reads a file, or a rotated output as one file.
//! * [`permission`]: authorization by the ACLs. [`search`]: the sandboxes of an executor id.
//! * [`http`] and [`download`]: the older endpoints. The v1 calls are in `operator::calls`.

pub(super) mod download;
pub(super) mod http;
mod open_file;
mod permission;
mod search;
pub(crate) mod virtual_path;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use cap_std::ambient_authority;
use cap_std::fs::{Dir, Metadata, MetadataExt, OpenOptions, OpenOptionsExt};
use nix::unistd::{Gid, Group};
use regency_auth::{AccessDenied, Caller};
use regency_wire::v1;

use super::context::OperatorContext;
use crate::api::error::HttpError;
use crate::metrics;
use crate::os::process::user_name;
use open_file::OpenFile;
use permission::FileAuthorizer;
use search::SandboxQuery;
use virtual_path::{PathError, Sandbox, VirtualPath};

/// Most entries of a directory that are listed; the rest is left out.
const ENTRIES_MAX: usize = 10_000;

/// The files that one caller may list and read.
#[derive(Debug)]
pub(super) struct FileBrowser {
    work_dir: PathBuf,
    log: Option<PathBuf>,
    /// Most bytes of one read.
    read_bytes_max: u64,
    authorizer: FileAuthorizer,
}

/// The reason that a file cannot be listed or read.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    InvalidPath(#[from] PathError),
    #[error(transparent)]
    Denied(#[from] AccessDenied),
    #[error("there is no log to show; --external-log-file names one")]
    NoLog,
    #[error("there is no '{0}'")]
    Missing(String),
    #[error("'{0}' leads out of its sandbox")]
    Outside(String),
    #[error("'{0}' is a directory")]
    IsDirectory(String),
    #[error("'{0}' is neither a file nor a directory")]
    NotRegularFile(String),
    #[error("'{0}' matches more than {ENTRIES_MAX} sandboxes; give more of the id")]
    TooManySandboxes(String),
    #[error("'{path}' cannot be read: {source}")]
    Io { path: String, source: io::Error },
}

impl FileError {
    fn from_io(path: &str, error: io::Error) -> Self {
        let path = path.to_owned();
        match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Self::Missing(path),
            // cap-std reports a symlink that leaves the directory in this way.
            io::ErrorKind::PermissionDenied => Self::Outside(path),
            _ => Self::Io {
                path,
                source: error,
            },
        }
    }
}

impl From<FileError> for HttpError {
    fn from(error: FileError) -> Self {
        use axum::http::StatusCode;
        let code = match &error {
            FileError::InvalidPath(PathError::Malformed(_))
            | FileError::IsDirectory(_)
            | FileError::TooManySandboxes(_) => StatusCode::BAD_REQUEST,
            FileError::InvalidPath(PathError::Unknown(_))
            | FileError::NoLog
            | FileError::Missing(_) => StatusCode::NOT_FOUND,
            FileError::Denied(_) | FileError::Outside(_) | FileError::NotRegularFile(_) => {
                StatusCode::FORBIDDEN
            }
            FileError::Io { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self::new(code, error)
    }
}

/// A byte range of a file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FileChunk {
    /// The size of the whole file.
    pub(super) size: u64,
    /// The start of the chunk: later than requested when the requested bytes are no longer kept.
    pub(super) offset: u64,
    pub(super) data: Vec<u8>,
}

impl FileBrowser {
    pub(super) async fn for_caller(
        operator: &OperatorContext,
        caller: &Caller,
    ) -> Result<Self, HttpError> {
        Ok(Self {
            work_dir: operator.paths.root().to_owned(),
            log: operator.operator_flags.external_log_file.clone(),
            read_bytes_max: operator.operator_flags.files_read_max,
            authorizer: FileAuthorizer::new(operator, caller).await?,
        })
    }

    /// Lists a directory, sorted by path. For a file the list is empty, as in Mesos.
    pub(super) fn list(&self, path: &str) -> Result<Vec<v1::FileInfo>, FileError> {
        if let Some(query) = SandboxQuery::parse(path) {
            return self.search(path, &query);
        }
        match VirtualPath::parse(path, &self.work_dir)? {
            VirtualPath::Log => {
                // Opening the file checks that it exists and that the caller may read it.
                self.open(path)?;
                Ok(Vec::new())
            }
            VirtualPath::Sandbox { sandbox, within } => {
                self.list_in_sandbox(path, &sandbox, &within)
            }
        }
    }

    /// `path` is the whole path as requested, and `within` is its part below the sandbox.
    fn list_in_sandbox(
        &self,
        path: &str,
        sandbox: &Sandbox,
        within: &Path,
    ) -> Result<Vec<v1::FileInfo>, FileError> {
        let sandbox = self.open_sandbox(path, sandbox)?;
        let io_error = |error| FileError::from_io(path, error);
        if !sandbox.metadata(within).map_err(io_error)?.is_dir() {
            return Ok(Vec::new());
        }
        let dir = sandbox.open_dir(within).map_err(io_error)?;
        let mut names = NameCache::default();
        let mut infos: Vec<v1::FileInfo> = Vec::new();
        for entry in dir.entries().map_err(io_error)?.take(ENTRIES_MAX) {
            let entry = entry.map_err(io_error)?;
            let name = entry.file_name();
            // A symlink is listed as its target, so that a directory opens as one. Resolution is confined to the
            // sandbox; a symlink that leads out of it is listed as a symlink.
            let metadata = sandbox.metadata(within.join(&name));
            let Ok(metadata) = metadata.or_else(|_| dir.symlink_metadata(&name)) else {
                continue;
            };
            let entry_path = Path::new(path).join(&name);
            infos.push(file_info(&entry_path, &metadata, &mut names));
        }
        infos.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(infos)
    }

    /// Opens a file; for a rotated output, all of its remaining files.
    pub(super) fn open(&self, path: &str) -> Result<OpenFile, FileError> {
        match VirtualPath::parse(path, &self.work_dir)? {
            VirtualPath::Log => {
                self.authorizer.authorize_log()?;
                let log = self.log.as_ref().ok_or(FileError::NoLog)?;
                OpenFile::single(require_regular_file(path, File::open(log))?, path)
            }
            VirtualPath::Sandbox { sandbox, within } => {
                let dir = self.open_sandbox(path, &sandbox)?;
                OpenFile::with_rotated_files(path, &within, |location| {
                    open_in(&dir, location, path)
                })
            }
        }
    }

    /// Reads `length` bytes from `offset`, or to the end, but never more than the limit for one read. Without an
    /// offset, returns only the size.
    pub(super) fn read(
        &self,
        path: &str,
        offset: Option<u64>,
        length: Option<u64>,
    ) -> Result<FileChunk, FileError> {
        let file = self.open(path)?;
        let size = file.size();
        let offset = offset.unwrap_or(size).max(file.first_kept_offset());
        let bytes = length.unwrap_or(u64::MAX).min(self.read_bytes_max);
        let data = file.read_at(offset, bytes);
        let data = data.map_err(|error| FileError::from_io(path, error))?;
        ::metrics::counter!(metrics::FILE_BYTES_TOTAL).increment(data.len() as u64);
        Ok(FileChunk { size, offset, data })
    }

    /// Opens a sandbox, if the caller may. There is no other way to its files.
    fn open_sandbox(&self, path: &str, sandbox: &Sandbox) -> Result<Dir, FileError> {
        let io_error = |error| FileError::from_io(path, error);
        let mut location = match sandbox {
            Sandbox::At(location) => location.clone(),
            Sandbox::OfAnyAgent(run) => self.find_newest_run(run).map_err(io_error)?,
        };
        // The link `latest` is read only once, since a moment later it may lead to the run of another user.
        if location.symlink_metadata().map_err(io_error)?.is_symlink() {
            location = location.with_file_name(location.read_link().map_err(io_error)?);
        }
        let dir = Dir::open_ambient_dir(&location, ambient_authority()).map_err(io_error)?;
        let uid = dir.dir_metadata().map_err(io_error)?.uid();
        self.authorizer.authorize_sandbox(&location, uid)?;
        Ok(dir)
    }

    /// Looks for `run` below the directory of each agent id that this work directory has had, and returns the most
    /// recently modified match.
    fn find_newest_run(&self, run: &Path) -> io::Result<PathBuf> {
        let agents = std::fs::read_dir(self.work_dir.join("slaves"))?;
        let runs = agents.flatten().filter_map(|agent| {
            let location = agent.path().join(run);
            let mtime = std::fs::metadata(&location).ok()?.modified().ok()?;
            Some((mtime, location))
        });
        let newest = runs.max_by_key(|(mtime, _)| *mtime);
        newest
            .map(|(_, location)| location)
            .ok_or(io::ErrorKind::NotFound.into())
    }
}

/// Opens a file of a sandbox.
fn open_in(dir: &Dir, within: &Path, path: &str) -> Result<File, FileError> {
    let metadata = dir.metadata(within);
    let metadata = metadata.map_err(|error| FileError::from_io(path, error))?;
    if metadata.is_dir() {
        return Err(FileError::IsDirectory(path.to_owned()));
    }
    if !metadata.is_file() {
        return Err(FileError::NotRegularFile(path.to_owned()));
    }
    let mut options = OpenOptions::new();
    // The task may have replaced the file by a FIFO since the check above. Opening that must not block, and the type
    // is checked again afterwards.
    options.read(true).custom_flags(nix::libc::O_NONBLOCK);
    let file = dir.open_with(within, &options);
    require_regular_file(path, file.map(cap_std::fs::File::into_std))
}

/// Refuses everything but files.
fn require_regular_file(path: &str, file: io::Result<File>) -> Result<File, FileError> {
    let io_error = |error| FileError::from_io(path, error);
    let file = file.map_err(io_error)?;
    if file.metadata().map_err(io_error)?.is_file() {
        Ok(file)
    } else {
        Err(FileError::NotRegularFile(path.to_owned()))
    }
}

/// Names of users and groups, each looked up once.
#[derive(Debug, Default)]
struct NameCache {
    users: BTreeMap<u32, String>,
    groups: BTreeMap<u32, String>,
}

impl NameCache {
    /// The user's name, or its uid if it has none.
    fn user(&mut self, id: u32) -> String {
        let name = || user_name(Some(id));
        self.users.entry(id).or_insert_with(name).clone()
    }

    fn group(&mut self, id: u32) -> String {
        let name = || {
            let group = Group::from_gid(Gid::from_raw(id)).ok().flatten();
            group.map_or_else(|| id.to_string(), |group| group.name)
        };
        self.groups.entry(id).or_insert_with(name).clone()
    }
}

fn file_info(path: &Path, metadata: &Metadata, names: &mut NameCache) -> v1::FileInfo {
    let seconds = metadata.mtime();
    v1::FileInfo {
        path: path.to_string_lossy().into_owned(),
        nlink: i32::try_from(metadata.nlink()).ok(),
        size: Some(metadata.size()),
        mtime: Some(v1::TimeInfo {
            nanoseconds: seconds.saturating_mul(1_000_000_000),
        }),
        mode: Some(metadata.mode()),
        uid: Some(names.user(metadata.uid())),
        gid: Some(names.group(metadata.gid())),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    const RUN: &str = "frameworks/f/executors/e/runs";

    fn files(work_dir: &Path) -> FileBrowser {
        let runs = work_dir.join("slaves/S0").join(RUN);
        std::fs::create_dir_all(runs.join("c/sub")).expect("a sandbox");
        symlink("c", runs.join("latest")).expect("a link");
        std::fs::write(runs.join("c/stdout"), "0123456789").expect("written");
        std::fs::write(work_dir.join("secret"), "secret").expect("written");
        FileBrowser {
            work_dir: work_dir.to_owned(),
            log: None,
            read_bytes_max: 4,
            authorizer: FileAuthorizer::default(),
        }
    }

    fn code(error: FileError) -> u16 {
        HttpError::from(error).code.as_u16()
    }

    #[test]
    fn a_file_is_read_page_by_page() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = files(folder.path());
        let path = format!("/{RUN}/latest/stdout");
        let read = |offset, length| {
            let part = files.read(&path, offset, length).expect("a file");
            assert_eq!(part.size, 10);
            String::from_utf8(part.data).expect("text")
        };
        assert_eq!(read(Some(0), None), "0123");
        assert_eq!(read(Some(4), Some(100)), "4567");
        assert_eq!(read(Some(8), None), "89");
        assert_eq!(read(Some(1), Some(2)), "12");
        assert_eq!(read(Some(10), None), "");
        assert_eq!(read(Some(u64::MAX), None), "");
        assert_eq!(read(None, None), "");
        assert_eq!(read(Some(0), Some(0)), "");
    }

    #[test]
    fn a_directory_is_listed_and_links_are_followed_within_the_sandbox() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = files(folder.path());
        let sandbox = folder.path().join("slaves/S0").join(RUN).join("latest");
        symlink("/etc/passwd", sandbox.join("out")).expect("a link");
        // As the tasks of a group are found.
        std::fs::create_dir(sandbox.join("tasks")).expect("a folder");
        symlink("../sub", sandbox.join("tasks/t")).expect("a link");
        let kind = |info: &v1::FileInfo| info.mode.expect("a mode") & 0o170_000;
        let tasks = files.list(&format!("/{RUN}/latest/tasks")).expect("listed");
        assert_eq!((tasks.len(), kind(&tasks[0])), (1, 0o040_000));
        let listed = files.list(sandbox.to_str().expect("text")).expect("listed");
        let names: Vec<_> = listed
            .iter()
            .map(|info| info.path.rsplit('/').next().expect("a name"))
            .collect();
        assert_eq!(names, ["out", "stdout", "sub", "tasks"]);
        assert_eq!(listed[1].size, Some(10));
        assert_eq!(kind(&listed[0]), 0o120_000);
        let file = format!("/{RUN}/latest/stdout");
        assert_eq!(files.list(&file).expect("a file"), []);
    }

    #[test]
    fn sandboxes_are_found_by_an_id_or_its_beginning() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = files(folder.path());
        let other = folder
            .path()
            .join("slaves/S1/frameworks/f/executors/e2/runs/d");
        std::fs::create_dir_all(other).expect("a sandbox");
        let search = |id| files.list(&format!("/frameworks/f/executors/{id}"));
        for (id, count) in [("e", 1), ("e*", 2), ("e2*", 1), ("x", 0)] {
            assert_eq!(search(id).expect(id).len(), count, "{id}");
        }
        assert_eq!(search("e").expect("a list")[0].path, format!("/{RUN}/c"));
        assert_eq!(code(search("..").expect_err("no id")), 400);
    }

    #[test]
    fn nothing_leads_out() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = files(folder.path());
        let sandbox = folder.path().join("slaves/S0").join(RUN).join("c");
        symlink("/etc/passwd", sandbox.join("absolute")).expect("a link");
        symlink("../../../../../../../../secret", sandbox.join("up")).expect("a link");
        symlink("/", sandbox.join("root")).expect("a link");
        symlink("sub", sandbox.join("inner")).expect("a link");
        for (name, expect) in [
            ("absolute", 403),
            ("up", 403),
            ("root/etc/passwd", 403),
            ("no-such", 404),
            ("stdout/x", 404),
            ("sub", 400),
        ] {
            let path = format!("/{RUN}/c/{name}");
            let error = files.read(&path, Some(0), None).expect_err(name);
            assert_eq!(code(error), expect, "{name}");
        }
        let listed = files.list(&format!("/{RUN}/c/root")).expect_err("outside");
        assert_eq!(code(listed), 403);
        std::fs::write(sandbox.join("sub/file"), "x").expect("written");
        let inner = files.read(&format!("/{RUN}/c/inner/file"), Some(0), None);
        assert_eq!(inner.expect("within").data, b"x");
    }

    #[test]
    fn a_pipe_is_not_waited_for() {
        let folder = tempfile::tempdir().expect("a folder");
        let files = files(folder.path());
        let sandbox = folder.path().join("slaves/S0").join(RUN).join("c");
        nix::unistd::mkfifo(&sandbox.join("pipe"), nix::sys::stat::Mode::S_IRWXU).expect("a pipe");
        let error = files.open(&format!("/{RUN}/c/pipe")).expect_err("no file");
        assert_eq!(code(error), 403);
    }

    #[test]
    fn the_log_is_served_when_there_is_one() {
        let folder = tempfile::tempdir().expect("a folder");
        let mut files = files(folder.path());
        let none = files.open(virtual_path::LOG).expect_err("no log");
        assert_eq!(code(none), 404);
        files.log = Some(folder.path().join("secret"));
        let part = files.read(virtual_path::LOG, Some(0), None).expect("a log");
        assert_eq!(part.data, b"secr");
    }
}
