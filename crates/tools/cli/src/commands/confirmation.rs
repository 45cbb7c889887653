//! The question that a command asks on a terminal before it destroys data.

use std::io::{self, IsTerminal as _, Write as _};

use anyhow::ensure;
use regency_telemetry::printable;

/// The flag of commands that may destroy data.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct ConfirmationFlags {
    /// Do not ask before data is destroyed. Without a terminal nothing is asked.
    #[arg(short, long)]
    yes: bool,
}

impl ConfirmationFlags {
    /// Whether a person is to be asked.
    pub(super) fn is_interactive(self) -> bool {
        !self.yes && io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    /// Fails unless the person agrees, or is not asked.
    pub(super) fn confirm(self, question: &str) -> anyhow::Result<()> {
        if self.is_interactive() {
            write!(io::stderr(), "{} [y/N] ", printable(question))?;
            let mut answer = String::new();
            io::stdin().read_line(&mut answer)?;
            ensure!(
                matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"),
                "not confirmed; nothing was changed"
            );
        }
        Ok(())
    }
}
