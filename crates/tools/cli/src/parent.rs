//! The hidden flag `--stop-with-stdin`, which ends this process together with its parent.
//!
//! `regency local` gives its masters and agents a pipe as standard input, and never writes to it. When it
//! ends for any reason, the system closes the pipe, and they end, too. (`PR_SET_PDEATHSIG` needs unsafe code
//! between fork and exec, and is bound to the thread that forked.)

use std::io::{self, Read};
use std::thread;

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// Hidden flag of processes that `regency local` starts.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ParentFlags {
    /// Exit when standard input is closed.
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

impl ParentFlags {
    /// If the flag is set, waits in a thread for the end of standard input; then calls `cleanup` and kills the
    /// process.
    pub(crate) fn exit_with_parent(
        &self,
        cleanup: impl FnOnce() + Send + 'static,
    ) -> anyhow::Result<()> {
        if !self.stop_with_stdin {
            return Ok(());
        }
        thread::Builder::new()
            .name("stop-with-stdin".to_owned())
            .spawn(move || {
                let mut buffer = [0; 64];
                let mut stdin = io::stdin().lock();
                while stdin.read(&mut buffer).is_ok_and(|n| n > 0) {}
                cleanup();
                // Without its parent, this process has no use for a graceful shutdown.
                let _ = kill(Pid::this(), Signal::SIGKILL);
            })
            .context("cannot watch standard input")?;
        Ok(())
    }
}
