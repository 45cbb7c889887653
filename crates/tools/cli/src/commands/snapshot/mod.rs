//! The `regency snapshot` commands, which save, inspect, verify and restore snapshots of the cluster state.

mod fetch;
mod input;
pub(super) mod release;
mod restore;
mod retention;
mod save;
pub(super) mod show;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;

use regency_raft_store::verify_snapshot;

/// Subcommands of `regency snapshot`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Save the state of a running cluster to a file, from the first master in `--masters` that responds.
    Save(save::Flags),
    /// Show a summary of a snapshot file: cluster id, log position, members and object counts.
    Inspect(InspectFlags),
    /// Create the data directory of a new cluster's first master from a snapshot file.
    Restore(restore::Flags),
    /// Let a restored cluster act on what it holds. Runs of jobs are released with `regency job release`.
    Release(release::Flags),
    /// Verify a snapshot file: its checksums, its state, and the invariants of that state.
    Verify(VerifyFlags),
}

/// Flags of `regency snapshot inspect`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct InspectFlags {
    /// The snapshot file, or `-` for standard input.
    file: PathBuf,

    /// Print one JSON object instead of a table.
    #[arg(long)]
    json: bool,
}

/// Flags of `regency snapshot verify`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct VerifyFlags {
    /// The snapshot file, or `-` for standard input.
    file: PathBuf,
}

/// Runs the command; nothing but its result is printed.
pub(crate) fn run(command: SnapshotCommand) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout();
    match command {
        SnapshotCommand::Save(flags) => return super::execute::block_on(save::run(flags)),
        SnapshotCommand::Inspect(flags) => {
            let backup = input::with_file(&flags.file, show::Backup::read)?;
            if flags.json {
                writeln!(out, "{}", backup.json())?;
            } else {
                write!(out, "{}", backup.table())?;
            }
        }
        SnapshotCommand::Restore(flags) => {
            let restored = input::with_file(&flags.file, |file| restore::run(&flags, file))?;
            writeln!(out, "{restored}")?;
        }
        SnapshotCommand::Release(flags) => return super::execute::block_on(release::run(flags)),
        SnapshotCommand::Verify(flags) => {
            let summary = input::with_file(&flags.file, verify_snapshot)?;
            writeln!(
                out,
                "{} is valid: {}",
                flags.file.display(),
                show::summary_line(&summary)
            )?;
        }
    }
    Ok(ExitCode::SUCCESS)
}
