//! The fork server (`task-shim --fork-server`): one idle process per agent from which the shims of tasks and checks are
//! forked. That saves loading the program for each task, and the shims share its memory.
//!
//! Its standard input is a socket with the agent's requests, and it ends when that is closed.
//!
//! A *shim* is the process that supervises one command. The *title* of a process is the memory with its arguments and
//! environment, which a new shim overwrites with those of the request.

use std::fs::File;
use std::io;

use anyhow::Context;
use nix::unistd::{dup2_stderr, dup2_stdin, dup2_stdout};

use super::output::log_line;
use super::protocol::fork_request::{self, ForkRequest};
use crate::os::process::{ProcessTitle, fork_detached, start_ticks};

/// The process in which [`run`] returns.
pub(super) enum ReturnedIn {
    /// A forked shim. It has the arguments, variables and standard streams that it would have been started with.
    NewShim,
    /// The server, after the agent has ended.
    Server,
}

/// Serves requests. Like fork(2), it also returns in each new process.
///
/// # Errors
/// Any I/O error.
pub(super) fn run() -> anyhow::Result<ReturnedIn> {
    let title = ProcessTitle::own().context("cannot fork shims")?;
    while let Some(request) = fork_request::receive(io::stdin(), title.size())? {
        match fork_detached() {
            // This process is the child.
            Ok(true) => return become_shim(&title, request).map(|()| ReturnedIn::NewShim),
            // This process is still the server.
            Ok(false) => {}
            // The agent sees the request's socket close.
            Err(error) => log_line(&format!("cannot fork a shim: {error}")),
        }
    }
    Ok(ReturnedIn::Server)
}

fn become_shim(title: &ProcessTitle, request: ForkRequest) -> anyhow::Result<()> {
    title
        .replace(&request.title)
        .context("cannot set the arguments of a shim")?;
    dup2_stdin(&request.socket)?;
    dup2_stdout(&request.log)?;
    dup2_stderr(&request.log)?;
    let pid = std::process::id();
    let start = start_ticks(pid)?.context("/proc does not show this process")?;
    Ok(fork_request::write_reply(
        File::from(request.socket),
        pid,
        start,
    )?)
}
