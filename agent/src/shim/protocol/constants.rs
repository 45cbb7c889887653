//! Constants that agent and shim share: subcommand flags, file names, handshake messages and signals.
//!
//! A *shim* is the process that supervises one command and outlives the agent. For a task or an executor it is started
//! as `regency task-shim FOLDER`; the flags below select its other modes. `FOLDER` is the *shim's folder*, whose files
//! record the state of the command. A command's *confinement* is the cgroups, namespaces and limits that it runs in.

use nix::sys::signal::Signal;

// The command line.

/// Name of the subcommand.
pub const SUBCOMMAND: &str = "task-shim";

/// `--check` runs the command of one check.
pub(crate) const CHECK_FLAG: &str = "--check";

/// `--container FOLDER` runs the command of a nested or standalone container.
pub(crate) const CONTAINER_FLAG: &str = "--container";

/// `--docker FOLDER` starts a Docker container and watches it until it ends.
pub(crate) const DOCKER_FLAG: &str = "--docker";

/// `--fork-server` runs the process from which the shims of tasks are forked. A forked shim inherits the server's
/// command line, and overwrites it in memory so that it reads `task-shim FOLDER` like that of any other shim. An
/// argument cannot change its length, so the agent pads this flag with spaces to the length of a folder's path.
pub(crate) const FORK_SERVER_FLAG: &str = "--fork-server";

/// `--enter FD` is run by a child of a shim. It reads a command and its confinement from the file descriptor `FD`,
/// enters the confinement, and executes the command.
pub(crate) const ENTER_FLAG: &str = "--enter";

/// `--init FD` is like [`ENTER_FLAG`], but stays as process 1 of a new pid namespace until the command has ended.
pub(crate) const INIT_FLAG: &str = "--init";

/// `--copy FILE` lets the agent read a file as another user. It prints the file's attributes as a line of JSON
/// ([`crate::os::file_attributes::FileAttributes`]), and then its content.
pub(crate) const COPY_FLAG: &str = "--copy";

// The files in the shim's folder.

/// Created by the agent, and renamed to [`STARTED_FILE`] by the shim. It is the proof that a command never started: a
/// missing file proves nothing.
pub(crate) const WAITING_FILE: &str = "waiting";
/// Exists from just before the command starts.
pub(crate) const STARTED_FILE: &str = "started";
/// Records how the command ended.
pub(crate) const EXIT_FILE: &str = "exit";
/// Records the limit that the command's container was killed for, if any. Written before [`EXIT_FILE`].
pub(crate) const LIMIT_FILE: &str = "limit";
/// An empty file that exists if the shim got SIGTERM before its command ended. Written before [`EXIT_FILE`].
pub(crate) const TERMINATED_FILE: &str = "terminated";
/// Records the command's cgroups and namespaces, if it has any.
pub(crate) const CONFINEMENT_FILE: &str = "confinement";
/// An empty file that exists if the shim was started by an agent with `--authenticate-http-executors`.
pub(crate) const TOKEN_REQUIRED_FILE: &str = "token-required";
/// The shim's own log.
pub(crate) const LOG_FILE: &str = "shim.log";
/// Holds the pid and start time of the command. It is written only where other processes need them: for a container
/// that an operator or executor launched, and for one with namespaces of its own.
pub(crate) const COMMAND_FILE: &str = "command";

/// Identifies the Docker container ([`crate::shim::docker::spec::DockerSpec`]). Despite its name, it belongs to the
/// mode [`DOCKER_FLAG`], not to [`CONTAINER_FLAG`].
pub(crate) const CONTAINER_FILE: &str = "docker";

/// Holds the output of `docker inspect` from just after the Docker container started.
pub(crate) const INSPECTED_FILE: &str = "inspected";

// The shim's process.

/// The environment variable by which a process is recognized as a shim. Its command does not inherit it.
pub(crate) const SHIM_MARK: &str = "REGENCY_TASK_SHIM";

/// The environment variable with the agent's *epoch*: the id of its checkpoint log, which changes when the agent starts
/// without its checkpoints.
pub(crate) const AGENT_EPOCH: &str = "REGENCY_AGENT_EPOCH";

/// The executable of the process that opens this path. A child opens it before it executes anything else, so it is
/// still the parent's executable, even if the file was renamed or removed.
pub(crate) const OWN_EXECUTABLE: &str = "/proc/self/exe";

/// The environment variable that passes the agent's log format to a shim.
pub(crate) const LOG_FORMAT: &str = "REGENCY_LOG_FORMAT";

// The handshake on the socket between agent and shim, in the order of its messages.

/// From the shim: it has read what to run, and waits for [`GO`].
pub(crate) const READY: &str = "ready\n";
/// From the agent: the command may run.
pub(crate) const GO: &str = "go\n";
/// From the shim: it has started the command, or tried to.
pub(crate) const RUNNING: &str = "running\n";

// The running command.

/// The signal that makes a shim kill its command and everything that descends from it.
pub(crate) const DESTROY_SIGNAL: Signal = Signal::SIGUSR1;

/// The file in the sandbox to which a task may write its result, at the path in `$REGENCY_OUTPUT`. The agent sends its
/// content as the `data` of TASK_FINISHED. Tasks keep running while the agent is upgraded, so the name must not change.
pub(crate) const OUTPUT_FILE: &str = ".regency-output";
