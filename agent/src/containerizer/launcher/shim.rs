//! The agent's handle of a shim: its process, and the socket to it until its command runs.
//!
//! A *shim* is the process that supervises one command. It outlives the agent, and records in its *folder* how the
//! command ended. If the shim got a SIGTERM that this run of the agent did not send, the command did not finish its
//! work, so an exit with 0 is reported as an end by SIGTERM.

use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context;
use regency_agent_core::ProcessRef;
use rustix::io::Errno;
use rustix::process::Signal;
use tokio::io::AsyncReadExt;
use tokio::process::Child;

use super::context::LaunchContext;
use super::folder::{ShimEnd, ShimFolder};
use crate::os::process::PidFd;
use crate::shim::protocol::constants::{DESTROY_SIGNAL, GO, RUNNING};
use crate::shim::protocol::termination::Termination;

/// [`DESTROY_SIGNAL`] in the signal type of pidfds.
const DESTROY: Signal = Signal::USR1;
const _: () = assert!(DESTROY.as_raw() == DESTROY_SIGNAL as i32);

/// Poll interval for a shim that an earlier run of the agent allowed to start its command, until it has done so. That
/// takes it milliseconds.
const STARTED_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A handle of the process that supervises a command, and through it of the command. Clones refer to the same process,
/// which keeps running when all of them are dropped.
#[derive(Debug, Clone)]
pub(crate) struct Shim {
    process: Arc<Process>,
    folder: Arc<ShimFolder>,
}

#[derive(Debug)]
struct Process {
    id: ProcessRef,
    /// `None` if the shim had already exited at recovery.
    pidfd: Option<PidFd>,
    /// The child handle of a shim that this run of the agent spawned. The shim is reaped when the handle is dropped, or
    /// when it exits after that.
    _child: Option<Child>,
    /// Whether this run of the agent sent it SIGTERM.
    was_term_sent: AtomicBool,
    read_end: fn(&ShimFolder) -> io::Result<ShimEnd>,
}

/// The state of a shim at the agent's restart.
#[derive(Debug)]
pub(crate) enum RecoveredShim {
    /// It runs, or its Docker container may, or its folder cannot be read yet.
    Alive(Shim),
    /// It is gone, and this is how its command ended.
    Ended(Termination),
}

impl Shim {
    /// A shim that this run of the agent started; `child` is absent if it was forked.
    pub(super) fn new(
        id: ProcessRef,
        pidfd: PidFd,
        child: Option<Child>,
        folder: ShimFolder,
    ) -> Self {
        let process = Process {
            id,
            pidfd: Some(pidfd),
            _child: child,
            was_term_sent: AtomicBool::new(false),
            read_end: ShimFolder::read_end,
        };
        Self {
            process: Arc::new(process),
            folder: Arc::new(folder),
        }
    }

    /// Looks for the shim that an earlier run of the agent started as `process`. Blocks.
    ///
    /// # Errors
    /// When the operating system cannot be queried.
    pub(crate) fn find(
        context: &LaunchContext,
        process: ProcessRef,
        folder: ShimFolder,
    ) -> io::Result<RecoveredShim> {
        let (pidfd, read_end): (_, fn(&ShimFolder) -> _) = if process.boot == context.boot {
            let pidfd = PidFd::open_same(process.pid, process.start_ticks)?;
            (pidfd, ShimFolder::read_end)
        } else {
            (None, ShimFolder::read_end_after_reboot)
        };
        // After an error, the shim's watcher tries again.
        if pidfd.is_none()
            && let Ok(end) = read_end(&folder)
            && !end.may_still_run
        {
            let was_term_sent = false;
            let end = judge_sigterm(end, was_term_sent);
            return Ok(RecoveredShim::Ended(end.termination));
        }
        let process = Process {
            id: process,
            pidfd,
            _child: None,
            was_term_sent: AtomicBool::new(false),
            read_end,
        };
        Ok(RecoveredShim::Alive(Self {
            process: Arc::new(process),
            folder: Arc::new(folder),
        }))
    }

