//! The `regency version` command, and the build information of this binary.

use std::io::Write;
use std::process::ExitCode;

use regency_telemetry::BuildInfo;

/// The build of this program.
pub(super) const BUILD: BuildInfo = BuildInfo {
    version: env!("CARGO_PKG_VERSION"),
    commit: env!("REGENCY_COMMIT"),
    feature_level: regency_state::FEATURE_LEVEL,
};

/// Flags of the command.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Flags {
    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

/// Prints version, commit and highest feature level. Scripts take the second word for the version.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    let BuildInfo {
        version,
        commit,
        feature_level,
    } = BUILD;
    let line = if flags.json {
        serde_json::json!({"version": version, "commit": commit, "feature_level": feature_level})
            .to_string()
    } else {
        format!("regency {version} (commit {commit}, feature level {feature_level})")
    };
    writeln!(std::io::stdout(), "{line}")?;
    Ok(ExitCode::SUCCESS)
}
