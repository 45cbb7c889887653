//! The `stdout` and `stderr` files of commands, written directly or, if they have a size limit, through a
//! [`PipeCopier`]. Also the shim's own log.
//!
//! Root opens these files in directories that the command's user controls. So only a regular file of that user is
//! opened: no target of a symbolic link, and no hard link to another user's file.
//!
//! The *shim* is the process that supervises one command. An `owner` is the uid and gid of the command's user; `None`
//! for the agent's user.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;
use std::sync::Once;

use cap_std::ambient_authority;
use cap_std::fs::Dir;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl, openat};
use nix::sys::stat::Mode;

use super::docker::spec::DockerSpec;
use super::pipe_copier::{PipeCopier, copy_rest};
use super::protocol::dropped_file::{self, DropCause};
use super::protocol::spec::{CommandSpec, ContainerSpec, OutputLimits, Program};
use super::rotation::{RotatedFile, RotationLimit};

/// Mode of a new file.
const MODE: Mode = Mode::from_bits_truncate(0o644);

/// The standard output and error of a command.
pub(super) struct Outputs {
    pub(super) stdout: File,
    pub(super) stderr: File,
    pub(super) copiers: PipeCopiers,
}

/// The threads that copy a command's output into its files.
#[derive(Debug, Default)]
pub(super) struct PipeCopiers {
    /// The pipes whose threads have not been started, each with its file.
    waiting: Vec<(io::PipeReader, RotatedFile)>,
    running: Vec<PipeCopier>,
}

impl PipeCopiers {
    /// Starts the threads, unless they run already.
    ///
    /// # Errors
    /// When a thread cannot be created. The call may be repeated.
    pub(super) fn start_threads(&mut self) -> io::Result<()> {
        while let Some((reader, _)) = self.waiting.first() {
            let copier = PipeCopier::begin(reader.try_clone()?, || self.waiting.remove(0).1)?;
            self.running.push(copier);
        }
        Ok(())
    }

    /// Waits until all output of the command is written.
    pub(super) fn finish(self) {
        for (reader, file) in self.waiting {
            if let Err(error) = copy_rest(reader, file) {
                log_line(&format!("cannot copy the command's output: {error}"));
            }
        }
        self.running.into_iter().for_each(PipeCopier::finish);
    }
}

impl Outputs {
    /// Opens the outputs of a task. The caller calls [`PipeCopiers::start_threads`] only after it has started the
    /// command, because starting a command is cheaper while the shim has one thread.
    ///
    /// # Errors
    /// As [`open_in_task`].
    pub(super) fn for_task(spec: &CommandSpec) -> io::Result<Self> {
        Self::open(
            &task_directory(&spec.sandbox, spec.output_directory.as_deref())?,
            spec.owner,
            spec.output,
        )
    }

    /// Opens the outputs of a Docker container.
    ///
    /// # Errors
    /// As [`open_in_task`].
    pub(super) fn for_docker(spec: &DockerSpec) -> io::Result<Self> {
        Self::open(
            &task_directory(&spec.sandbox, spec.output_directory.as_deref())?,
            spec.owner,
            spec.output,
        )?
        .with_copiers_started()
    }

    /// Opens the outputs of a nested or standalone container.
    ///
    /// # Errors
    /// As [`open_in_container`].
    pub(super) fn for_container(spec: &ContainerSpec) -> io::Result<Self> {
        Self::open(&container_directory(spec)?, spec.owner, spec.output)?.with_copiers_started()
    }

    fn with_copiers_started(mut self) -> io::Result<Self> {
        self.copiers.start_threads()?;
        Ok(self)
    }

    fn open(dir: &impl AsFd, owner: Option<(u32, u32)>, limits: OutputLimits) -> io::Result<Self> {
        let mut copiers = PipeCopiers::default();
        let mut open = |name: &str| {
            let Some(limit) = RotationLimit::for_output(limits, name) else {
                return open_for_append(dir, name, owner);
            };
            let file = RotatedFile::open(dir, name, owner, limit)?;
            let (reader, writer) = io::pipe()?;
            let writer = File::from(OwnedFd::from(writer));
            // The command's user must own the pipe to reopen it as /dev/stdout.
            if let Some((user, group)) = owner {
                fchown(&writer, Some(user), Some(group))?;
            }
            copiers.waiting.push((reader, file));
            Ok(writer)
        };
        let stderr = open("stderr")?;
        let stdout = open("stdout")?;
        Ok(Self {
            stdout,
            stderr,
            copiers,
        })
    }
}

