//! Spawning of a command's first process inside its *confinement*: its cgroups, namespaces, mounts and limits.
//!
//! The *shim*, this process, supervises the command and stays outside. Its child enters the confinement, if there is
//! one, and then executes the command. Where the child cannot do so right after the fork, it first executes the shim's
//! program again, as the *second stage*.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::unistd::Pid;
use regency_agent_core::{Exit, Limitation, LimitationKind};

use super::descendants;
use super::enter::{enter, open_namespace, program_command};
use super::exec_spec::{ExecChannel, ExecReplies, ExecReply, ExecTarget};
use super::mount_points::proc_fd_path;
use super::protocol::confinement::Confinement;
use super::protocol::constants::{ENTER_FLAG, INIT_FLAG};
use super::protocol::limit_file::limitation;
use super::protocol::sandbox_path::SandboxPath;
use super::protocol::spec::{CommandSpec, ContainerSpec, Program};
use crate::os::files;
use crate::os::process::{is_single_threaded, run_as, spawn_with_setup};

/// Status of a command that could not be started at all, as Mesos reports it.
pub(super) const CANNOT_START_STATUS: i32 = 1;

/// A command that is ready to get its standard streams and be spawned.
pub(super) struct PreparedCommand {
    command: Command,
    entry: EntryMethod,
}

/// The way into a command's container.
enum EntryMethod {
    /// There is nothing to enter but the working directory, which is kept open until the spawn.
    Direct { _directory: OwnedFd },
    /// The child enters the container between fork and exec.
    Forked(Box<ExecTarget>),
    /// The child executes this program again to enter the container. That is needed if the shim has threads, or if the
    /// command runs in another pid namespace, whose processes must not see the shim's memory and descriptors.
    SecondStage(ExecChannel, PidNamespace),
}

/// The pid namespace of a command.
enum PidNamespace {
    /// The shim's namespace.
    Shared,
    New,
    /// The namespace of a running container.
    Joined(File),
}

impl PidNamespace {
    fn for_confinement(confinement: &Confinement) -> Result<Self, StartError> {
        match &confinement.joins {
            Some(shim_folder) => open_namespace(shim_folder, "pid")
                .map(Self::Joined)
                .map_err(|error| StartError::NotEntered(format!("{error:#}"))),
            None if confinement.pid_namespace => Ok(Self::New),
            None => Ok(Self::Shared),
        }
    }
}

/// A spawned command.
pub(super) struct RunningCommand {
    /// The command's first process.
    pub(super) pid: Pid,
    /// The child that the shim waits for: the command itself, or process 1 of its new pid namespace.
    child: Pid,
    /// Only with a new pid namespace: the channel on which its process 1 reports the command's exit.
    replies: Option<ExecReplies>,
}

