//! The agent's handle of its fork server (`crate::shim`), which is started with the first task and again if it fails.
//!
//! A *shim* is the process that supervises one command. The *fork server* is an idle process that shims are forked
//! from, which saves loading the program for each.
//!
//! Shims and their tasks are found by their arguments and environment variables. The memory that holds these is the
//! *title* of a process. A forked shim inherits the title of the server, so it must overwrite that with its own.
//!
//! The title is overwritten in place, so both titles must have the same *layout*: strings of the same lengths. The
//! agent therefore starts the server with placeholders of those lengths, and replaces it when a shim needs another
//! layout.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustix::net::{AddressFamily, SocketFlags, SocketType, socketpair};

use super::program::ShimProgram;
use crate::metrics::FORK_SERVER_TIMEOUTS_TOTAL;
use crate::os::process::has_same_layout;
use crate::shim::protocol::constants::{FORK_SERVER_FLAG, LOG_FORMAT};
use crate::shim::protocol::fork_request;

/// The fork server of an agent, if one runs.
#[derive(Debug)]
pub(crate) struct ForkServer {
    process: Mutex<Option<ServerProcess>>,
    reply_timeout: Duration,
}

#[derive(Debug)]
struct ServerProcess {
    requests: OwnedFd,
    /// The title of a shim that it can fork; all others must have the same layout.
    title: Vec<u8>,
    /// Killed when dropped. Its shims keep running.
    _child: tokio::process::Child,
}

impl ForkServer {
    pub(crate) fn new(reply_timeout: Duration) -> Self {
        Self {
            process: Mutex::default(),
            reply_timeout,
        }
    }

    /// Forks the shim that `command` would start, with `child_end` as its socket, and returns its pid and start time.
    /// `command` has the shim's folder as its only argument after the subcommand. Blocks for up to the reply timeout,
    /// after which the server is killed.
    ///
    /// # Errors
    /// If no shim was forked, or no reply came. A shim that was forked anyway ends without running anything once
    /// `agent_end`, the agent's end of its socket, is closed.
    pub(super) fn fork(
        &self,
        program: &ShimProgram,
        command: &Command,
        (agent_end, child_end): (&UnixStream, UnixStream),
        log: &File,
    ) -> io::Result<(u32, u64)> {
        self.send_request(program, command, &child_end, log)?;
        drop(child_end);
        let reply = self.read_reply(agent_end);
        if reply.is_err() {
            // Dropping the server kills it.
            *self.lock_server() = None;
        }
        reply
    }

    /// Requests a fork, from a new server if none with the right layout runs.
    fn send_request(
        &self,
        program: &ShimProgram,
        command: &Command,
        child_end: &UnixStream,
        log: &File,
    ) -> io::Result<()> {
        let title = title(program, command);
        let mut server = self.lock_server();
        // The server is put back only once the request is sent. One that has the wrong layout or cannot be reached is
        // thus dropped, which kills it.
        let reusable = server
            .take()
            .filter(|running| has_same_layout(&running.title, &title));
        let running = match reusable {
            Some(running) => running,
            None => ServerProcess::start(program, command)?,
        };
        fork_request::send(&running.requests, &title, child_end.as_fd(), log.as_fd())?;
        *server = Some(running);
        Ok(())
    }

    fn lock_server(&self) -> MutexGuard<'_, Option<ServerProcess>> {
        self.process.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn read_reply(&self, socket: &UnixStream) -> io::Result<(u32, u64)> {
        socket.set_read_timeout(Some(self.reply_timeout))?;
        fork_request::read_reply(socket).map_err(|error| {
            // A read that times out fails with EAGAIN (`UnixStream::set_read_timeout` sets `SO_RCVTIMEO`, socket(7)).
            if error.kind() != io::ErrorKind::WouldBlock {
                return error;
            }
            metrics::counter!(FORK_SERVER_TIMEOUTS_TOTAL).increment(1);
            let message = format!(
                "fork server did not reply within {:?} (--fork-server-timeout) and is replaced",
                self.reply_timeout
            );
            io::Error::new(io::ErrorKind::TimedOut, message)
        })
    }
}

impl ServerProcess {
    fn start(program: &ShimProgram, shim: &Command) -> io::Result<Self> {
        let (requests, child_end) = socketpair(
            AddressFamily::UNIX,
            SocketType::SEQPACKET,
            SocketFlags::CLOEXEC,
            None,
        )?;
        let command = server_command(program, shim);
        let title = title(program, &command);
        let child = tokio::process::Command::from(command)
            .stdin(child_end)
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self {
            requests,
            title,
            _child: child,
        })
    }
}

/// The server's command: its arguments and variables are as long as those of `shim`, but have none of the markers by
/// which shims and tasks are found.
fn server_command(program: &ShimProgram, shim: &Command) -> Command {
    let folder_bytes = shim.get_args().last().map_or(0, OsStr::len);
    let flag_padded_to_folder_length = format!("{FORK_SERVER_FLAG:folder_bytes$}");
    let mut command = program.command();
    command.arg(flag_padded_to_folder_length).env_clear();
    for (name, value) in variables(shim) {
        // The log format identifies no task, and an empty value has no byte to give up for the "#".
        if name == LOG_FORMAT || value.is_empty() {
            command.env(name, value);
        } else {
            // "NAME=abc" becomes "NAME#=  ", of the same length. Variables are passed in the order of their names,
            // which the suffix does not change.
            let mut masked_name = OsString::from(name);
            masked_name.push("#");
            command.env(masked_name, " ".repeat(value.len() - 1));
        }
    }
    command
}

fn variables(command: &Command) -> impl Iterator<Item = (&OsStr, &OsStr)> {
    command
        .get_envs()
        .filter_map(|(name, value)| Some((name, value?)))
}

/// The title that a process has if `command`, with a cleared environment, starts it.
fn title(program: &ShimProgram, command: &Command) -> Vec<u8> {
    let arguments = [program.name()].into_iter().chain(command.get_args());
    let arguments = arguments.flat_map(|it| [it.as_bytes(), b"\0"]);
    let variables = variables(command)
        .flat_map(|(name, value)| [name.as_bytes(), b"=", value.as_bytes(), b"\0"]);
    arguments.chain(variables).flatten().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_does_not_reply_times_out_with_the_name_of_the_flag() {
        let (agent_end, _theirs) = UnixStream::pair().expect("sockets");
        let server = ForkServer::new(Duration::from_millis(1));
        let error = server.read_reply(&agent_end).expect_err("no reply");
        assert!(
            error.to_string().contains("1ms (--fork-server-timeout)"),
            "{error}"
        );
    }

    #[test]
    fn the_server_has_the_layout_of_a_shim_and_none_of_its_markers() {
        let program = ShimProgram::at("/usr/bin/regency".into());
        let mut shim = program.command();
        shim.arg("/var/lib/regency/shims/0123").env_clear();
        shim.envs([
            ("DIR_ID", "7:/x"),
            ("DIR", "/var/lib/regency"),
            ("MARK", "1"),
            (LOG_FORMAT, "json"),
        ]);
        let server = server_command(&program, &shim);
        assert!(has_same_layout(
            &title(&program, &shim),
            &title(&program, &server)
        ));
        let names: Vec<_> = variables(&server).map(|(name, _)| name).collect();
        assert_eq!(names, ["DIR#", "DIR_ID#", "MARK#", LOG_FORMAT]);
    }
}
