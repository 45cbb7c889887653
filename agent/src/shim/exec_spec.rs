//! The spec that a shim passes to the second stage of a confined command, and the replies to it.
//!
//! The shim runs its own program again, which enters the container ([`super::enter`]) and then executes the command.
//! The spec is in a memory file, because it holds the command's environment: neither process listings nor the dynamic
//! loader may see that before all privileges are dropped that the command must not have.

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
    #[serde(flatten)]
    pub(super) destination: Destination,
    /// The descriptor that takes answers.
    answers: RawFd,
}

/// Where and as whom a confined command runs.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Destination {
    pub(super) directory: SandboxPath,
    /// User and group; absent: those of the agent.
    pub(super) owner: Option<(u32, u32)>,
    pub(super) confinement: Confinement,
}

/// The reply of the second stage.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ExecReply {
    /// Everything is entered, by the process of this number, which is about to become the command.
    Entered(i32),
    /// Something could not be entered.
    Refused(String),
}

/// The shim's side before the spawn: the spec that the child inherits, and the pipe for its replies.
pub(super) struct ExecChannel {
    order: File,
    into: PipeWriter,
    from: PipeReader,
}

/// The replies of a spawned second stage.
pub(super) struct ExecReplies(BufReader<PipeReader>);

impl ExecChannel {
    /// # Errors
    /// Any I/O error.
    pub(super) fn new(
        program: &Program,
        environment: &[(String, String)],
        destination: Destination,
    ) -> io::Result<Self> {
        let (from, into) = io::pipe()?;
        fcntl_setfd(&into, FdFlags::empty())?;
        let order = ExecSpec {
            program: program.clone(),
            environment: environment.to_vec(),
            destination,
            answers: into.as_raw_fd(),
        };
        let mut file = File::from(memfd_create(c"order", MFdFlags::empty())?);
        file.write_all(&serde_json::to_vec(&order)?)?;
        Ok(Self {
            order: file,
            into,
            from,
        })
    }

    /// The program that follows it.
    pub(super) fn command(&self, flag: &str) -> Command {
        second_stage(flag, self.order.as_raw_fd())
    }

    /// The child has it. Gives what that answers.
    pub(super) fn taken(self) -> ExecReplies {
        drop(self.into);
        ExecReplies(BufReader::new(self.from))
    }
}

impl ExecReplies {
    /// Waits for the answer; `None` when the child ended without one, because it was killed.
    ///
    /// # Errors
    /// When it cannot be read.
    pub(super) fn first(&mut self) -> io::Result<Option<ExecReply>> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        match line.is_empty() {
            true => Ok(None),
            false => Ok(Some(serde_json::from_str(&line)?)),
        }
    }

    /// Returns how the command ended, if process 1 of its namespace reported that. Call only after that process has
    /// exited.
    pub(super) fn last(&mut self) -> Option<Exit> {
        let mut text = String::new();
        // What cannot be read is as good as no word.
        self.0.read_to_string(&mut text).ok()?;
        exit_file::parse(&text)
    }
}

/// This program again, to run the spec at a descriptor.
fn second_stage(flag: &str, order: RawFd) -> Command {
    let mut command = Command::new(OWN_EXECUTABLE);
    if let Some(name) = std::env::args_os().next() {
        command.arg0(name);
    }
    command
        .args([SUBCOMMAND, flag, &order.to_string()])
        .env_remove(SHIM_MARK);
    command
}

/// The second stage's side: the inherited spec, and the pipe for replies.
pub(super) struct InheritedSpec {
    pub(super) order: ExecSpec,
    number: RawFd,
    answers: File,
}

impl InheritedSpec {
    /// # Errors
    /// When there is none behind the descriptor of that number.
    pub(super) fn read(number: &str) -> anyhow::Result<Self> {
        let number: RawFd = number.parse()?;
        // Opened again, so that nothing depends on a number: the new descriptors end with this program.
        let order: ExecSpec = serde_json::from_reader(BufReader::new(File::open(path(number))?))?;
        let answers = File::options().write(true).open(path(order.answers))?;
        Ok(Self {
            order,
            number,
            answers,
        })
    }

    /// This program again, to follow the same order as a child.
    pub(super) fn command(&self, flag: &str) -> Command {
        second_stage(flag, self.number)
    }

    /// Lets go of what was inherited, so that no other child inherits it.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn let_go(&self) -> io::Result<()> {
        nix::unistd::close(self.number)?;
        Ok(nix::unistd::close(self.order.answers)?)
    }

    /// # Errors
    /// When the shim is gone.
    pub(super) fn answer(&mut self, answer: &ExecReply) -> io::Result<()> {
        let mut line = serde_json::to_vec(answer)?;
        line.push(b'\n');
        self.answers.write_all(&line)
    }

    /// The last word: how the command ended.
    ///
    /// # Errors
    /// When the shim is gone.
    pub(super) fn ended(&mut self, exit: Exit) -> io::Result<()> {
        self.answers.write_all(exit_file::text(exit).as_bytes())
    }
}

fn path(number: RawFd) -> PathBuf {
    format!("/proc/self/fd/{number}").into()
}

/// Returns this process' pid in the shim's namespace: `/proc` is still the shim's.
///
/// # Errors
/// When `/proc` does not provide it.
pub(super) fn own_pid() -> io::Result<Pid> {
    let link = std::fs::read_link("/proc/self")?;
    let number = link.to_str().and_then(|text| text.parse().ok());
    number
        .map(Pid::from_raw)
        .ok_or_else(|| io::Error::other("/proc does not name this process"))
}
