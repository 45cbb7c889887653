//! The end of a command: its exit, and the limit that it was killed for.

use regency_agent_core::{Exit, Limitation};

/// The content of a shim's exit file and limit file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Termination {
    pub(crate) exit: Exit,
    /// The limit that its container was killed for.
    pub(crate) limitation: Option<Limitation>,
}

impl Termination {
    /// The end of a command that was terminated by something other than the agent. It did not finish its work, even if
    /// it exited with 0.
    pub(crate) fn with_success_as_sigterm(self) -> Self {
        let exit = match self.exit {
            Exit::Exited(0) | Exit::Container(0) => Exit::Signaled(nix::libc::SIGTERM),
            exit => exit,
        };
        Self { exit, ..self }
    }
}

impl From<Exit> for Termination {
    fn from(exit: Exit) -> Self {
        Self {
            exit,
            limitation: None,
        }
    }
}
