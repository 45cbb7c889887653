//! The `regency debug` command, which writes a support bundle.
//!
//! The bundle holds status, flags, metrics and logs of masters and agents. Of what frameworks sent, it holds only names
//! and ids. Possible secrets are replaced during collection; see `redact`.

mod bundle;
mod collect;
mod redact;

use std::io::Write;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::Context;

use self::bundle::BundleEntry;
use super::ClusterFlags;
use super::execute::block_on;
use super::output_file::{OutputFile, partial_file};
use super::table::table;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    masters: ClusterFlags,

    /// Output file, which must not exist, or `-` for standard output. Default: `regency-debug-TIME.tar.gz` in the current directory.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,

    /// Maximum number of agents to collect from. Agents that are not active come first.
    #[arg(long, value_name = "N", default_value_t = 10)]
    agents: usize,

    /// Size limit of the bundle before compression, in bytes. The oldest log lines are dropped first.
    #[arg(long, value_name = "BYTES", default_value_t = 32 * 1024 * 1024)]
    max_bytes: usize,
}

/// Writes the bundle. Progress goes to standard error.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    let now = SystemTime::now();
    let name = bundle_name(now);
    let file = flags
        .output
        .clone()
        .unwrap_or_else(|| format!("{name}.tar.gz").into());
    let output = OutputFile::new(&file)?;
    block_on(async move {
        let entries = collect::collect_all(flags.masters.client()?, flags.agents).await?;
        let entries = bundle::truncate_to(entries, flags.max_bytes);
        let compressed = bundle::pack(&name, now, &entries)?;
        let mut partial = partial_file(&output.staging_dir())?;
        partial
            .write_all(&compressed)
            .with_context(|| format!("cannot write {output}"))?;
        output.persist(partial)?;
        output.print_summary(&summary(&output, compressed.len(), &entries))
    })
}

/// The name of the top-level directory in the bundle, with the time in UTC.
fn bundle_name(now: SystemTime) -> String {
    let time = humantime::format_rfc3339_seconds(now).to_string();
    format!("regency-debug-{}", time.replace([':', '-'], ""))
}

fn summary(output: &OutputFile, compressed: usize, entries: &[BundleEntry]) -> String {
    let rows = entries.iter().map(|entry| {
        let note = entry.note.clone().unwrap_or_default();
        [entry.path.clone(), entry.text.len().to_string(), note]
    });
    format!(
        "{}\n\nwrote {output} ({compressed} bytes)\nIt has no environment variables, commands, labels or data of tasks; \
         what looks like a credential in flags, URLs\nand logs is replaced. Names of machines, roles, frameworks \
         and tasks are in it: look through it before you pass it on.",
        table(["part", "bytes", "note"], rows)
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_bundle_is_named_after_its_time() {
        let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1_798_129_841);
        assert_eq!(bundle_name(time), "regency-debug-20261224T163041Z");
    }
}