/// Opens `stderr` of a task for one of its checks.
///
/// # Errors
/// As [`open_for_append`], and when there is no such directory.
pub(super) fn open_for_check(spec: &CommandSpec) -> io::Result<File> {
    open_stderr(&spec.sandbox, spec.owner, spec.output)
}

/// Opens `stderr` of a sandbox for a caller that writes little.
///
/// # Errors
/// As [`open_for_append`], and when there is no such directory.
pub(crate) fn open_stderr(
    sandbox: &Path,
    owner: Option<(u32, u32)>,
    limits: OutputLimits,
) -> io::Result<File> {
    let dir = File::open(sandbox)?;
    match RotationLimit::for_output(limits, "stderr") {
        Some(limit) => RotatedFile::open(dir, "stderr", owner, limit)?.into_file(),
        None => open_for_append(dir, "stderr", owner),
    }
}

/// Opens the file that logs the output of a container's terminal.
///
/// # Errors
/// As [`open_in_container`].
pub(super) fn open_terminal_log(spec: &ContainerSpec) -> io::Result<Box<dyn Write + Send>> {
    let dir = container_directory(spec)?;
    Ok(match RotationLimit::for_output(spec.output, "stdout") {
        Some(limit) => Box::new(RotatedFile::open(dir, "stdout", spec.owner, limit)?),
        None => Box::new(open_for_append(dir, "stdout", spec.owner)?),
    })
}

/// Opens a file in a task's sandbox, a directory that only the agent can have put in place.
///
/// # Errors
/// As [`open_for_append`], and when there is no such directory.
pub(super) fn open_in_task(spec: &CommandSpec, name: &str) -> io::Result<File> {
    open_for_append(
        task_directory(&spec.sandbox, spec.output_directory.as_deref())?,
        name,
        spec.owner,
    )
}

/// Opens a file of a container, without following a link out of the trusted directory `spec.base`.
///
/// # Errors
/// As [`open_for_append`], and when there is no such directory.
pub(super) fn open_in_container(spec: &ContainerSpec, name: &str) -> io::Result<File> {
    open_for_append(container_directory(spec)?, name, spec.owner)
}

/// Counts output that is gone, for the agent's metrics.
pub(super) fn count_dropped(cause: DropCause, bytes: u64) {
    static LOGGED: Once = Once::new();
    if let Some(file) = std::env::var_os(dropped_file::VARIABLE)
        && let Err(error) = dropped_file::add(Path::new(&file), cause, bytes)
    {
        LOGGED.call_once(|| log_line(&format!("cannot count dropped output: {error}")));
    }
}

/// The directory of the outputs: the sandbox or, for an init step or a sidecar, the path `within` it. No link is
/// followed out of the sandbox.
fn task_directory(sandbox: &Path, within: Option<&Path>) -> io::Result<Dir> {
    let root = Dir::from_std_file(File::open(sandbox)?);
    match within {
        Some(path) => root.open_dir(path),
        None => Ok(root),
    }
}

fn container_directory(spec: &ContainerSpec) -> io::Result<Dir> {
    Dir::open_ambient_dir(&spec.base, ambient_authority())?.open_dir(&spec.within)
}

/// Opens the file `name` in `dir` for appending. A missing file is created for `owner`.
///
/// # Errors
/// Any I/O error, or when the existing entry is not a file of the owner.
pub(super) fn open_for_append(
    dir: impl AsFd,
    name: &str,
    owner: Option<(u32, u32)>,
) -> io::Result<File> {
    let flags = OFlag::O_WRONLY | OFlag::O_APPEND | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
    let create_flags = flags | OFlag::O_CREAT | OFlag::O_EXCL;
    match openat(&dir, name, create_flags, MODE) {
        Ok(file) => {
            let file = File::from(file);
            if let Some((user, group)) = owner {
                fchown(&file, Some(user), Some(group))?;
            }
            Ok(file)
        }
        Err(Errno::EEXIST) => open_existing(dir, name, flags, owner),
        Err(error) => Err(error.into()),
    }
}

