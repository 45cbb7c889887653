//! The shim: the process that supervises one command. It outlives the agent, so that the command does, and records how
//! the command ended. May import `os` and `store`.
//!
//! It runs as the hidden subcommand `task-shim <folder>`, single-threaded, with a socket to the agent as its standard
//! input. The handshake (defined in `protocol`; the agent's side is `containerizer::launcher`):
//!
//! 1. The agent sends one line of JSON: the spec of what to run.
//! 2. The shim becomes the leader of a new session and replies `ready`.
//! 3. The agent checkpoints the shim's process and sends `go`. If the socket closes instead, because the agent gave up
//!    or died, the shim exits without running anything.
//! 4. The shim renames the file `waiting` to `started`, starts the command, replies `running` and closes the socket. From here on it
//!    is independent of the agent.
//! 5. When the command's first process ends, all descendants are killed, after a moment to exit if they were asked to.
//!    Then the shim writes the file `exit` and ends.
//!
//! SIGTERM to the shim is passed to all processes of the command; SIGUSR1 kills them. The shim is a subreaper: it
//! adopts whatever the command leaves behind, and kills that at its end.
//!
//! The command's output goes to its sandbox through the shim (`output`, `pipe_copier`), which limits it (`rotation`).
//!
//! A command that enters cgroups or namespaces is started in two stages (`command`): the shim stays outside, and
//! its child enters them (`enter`, `mounts`) and then executes the command.
//!
//! * Modes: `task` (a task or an executor), `container` (a nested or standalone container), `docker`, `check` (one
//!   check command), `read_file` (`--copy` and `--read`, which print a file for the agent as another user).
//! * `fork_server`: the process from which the shims of tasks and checks are forked.
//! * `handshake`: the start of all modes. `status_files`: the files that they leave. `oom`: the memory limit.
//! * `exec_spec`: the input of the second stage. `init`: process 1 of a pid namespace.

mod check;
mod command;
mod container;
mod descendants;
pub(crate) mod docker;
mod enter;
mod exec_spec;
mod fork_server;
mod handshake;
mod init;
mod mount_points;
mod mounts;
mod oom;
mod output;
mod pipe_copier;
pub(crate) mod protocol;
mod read_file;
mod rotation;
mod status_files;
mod streams;
mod task;
mod terminal;

use std::ffi::{CStr, OsString};
use std::path::Path;
use std::process::ExitCode;

use output::log_line;
pub(crate) use output::open_stderr;
pub use protocol::constants::SUBCOMMAND;
use protocol::constants::{
    CHECK_FLAG, CONTAINER_FLAG, COPY_FLAG, DOCKER_FLAG, ENTER_FLAG, FORK_SERVER_FLAG, INIT_FLAG,
    LOG_FORMAT,
};

/// The name in process listings. Without it that would be "exe", after the link that the shim is started from.
const PROCESS_NAME: &CStr = c"regency";

/// Runs the subcommand; `args` are what follows its name: the folder of a task's shim, or the flag of another mode
/// with its operand.
///
/// The exit status of a task's shim means nothing: what happened to the command is in the folder.
pub fn main(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    // Only for readable process listings.
    let _ = nix::sys::prctl::set_name(PROCESS_NAME);
    // The agent does not set this variable for `--copy`, because it reads that mode's errors as plain text.
    let format = std::env::var(LOG_FORMAT).unwrap_or_default();
    regency_telemetry::set_log_format(format.parse().unwrap_or_default());
    let mut args = args.into_iter();
    let (Some(flag_or_folder), operand, None) = (args.next(), args.next(), args.next()) else {
        return usage();
    };
    let result = match (flag_or_folder.to_str(), operand) {
        (Some(flag), None) if flag.trim_end() == CHECK_FLAG => check::run(),
        (Some(COPY_FLAG), Some(path)) => read_file::run(Path::new(&path)),
        (Some(CONTAINER_FLAG), Some(folder)) => container::run(Path::new(&folder)),
        (Some(DOCKER_FLAG), Some(folder)) => docker::run(Path::new(&folder)),
        (Some(INIT_FLAG), Some(descriptor)) => init::run(&descriptor.to_string_lossy()),
        (Some(ENTER_FLAG), Some(descriptor)) => {
            return exit_code_or_log_error(enter::run(&descriptor.to_string_lossy()));
        }
        // This flag is padded with spaces, so that each fork can overwrite it with the path of its folder.
        (Some(flag), None) if flag.trim_end() == FORK_SERVER_FLAG => match fork_server::run() {
            // `run` also returns in each forked child, whose arguments now name a task's folder instead of the flag.
            // The child reads them again, without the names of the program and subcommand, and so becomes that task's
            // shim.
            Ok(fork_server::ReturnedIn::NewShim) => return main(std::env::args_os().skip(2)),
            outcome => outcome.map(drop),
        },
        (_, None) => task::run(Path::new(&flag_or_folder)),
        _ => return usage(),
    };
    exit_code_or_log_error(result.map(|()| ExitCode::SUCCESS))
}

fn exit_code_or_log_error(result: anyhow::Result<ExitCode>) -> ExitCode {
    result.unwrap_or_else(|error| {
        log_line(&format!("{error:#}"));
        ExitCode::FAILURE
    })
}

fn usage() -> ExitCode {
    log_line("usage: task-shim <folder>; started by the agent, not by hand");
    ExitCode::from(2)
}
