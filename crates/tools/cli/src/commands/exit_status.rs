//! The exit statuses that tell a pipeline more than success or failure.

use std::process::ExitCode;

const PAUSED: u8 = 3;
const HAS_CHANGES: u8 = 4;

/// The end of a plan or deployment that has not failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Completion {
    Done,
    /// An upgrade waits for its promotion.
    Paused,
    /// A plan would change something.
    HasChanges,
}

/// The flag of the commands that plan or deploy.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct ExitStatusFlags {
    /// Exit with 3 if an upgrade pauses at its canary, and with 4 if a plan has changes.
    #[arg(long)]
    pub(super) detailed_exit_status: bool,
}

impl ExitStatusFlags {
    pub(super) fn status(self, completion: Completion) -> ExitCode {
        match completion {
            Completion::Paused if self.detailed_exit_status => PAUSED.into(),
            Completion::HasChanges if self.detailed_exit_status => HAS_CHANGES.into(),
            _ => ExitCode::SUCCESS,
        }
    }
}
