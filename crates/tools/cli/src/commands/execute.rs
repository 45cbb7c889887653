//! Runtime and standard output of the commands that call the masters.

use std::io::Write;
use std::process::ExitCode;

use anyhow::Context;
use regency_telemetry::{printable, printable_lines};

/// Runs an action that calls the masters.
pub(super) fn block_on(
    action: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<ExitCode> {
    block_on_status(async { action.await.map(|()| ExitCode::SUCCESS) })
}

/// Like [`block_on`], for an action that returns its own exit status.
pub(super) fn block_on_status(
    action: impl Future<Output = anyhow::Result<ExitCode>>,
) -> anyhow::Result<ExitCode> {
    runtime()?.block_on(action)
}

pub(super) fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")
}

/// Prints one line of progress or a warning to standard error.
pub(super) fn print_to_stderr(text: impl AsRef<str>) -> std::io::Result<()> {
    writeln!(std::io::stderr(), "{}", printable(text.as_ref()))
}

/// Prints the result.
pub(super) fn print(text: impl std::fmt::Display) -> anyhow::Result<()> {
    writeln!(
        std::io::stdout().lock(),
        "{}",
        printable_lines(&text.to_string())
    )?;
    Ok(())
}
