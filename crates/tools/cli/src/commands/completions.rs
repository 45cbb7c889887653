//! The `regency completions` and `regency man` commands, which generate shell completions and manual pages for
//! packages.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use clap::Command;
use clap_complete::Shell;

/// Flags of `regency completions`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct CompletionFlags {
    /// Shell to generate the script for.
    shell: Shell,
}

/// Flags of `regency man`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ManFlags {
    /// Output directory, created if missing. It gets one page for each command.
    dir: PathBuf,
}

/// Prints a script that completes commands and flags.
pub(crate) fn completions(
    flags: &CompletionFlags,
    mut program: Command,
) -> anyhow::Result<ExitCode> {
    // The generators of clap_complete panic if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(flags.shell, &mut program, "regency", &mut script);
    std::io::stdout().write_all(&script)?;
    Ok(ExitCode::SUCCESS)
}

/// Writes manual pages.
pub(crate) fn man(flags: &ManFlags, program: Command) -> anyhow::Result<ExitCode> {
    let dir = &flags.dir;
    std::fs::create_dir_all(dir).with_context(|| format!("cannot make {}", dir.display()))?;
    clap_mangen::generate_to(program, dir)
        .with_context(|| format!("cannot write manual pages to {}", dir.display()))?;
    Ok(ExitCode::SUCCESS)
}
