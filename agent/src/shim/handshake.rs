//! The shim's side of the handshake with the agent, and its signal handlers.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use nix::libc;
use nix::sys::signal::Signal;
use regency_agent_core::Exit;
use serde::de::DeserializeOwned;
use tokio::io::AsyncReadExt;
use tokio::signal::unix::{SignalKind, signal};

use super::protocol::constants::{DESTROY_SIGNAL, GO, READY};
use super::protocol::exit_file;

/// Signals whose default action would terminate the shim, and with it a healthy command. Real-time signals are ignored
/// too.
const IGNORED: [Signal; 10] = [
    Signal::SIGHUP,
    Signal::SIGINT,
    Signal::SIGQUIT,
    Signal::SIGUSR2,
    Signal::SIGALRM,
    Signal::SIGVTALRM,
    Signal::SIGPROF,
    Signal::SIGIO,
    Signal::SIGPWR,
    Signal::SIGXCPU,
];

/// Makes this process a session leader and child subreaper, and reads the spec from standard input. Returns it with the
/// socket to the agent; `None` if the agent has closed the socket.
///
/// # Errors
/// When it cannot be read.
pub(super) fn read_spec<T: DeserializeOwned>() -> anyhow::Result<Option<(UnixStream, T)>> {
    // Fails only for a leader of a group, which a child of the agent is not.
    let _ = nix::unistd::setsid();
    nix::sys::prctl::set_child_subreaper(true)?;
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut line = String::new();
    BufReader::new(&socket).read_line(&mut line)?;
    if line.is_empty() {
        Ok(None)
    } else {
        Ok(Some((socket, serde_json::from_str(&line)?)))
    }
}

/// Reports that the shim is ready, and waits for the agent's `go`. Returns `false` when the command must not run; the
/// exit file then records that.
///
/// # Errors
/// Any I/O error.
pub(super) async fn report_ready_and_wait_for_go(
    folder: &Path,
    socket: &mut UnixStream,
    signals: &mut Signals,
) -> io::Result<bool> {
    socket.write_all(READY.as_bytes())?;
    let has_go = wait_for_go(socket, signals).await?;
    if !has_go {
        exit_file::write(folder, Exit::NotStarted)?;
    }
    Ok(has_go)
}

/// Waits for `go`. A signal to terminate before that means that the command never starts.
async fn wait_for_go(socket: &UnixStream, signals: &mut Signals) -> io::Result<bool> {
    let socket = socket.try_clone()?;
    socket.set_nonblocking(true)?;
    let mut socket = tokio::net::UnixStream::from_std(socket)?;
    let mut message = [0; GO.len()];
    tokio::select! {
        biased;
        _ = signals.terminate.recv() => Ok(false),
        _ = signals.destroy.recv() => Ok(false),
        read = socket.read_exact(&mut message) => Ok(read.is_ok() && message == *GO.as_bytes()),
    }
}

/// Closes standard input, a descriptor of the socket to the agent. While that socket is open, the shim looks as
/// if it had not started its command.
pub(super) fn close_stdin() {
    if let Ok(null) = File::open("/dev/null") {
        let _ = nix::unistd::dup2_stdin(&null);
    }
}

/// Makes the shim kill its command `delay` after the first SIGTERM, as if the agent had ordered that.
///
/// # Errors
/// Any I/O error.
pub(super) fn kill_after_sigterm(delay: Option<Duration>) -> io::Result<()> {
    let Some(delay) = delay else {
        return Ok(());
    };
    let mut terminate = signal(SignalKind::terminate())?;
    regency_runtime::spawn(async move {
        terminate.recv().await;
        tokio::time::sleep(delay).await;
        if let Err(error) = nix::sys::signal::raise(DESTROY_SIGNAL) {
            super::output::log_line(&format!("cannot kill the command after its grace: {error}"));
        }
    });
    Ok(())
}

/// The signal handlers of a shim.
pub(super) struct Signals {
    pub(super) terminate: tokio::signal::unix::Signal,
    pub(super) destroy: tokio::signal::unix::Signal,
    pub(super) child: tokio::signal::unix::Signal,
    /// Only caught, so that they do not end the shim.
    _ignored: Vec<tokio::signal::unix::Signal>,
}

impl Signals {
    /// Installs the handlers. Afterwards no stray signal terminates the shim.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) fn listen() -> io::Result<Self> {
        let standard_signals = IGNORED.map(|signal| signal as i32).into_iter();
        let ignored = standard_signals.chain(libc::SIGRTMIN()..=libc::SIGRTMAX());
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            destroy: signal(SignalKind::from_raw(DESTROY_SIGNAL as i32))?,
            child: signal(SignalKind::child())?,
            _ignored: ignored
                .map(|number| signal(SignalKind::from_raw(number)))
                .collect::<io::Result<_>>()?,
        })
    }
}