/// Opens an entry that the command's user may have put there, but only if it is a regular file of that user.
fn open_existing(
    dir: impl AsFd,
    name: &str,
    flags: OFlag,
    owner: Option<(u32, u32)>,
) -> io::Result<File> {
    let refusal = || io::Error::other(format!("'{name}' is there, and no file of the task's user"));
    // Opening a FIFO without a reader would block.
    let existing = match openat(&dir, name, flags | OFlag::O_NONBLOCK, Mode::empty()) {
        Ok(file) => File::from(file),
        // A symbolic link, a FIFO or socket, or a directory.
        Err(Errno::ELOOP | Errno::ENXIO | Errno::EISDIR) => return Err(refusal()),
        Err(error) => return Err(error.into()),
    };
    let metadata = existing.metadata()?;
    // Without an `owner` the command runs as the agent's user, so any regular file is safe.
    if !metadata.is_file() || owner.is_some_and(|(user, _)| metadata.uid() != user) {
        return Err(refusal());
    }
    // Clears `O_NONBLOCK` again.
    fcntl(&existing, FcntlArg::F_SETFL(OFlag::O_APPEND))?;
    Ok(existing)
}

/// Writes to the shim's log, which is its standard error.
pub(super) fn log_line(text: &str) {
    regency_telemetry::print_error(regency_telemetry::log_format(), text);
}

/// Writes why the command did not start to the sandbox's `stderr`, or else to the shim's log.
pub(super) fn report_start_failure(
    stderr: io::Result<File>,
    program: &Program,
    error: &impl Display,
) {
    let text = start_failure_text(program, error);
    if let Err(write_error) = stderr.and_then(|mut file| writeln!(file, "{text}")) {
        log_line(&format!(
            "{text}; its sandbox cannot be told: {write_error}"
        ));
    }
}

/// The message for a command that did not start.
pub(super) fn start_failure_text(program: &Program, error: &impl Display) -> String {
    let program = program.argv.first().map_or("", String::as_str);
    format!("Failed to start '{program}': {error}")
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn written(folder: &Path, owner: Option<(u32, u32)>) -> io::Result<()> {
        let dir = File::open(folder)?;
        writeln!(open_for_append(&dir, "stderr", owner)?, "more")
    }

    #[test]
    fn a_file_is_made_once_and_written_at_its_end() {
        let folder = tempfile::tempdir().expect("a folder");
        for text in ["more\n", "more\nmore\n"] {
            written(folder.path(), None).expect("a file");
            let content = std::fs::read_to_string(folder.path().join("stderr"));
            assert_eq!(content.expect("a file"), text);
        }
        let me = std::fs::metadata(folder.path()).expect("a folder");
        written(folder.path(), Some((me.uid(), me.gid()))).expect("a file of this user");
    }

    #[test]
    fn what_a_task_put_in_the_place_of_its_output_is_not_written() {
        let outside = tempfile::tempdir().expect("a folder");
        let kept = outside.path().join("kept");
        std::fs::write(&kept, "mine").expect("a writable disk");
        let me = std::fs::metadata(&kept).expect("a file");
        let other = Some((me.uid() + 1, me.gid()));
        type Case<'a> = (&'a str, Option<(u32, u32)>, &'a dyn Fn(&Path));
        let cases: [Case<'_>; 5] = [
            ("a link", None, &|at| symlink(&kept, at).expect("a link")),
            ("a link to nothing", None, &|at| {
                symlink(outside.path().join("new"), at).expect("a link");
            }),
            ("another name of a file of somebody else", other, &|at| {
                std::fs::hard_link(&kept, at).expect("a name");
            }),
            ("a pipe", None, &|at| {
                nix::unistd::mkfifo(at, Mode::S_IRWXU).expect("a pipe");
            }),
            ("a folder", None, &|at| {
                std::fs::create_dir(at).expect("a folder")
            }),
        ];
        for (what, owner, put) in cases {
            let sandbox = tempfile::tempdir_in(outside.path()).expect("a folder");
            put(&sandbox.path().join("stderr"));
            let error = written(sandbox.path(), owner).expect_err(what).to_string();
            assert!(error.contains("'stderr' is there"), "{what}: {error}");
        }
        assert_eq!(std::fs::read_to_string(&kept).expect("a file"), "mine");
        assert_eq!(std::fs::metadata(&kept).expect("a file").uid(), me.uid());
        assert!(!outside.path().join("new").exists());
    }
}
