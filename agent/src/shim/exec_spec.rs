//! The spec that a shim passes to the second stage of a confined command, and the replies to it.
//!
//! A *shim* is the process that runs and watches one command for the agent. It runs its own program again as the
//! *second stage*, which enters the container ([`super::enter`]) and then executes the command. The spec is in a memory
//! file, because it holds the command's environment: neither process listings nor the dynamic loader may see that
//! before all privileges are dropped that the command must not have.

use std::fs::File;
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::unistd::Pid;
use regency_agent_core::Exit;
use rustix::io::{FdFlags, fcntl_setfd};
use serde::{Deserialize, Serialize};

use super::protocol::confinement::Confinement;
use super::protocol::constants::{OWN_EXECUTABLE, SHIM_MARK, SUBCOMMAND};
use super::protocol::exit_file;
use super::protocol::sandbox_path::SandboxPath;
use super::protocol::spec::Program;

/// The command to execute, and its confinement.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ExecSpec {
    pub(super) program: Program,
    /// All of the command's environment.
    pub(super) environment: Vec<(String, String)>,
    /// The working directory, user and confinement with which the command runs.
    #[serde(flatten)]
    pub(super) destination: ExecTarget,
    /// The descriptor for the replies.
    #[serde(rename = "answers")]
    replies: RawFd,
}

/// Where and as whom a confined command runs.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ExecTarget {
    pub(super) directory: SandboxPath,
    /// User and group; absent: those of the agent.
    pub(super) owner: Option<(u32, u32)>,
    pub(super) confinement: Confinement,
}

/// The reply of the second stage.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ExecReply {
    /// The process with this pid has entered the container, and executes the command next.
    Entered(i32),
    /// The container could not be entered, for this reason.
    Refused(String),
}

/// The shim's side before the spawn: the spec that the child inherits, and the pipe for its replies.
pub(super) struct ExecChannel {
    spec: File,
    reply_writer: PipeWriter,
    reply_reader: PipeReader,
}

/// The replies of a spawned second stage.
pub(super) struct ExecReplies(BufReader<PipeReader>);

impl ExecChannel {
    /// # Errors
    /// Any I/O error.
    pub(super) fn new(
        program: &Program,
        environment: &[(String, String)],
        destination: ExecTarget,
    ) -> io::Result<Self> {
        let (reply_reader, reply_writer) = io::pipe()?;
        // Without close-on-exec, the child inherits the descriptor.
        fcntl_setfd(&reply_writer, FdFlags::empty())?;
        let spec = ExecSpec {
            program: program.clone(),
            environment: environment.to_vec(),
            destination,
            replies: reply_writer.as_raw_fd(),
        };
        // The name is only a label that appears in `/proc`. The child finds the file by its inherited descriptor.
        let mut file = File::from(memfd_create(c"order", MFdFlags::empty())?);
        file.write_all(&serde_json::to_vec(&spec)?)?;
        Ok(Self {
            spec: file,
            reply_writer,
            reply_reader,
        })
    }

    /// The command that starts the second stage. `flag` is `--enter`, or `--init` for process 1 of a new pid namespace.
    pub(super) fn command(&self, flag: &str) -> Command {
        second_stage(flag, self.spec.as_raw_fd())
    }

    /// After the spawn: closes the write end, which the child now has, and returns the read end.
    pub(super) fn into_replies(self) -> ExecReplies {
        drop(self.reply_writer);
        ExecReplies(BufReader::new(self.reply_reader))
    }
}

impl ExecReplies {
    /// Waits for the first reply; `None` when the child ended without one, because it was killed.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(super) fn wait_for_entry(&mut self) -> io::Result<Option<ExecReply>> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        if line.is_empty() {
            Ok(None)
        } else {
            Ok(Some(serde_json::from_str(&line)?))
        }
    }

    /// Returns how the command ended, if process 1 of its namespace reported that. Call only after that process has
    /// exited.
    pub(super) fn read_command_exit(&mut self) -> Option<Exit> {
        let mut text = String::new();
        // An unreadable reply counts as none.
        self.0.read_to_string(&mut text).ok()?;
        exit_file::parse(&text)
    }
}

/// This program again, to run the spec at a descriptor.
fn second_stage(flag: &str, descriptor: RawFd) -> Command {
    let mut command = Command::new(OWN_EXECUTABLE);
    if let Some(name) = std::env::args_os().next() {
        command.arg0(name);
    }
    // The variable `SHIM_MARK` identifies a process as a shim, which the second stage is not.
    command
        .args([SUBCOMMAND, flag, &descriptor.to_string()])
        .env_remove(SHIM_MARK);
    command
}

/// The second stage's side: the inherited spec, and the pipe for replies.
pub(super) struct InheritedSpec {
    pub(super) spec: ExecSpec,
    descriptor: RawFd,
    replies: File,
}

impl InheritedSpec {
    /// # Errors
    /// When `descriptor` is not the number of a file descriptor that holds a spec.
    pub(super) fn read(descriptor: &str) -> anyhow::Result<Self> {
        let descriptor: RawFd = descriptor.parse()?;
        // Reopened through `/proc`, which gives owned descriptors that close on exec.
        let spec: ExecSpec =
            serde_json::from_reader(BufReader::new(File::open(proc_fd_path(descriptor))?))?;
        let replies = File::options()
            .write(true)
            .open(proc_fd_path(spec.replies))?;
        Ok(Self {
            spec,
            descriptor,
            replies,
        })
    }

    /// The command that passes the same spec on to a child.
    pub(super) fn child_command(&self, flag: &str) -> Command {
        second_stage(flag, self.descriptor)
    }

    /// Closes the inherited descriptors, so that no other child inherits them.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn close_descriptors(&self) -> io::Result<()> {
        nix::unistd::close(self.descriptor)?;
        Ok(nix::unistd::close(self.spec.replies)?)
    }

    /// Sends a reply to the shim, as one line of JSON.
    ///
    /// # Errors
    /// When the shim is gone.
    pub(super) fn answer(&mut self, reply: &ExecReply) -> io::Result<()> {
        let mut line = serde_json::to_vec(reply)?;
        line.push(b'\n');
        self.replies.write_all(&line)
    }

    /// Sends the last reply: the exit of the command.
    ///
    /// # Errors
    /// When the shim is gone.
    pub(super) fn report_exit(&mut self, exit: Exit) -> io::Result<()> {
        self.replies.write_all(exit_file::text(exit).as_bytes())
    }
}

fn proc_fd_path(descriptor: RawFd) -> PathBuf {
    format!("/proc/self/fd/{descriptor}").into()
}

/// Returns the pid under which the shim sees this process, even if this process is in a new pid namespace.
///
/// Call it before entering the container, while `/proc` is still the mount that was inherited from the shim.
///
/// # Errors
/// When `/proc` does not provide the pid.
pub(super) fn own_pid() -> io::Result<Pid> {
    let link = std::fs::read_link("/proc/self")?;
    let pid = link.to_str().and_then(|text| text.parse().ok());
    pid.map(Pid::from_raw)
        .ok_or_else(|| io::Error::other("/proc does not name this process"))
}