    /// The identity by which the shim is recovered. It must be durable before the command runs.
    pub(crate) fn process(&self) -> ProcessRef {
        self.process.id
    }

    /// The name of its container.
    pub(crate) fn container(&self) -> &str {
        let (_, name) = self.folder.markers().unique_marker();
        name
    }

    /// Asks the command to terminate.
    ///
    /// # Errors
    /// Any I/O error, including that the shim has exited.
    pub(crate) fn terminate(&self) -> io::Result<()> {
        self.process.was_term_sent.store(true, Ordering::Relaxed);
        self.signal(Signal::TERM)
    }

    /// Kills the command and everything that descends from it.
    ///
    /// # Errors
    /// As [`Self::terminate`].
    pub(crate) fn destroy(&self) -> io::Result<()> {
        self.signal(DESTROY)
    }

    fn signal(&self, signal: Signal) -> io::Result<()> {
        let pidfd = self.process.pidfd.as_ref();
        pidfd.ok_or(Errno::SRCH)?.signal(signal)
    }

    pub(crate) fn folder(&self) -> &ShimFolder {
        &self.folder
    }

    /// Waits until a recovered shim has started its command; `false` if the shim exits first.
    pub(crate) async fn started(&self) -> bool {
        let started = async {
            while !self.folder.observe(ShimFolder::has_run).await {
                tokio::time::sleep(STARTED_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            () = started => true,
            () = self.exited() => false,
        }
    }

    /// Waits for the shim to exit, and returns how its command ended.
    pub(crate) async fn ended(&self) -> ShimEnd {
        self.exited().await;
        let was_term_sent = self.process.was_term_sent.load(Ordering::Relaxed);
        let end = self.folder.observe(self.process.read_end).await;
        judge_sigterm(end, was_term_sent)
    }

    async fn exited(&self) {
        if let Some(pidfd) = &self.process.pidfd
            && let Err(error) = pidfd.ended().await
        {
            // A shim that cannot be watched counts as exited, or its end would never be reported. How the command
            // ended is still read from the exit file.
            let markers = self.folder.markers();
            let kind = markers.kind();
            let (_, name) = markers.unique_marker();
            tracing::error!(container_id = name, %error, "cannot watch {kind} process");
        }
    }
}

fn judge_sigterm(mut end: ShimEnd, was_term_sent: bool) -> ShimEnd {
    if end.has_received_sigterm && !was_term_sent {
        end.termination = end.termination.with_success_as_sigterm();
    }
    end
}

/// The agent's end of the socket to a shim that it started. When it is dropped before the command may run, the
/// shim ends without running it.
#[derive(Debug)]
pub(crate) struct ShimSocket(pub(super) UnixStream);

impl ShimSocket {
    /// Lets the command run.
    ///
    /// # Errors
    /// When the shim is gone; the task that waits for its exit notices that too.
    pub(crate) fn go(&mut self) -> io::Result<()> {
        // This never blocks: the socket's send buffer is empty.
        self.0.write_all(GO.as_bytes())
    }

    /// Waits until the command runs, and returns the socket for the container's I/O.
    ///
    /// # Errors
    /// When the shim ended before.
    pub(crate) async fn running(self) -> anyhow::Result<tokio::net::UnixStream> {
        let mut socket = tokio::net::UnixStream::from_std(self.0)?;
        expect_message(&mut socket, RUNNING).await?;
        Ok(socket)
    }
}

/// Waits for a handshake message of the shim.
pub(super) async fn expect_message(
    socket: &mut tokio::net::UnixStream,
    expected: &str,
) -> anyhow::Result<()> {
    let mut message = vec![0; expected.len()];
    socket
        .read_exact(&mut message)
        .await
        .context("its process ended")?;
    anyhow::ensure!(
        message == expected.as_bytes(),
        "its process says something strange"
    );
    Ok(())
}