/// The reason that a command was not started.
#[derive(Debug, thiserror::Error)]
pub(super) enum StartError {
    /// A cgroup, namespace, mount or limit of its container could not be entered.
    #[error("{0}")]
    NotEntered(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl StartError {
    /// The cause to report to the agent if the container or the machine failed, and not the command itself.
    pub(super) fn setup_failure(&self) -> Option<Limitation> {
        let why = match self {
            Self::NotEntered(why) => why.clone(),
            Self::Io(error) if files::is_of_machine(error) => error.to_string(),
            Self::Io(_) => return None,
        };
        let message = format!("Failed to set up the container: {why}");
        Some(limitation(LimitationKind::Setup, message, Vec::new()))
    }
}

impl PreparedCommand {
    /// `owner` is the command's uid and gid; `None` for the agent's user.
    fn new(
        program: &Program,
        environment: &[(String, String)],
        directory: &SandboxPath,
        owner: Option<(u32, u32)>,
        confinement: &Confinement,
    ) -> Result<Self, StartError> {
        if confinement.is_empty() {
            let directory = directory.open()?.into();
            let mut command = program_command(program, environment)?;
            command.current_dir(proc_fd_path(&directory));
            if let Some(owner) = owner {
                run_as(&mut command, owner)?;
            }
            let entry = EntryMethod::Direct {
                _directory: directory,
            };
            return Ok(Self { command, entry });
        }
        let destination = ExecTarget {
            directory: directory.clone(),
            owner,
            confinement: confinement.clone(),
        };
        let namespace = PidNamespace::for_confinement(confinement)?;
        if matches!(namespace, PidNamespace::Shared) && is_single_threaded() {
            return Ok(Self {
                command: program_command(program, environment)?,
                entry: EntryMethod::Forked(Box::new(destination)),
            });
        }
        let channel = ExecChannel::new(program, environment, destination)?;
        // With `INIT_FLAG`, the second stage remains as process 1 of the new namespace until the command ends.
        // With `ENTER_FLAG`, it replaces itself with the command.
        let flag = match namespace {
            PidNamespace::New => INIT_FLAG,
            PidNamespace::Shared | PidNamespace::Joined(_) => ENTER_FLAG,
        };
        Ok(Self {
            command: channel.command(flag),
            entry: EntryMethod::SecondStage(channel, namespace),
        })
    }

    /// The command of a container.
    ///
    /// # Errors
    /// When there is no program, or the users of this machine cannot be read.
    pub(super) fn for_container(spec: &ContainerSpec) -> Result<Self, StartError> {
        let directory = SandboxPath {
            base: spec.base.clone(),
            within: spec.within.clone(),
        };
        Self::new(
            &spec.program,
            &spec.environment,
            &directory,
            spec.owner,
            &spec.confinement,
        )
    }

    /// Spawns the command, after `connect` has set its standard streams. Returns once it has entered its container.
    ///
    /// # Errors
    /// When it cannot be spawned, or cannot enter its container.
    pub(super) fn start(
        mut self,
        connect: impl FnOnce(&mut Command),
    ) -> Result<RunningCommand, StartError> {
        connect(&mut self.command);
        let child = match self.entry {
            EntryMethod::Direct { .. } => self.command.spawn()?,
            EntryMethod::Forked(destination) => fork_into(self.command, destination)?,
            EntryMethod::SecondStage(channel, namespace) => {
                return Self::start_second_stage(self.command, channel, &namespace);
            }
        };
        let pid = pid_of(&child)?;
        Ok(RunningCommand {
            pid,
            child: pid,
            replies: None,
        })
    }

    fn start_second_stage(
        mut command: Command,
        channel: ExecChannel,
        namespace: &PidNamespace,
    ) -> Result<RunningCommand, StartError> {
        let mut child = spawn_in_pid_namespace(&mut command, namespace)?;
        let child_pid = pid_of(&child)?;
        let mut replies = channel.into_replies();
        let command_pid = match replies.wait_for_entry()? {
            Some(ExecReply::Entered(pid)) => Pid::from_raw(pid),
            Some(ExecReply::Refused(message)) => {
                // The second stage ends now, and so does the first process of its namespace.
                child.wait()?;
                return Err(StartError::NotEntered(message));
            }
            // The child was killed, as its exit status will show.
            None => child_pid,
        };
        let running = RunningCommand {
            pid: command_pid,
            child: child_pid,
            replies: matches!(namespace, PidNamespace::New).then_some(replies),
        };
        Ok(running)
    }

    /// Starts the command without input, as the leader of its own process group.
    ///
    /// # Errors
    /// As [`Self::start`].
    pub(super) fn start_with_files(
        self,
        stdout: File,
        stderr: File,
    ) -> Result<RunningCommand, StartError> {
        let running = self.start(|command| {
            command
                .stdin(Stdio::null())
                .stdout(stdout)
                .stderr(stderr)
                .process_group(0);
        })?;
        Ok(running)
    }
}

impl RunningCommand {
    /// Reaps the children that have exited. Returns the command's exit if it is among them.
    ///
    /// # Errors
    /// As [`descendants::reap`].
    pub(super) fn reap(&mut self) -> rustix::io::Result<Option<Exit>> {
        let Some(exit) = descendants::reap(self.child)? else {
            return Ok(None);
        };
        let reported_exit = self
            .replies
            .as_mut()
            .and_then(ExecReplies::read_command_exit);
        Ok(Some(reported_exit.unwrap_or(exit)))
    }
}

/// Starts a child that enters its container before it executes the command.
fn fork_into(command: Command, destination: Box<ExecTarget>) -> Result<Child, StartError> {
    // `spawn` reports only an errno, so the child writes its message to a memfd.
    let mut reason =
        File::from(memfd_create(c"reason", MFdFlags::MFD_CLOEXEC).map_err(io::Error::from)?);
    let writer = reason.try_clone()?;
    let setup = move || {
        enter(&destination).or_else(|error| {
            writer.write_all_at(format!("{error:#}").as_bytes(), 0)?;
            Err(io::ErrorKind::Other.into())
        })
    };
    spawn_with_setup(command, setup).or_else(|error| {
        Err(match io::read_to_string(&mut reason)? {
            message if message.is_empty() => StartError::Io(error),
            message => StartError::NotEntered(message),
        })
    })
}

/// Starts a child in a pid namespace. This process stays in its own, and so do its later children.
fn spawn_in_pid_namespace(
    command: &mut Command,
    namespace: &PidNamespace,
) -> Result<Child, StartError> {
    let existing_namespace = match namespace {
        PidNamespace::Shared => return Ok(command.spawn()?),
        PidNamespace::New => None,
        PidNamespace::Joined(file) => Some(file),
    };
    let own_namespace = File::open("/proc/self/ns/pid")?;
    // Both calls change only the namespace in which the next children of this process start.
    let switch = match existing_namespace {
        Some(file) => setns(file, CloneFlags::CLONE_NEWPID),
        None => unshare(CloneFlags::CLONE_NEWPID),
    };
    switch
        .map_err(|error| StartError::NotEntered(format!("cannot make a pid namespace: {error}")))?;
    let child = command.spawn();
    setns(own_namespace, CloneFlags::CLONE_NEWPID).map_err(io::Error::from)?;
    Ok(child?)
}

/// Starts the command of a task or a check.
///
/// # Errors
/// Any I/O error.
pub(super) fn start(
    spec: &CommandSpec,
    stdout: File,
    stderr: File,
) -> Result<RunningCommand, StartError> {
    let command = PreparedCommand::new(
        &spec.program,
        &spec.environment,
        &SandboxPath::outermost(&spec.sandbox),
        spec.owner,
        &spec.confinement,
    )?;
    command.start_with_files(stdout, stderr)
}

/// The pid of a child. The shim needs no `Child` handle to reap it, because [`descendants::reap`] reaps all children.
pub(super) fn pid_of(child: &Child) -> io::Result<Pid> {
    Ok(Pid::from_raw(
        i32::try_from(child.id()).map_err(io::Error::other)?,
    ))
}
