//! The file `$REGENCY_OUTPUT`, through which a command task returns a small result.
//!
//! A task requests the file by setting `$REGENCY_OUTPUT_BYTES_MAX`. At the launch, the agent gives it the path of the
//! file in its sandbox. When the command has succeeded, the agent reads the file, and sends its content as the `data`
//! of TASK_FINISHED.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use bytes::Bytes;
use nix::libc::{O_NOFOLLOW, O_NONBLOCK, O_PATH};
use prost::Message as _;
use regency_agent_core::{Launch, OUTPUT_OF_REMOVED_SANDBOX};
use regency_types::AgentId;
use regency_wire::abilities::has_image;
use regency_wire::v1;

use crate::containerizer::launcher::command::SpecError;
use crate::os::files;
use crate::shim::protocol::constants::OUTPUT_FILE;
use crate::store::work_dir::Paths;

/// The variable by which a task requests the file, and limits its size.
const LIMIT_VARIABLE: &str = "REGENCY_OUTPUT_BYTES_MAX";
const PATH_VARIABLE: &str = "REGENCY_OUTPUT";
/// The limit of tasks that request more.
const BYTES_MAX: u64 = 64 << 10;
const ROOT_GID: u32 = 0;
const MODE_ALL_WRITE: u32 = 0o666;
const MODE_GROUP_ONLY_READS: u32 = 0o646;

/// The reason that a task fails although its command succeeded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OutputFileError {
    #[error("$REGENCY_OUTPUT has {size} bytes, more than the limit of {limit}")]
    TooLarge { size: u64, limit: u64 },
    #[error(
        "$REGENCY_OUTPUT cannot be read: {cause}; write a regular file of at most {limit} bytes"
    )]
    Unreadable { cause: io::Error, limit: u64 },
}

impl OutputFileError {
    /// Whether the machine has failed, so that nothing is known about the file.
    pub(crate) fn is_of_machine(&self) -> bool {
        // A lease on the file is no failure of the machine, and may last.
        matches!(self, Self::Unreadable { cause, .. } if cause.kind() != io::ErrorKind::WouldBlock && files::is_of_machine(cause))
    }
}

/// The most bytes of a task's file; `None` if it requests no file.
fn limit(task: &v1::TaskInfo) -> Result<Option<u64>, SpecError> {
    let environment = task.command.iter().flat_map(|it| &it.environment);
    let mut variables = environment.flat_map(|it| &it.variables);
    let Some(variable) = variables.rfind(|it| it.name == LIMIT_VARIABLE) else {
        return Ok(None);
    };
    match variable.value().parse::<u64>() {
        Ok(bytes) => Ok(Some(bytes.min(BYTES_MAX))),
        Err(_) => Err(SpecError::OutputLimit(
            variable.value().chars().take(40).collect(),
        )),
    }
}

/// The variable with the file's path, if the task requests one. `sandbox` is the path that the task sees.
pub(super) fn variable(
    task: &v1::TaskInfo,
    sandbox: &Path,
) -> Result<Option<(String, String)>, SpecError> {
    let path = || sandbox.join(OUTPUT_FILE).to_string_lossy().into_owned();
    Ok(limit(task)?.map(|_| (PATH_VARIABLE.to_owned(), path())))
}

/// Creates the file in advance for a task with a container image. The image may run as any user, who may be unable to
/// create files in the sandbox, so the file is made writable for "others".
///
/// That is safe only if [`crate::store::sandbox::open_to_container`] has closed the directory above the sandbox to
/// the other users of the machine. Otherwise no file is created.
pub(super) fn create_for_image(sandbox: &Path) -> io::Result<()> {
    let others_may_enter = sandbox.join("..").metadata()?.mode() & 0o001 != 0;
    if others_may_enter {
        return Ok(());
    }
    let directory = sandbox.metadata()?;
    let file = File::create_new(sandbox.join(OUTPUT_FILE))?;
    fchown(&file, Some(directory.uid()), Some(directory.gid()))?;
    // Users of the machine who are in the sandbox's group can still reach the file, so the group may only read it.
    // The group of root is an exception: an image's user without a group of its own runs in that group (Dockerfile
    // reference, USER), and would otherwise be unable to write.
    let mode = if directory.gid() == ROOT_GID {
        MODE_ALL_WRITE
    } else {
        MODE_GROUP_ONLY_READS
    };
    file.set_permissions(Permissions::from_mode(mode))
}

/// The content of the file of a task that has ended; `None` if it requested no file.
pub(super) fn read(
    paths: &Paths,
    agent: &AgentId,
    launch: &Launch,
) -> Option<Result<Bytes, OutputFileError>> {
    // A task whose description or limit is invalid was given no file, like one that requests none.
    let task = v1::TaskInfo::decode(launch.task_info.clone()).ok()?;
    let limit = limit(&task).ok()??;
    let is_image = task.container.as_ref().is_some_and(has_image);
    Some(read_in(&paths.sandbox_of(agent, launch), is_image, limit))
}

fn read_in(sandbox: &Path, is_image: bool, limit: u64) -> Result<Bytes, OutputFileError> {
    let unreadable = |cause| OutputFileError::Unreadable { cause, limit };
    let file = match open(sandbox, is_image) {
        Ok(Some(file)) => file,
        Ok(None) if sandbox.try_exists().map_err(unreadable)? => return Ok(Bytes::new()),
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(unreadable(error)),
        // It may also go while the file is opened.
        Ok(None) | Err(_) => return Ok(Bytes::from_static(OUTPUT_OF_REMOVED_SANDBOX)),
    };
    let mut content = Vec::new();
    (&file)
        .take(limit + 1)
        .read_to_end(&mut content)
        .map_err(unreadable)?;
    if content.len() as u64 > limit {
        let size = file.metadata().map_err(unreadable)?.len();
        return Err(OutputFileError::TooLarge { size, limit });
    }
    Ok(content.into())
}

/// Opens the file if it exists. Only a regular file of the task is accepted, so that a task cannot have the agent read
/// a file that is closed to the task itself.
fn open(sandbox: &Path, is_image: bool) -> io::Result<Option<File>> {
    let with_flags =
        |flags, path: &Path| OpenOptions::new().read(true).custom_flags(flags).open(path);
    // These flags give a handle of the link, pipe or device itself, without opening it (open(2), O_PATH).
    let handle = match with_flags(O_PATH | O_NOFOLLOW, &sandbox.join(OUTPUT_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        handle => handle?,
    };
    let metadata = handle.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other(
            "it is a link, a directory or a special file",
        ));
    }
    let user = sandbox.metadata()?.uid();
    // A task with an image, or one of root, can write as any user. Its file may have any owner, but only one name, so
    // that it is no hard link to somebody else's file.
    let may_switch_user = is_image || user == 0;
    let is_own = metadata.uid() == user || (may_switch_user && metadata.nlink() == 1);
    let owner_may_read = metadata.mode() & 0o400 != 0;
    if !is_own || !owner_may_read {
        return Err(io::Error::other(
            "the task's user does not own it, or may not read it",
        ));
    }
    // Opening through the handle reaches the file that was checked, even if its path was replaced since.
    let same_file = format!("/proc/self/fd/{}", handle.as_raw_fd());
    // Without `O_NONBLOCK`, opening would wait if another process held a write lease on the file (fcntl(2), Leases).
    with_flags(O_NONBLOCK, Path::new(&same_file)).map(Some)
}
