//! The `regency snapshot save` command, which downloads a snapshot, verifies it and stores it atomically.

use std::io::Write as _;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, bail};
use http::Method;
use regency_api::routes::LAST_BACKUP;
use regency_api::snapshot::BackupReport;
use regency_operator::{Denied, OperatorClient, RequestKind};
use regency_raft_store::{SnapshotSummary, verify_snapshot};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::fetch::{NoResponse, WriteError, fetch};
use super::{retention, show};
use crate::commands::output_file::{OutputFile, partial_file};
use crate::commands::{ClusterFlags, request};

/// Time for the masters to record a backup. Without a majority they cannot.
const RECORD_TIMEOUT: Duration = Duration::from_secs(10);

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(flatten)]
    masters: ClusterFlags,

    /// Include every write acknowledged so far; requires a quorum. By default the snapshot holds what the responding
    /// master has applied.
    #[arg(long)]
    consistent: bool,

    /// Treat FILE as a directory: save there under a new name, then remove all but the newest N backups that this flag
    /// made of this cluster.
    #[arg(long, value_name = "N")]
    keep: Option<NonZeroUsize>,

    /// Output file, which must not exist; or a pipe, or `-` for standard output.
    file: PathBuf,
}

/// A verified snapshot that is not at its destination yet.
struct Download {
    master: String,
    file: NamedTempFile,
    summary: SnapshotSummary,
}

/// Saves and verifies a snapshot, prints a summary, and reports the backup to the masters.
pub(super) async fn run(flags: Flags) -> anyhow::Result<()> {
    // With `--keep` the argument is a directory, and the file's name is known only after the download.
    let named_output = match flags.keep {
        Some(_) => None,
        None => Some(OutputFile::new(&flags.file)?),
    };
    let dir = named_output
        .as_ref()
        .map_or(flags.file, OutputFile::staging_dir);
    let operator = flags.masters.client()?;
    let Download {
        master,
        file,
        summary,
    } = download(&operator, flags.consistent, &dir).await?;
    let cluster = summary.cluster.to_string();
    let output = named_output.unwrap_or_else(|| {
        OutputFile::New(dir.join(retention::file_name(
            SystemTime::now(),
            &cluster,
            summary.index,
        )))
    });
    output.persist(file)?;
    output.print_summary(&format!(
        "saved {output} from {master}: {}",
        show::summary_line(&summary)
    ))?;
    if let Err(error) = report_backup_to_masters(&operator, &summary).await {
        writeln!(
            std::io::stderr(),
            "warning: the backup is complete, but the masters did not record its time: {}",
            regency_telemetry::printable(&format!("{error:#}"))
        )?;
    }
    if let Some(n_kept) = flags.keep {
        retention::prune(&dir, &cluster, n_kept.get())?;
    }
    Ok(())
}

/// Tries the masters until one returns a valid snapshot, which is stored in a temporary file in `dir`.
async fn download(
    operator: &OperatorClient,
    consistent: bool,
    dir: &Path,
) -> anyhow::Result<Download> {
    let mut failures = Vec::new();
    let mut advice = "check --masters";
    let mut search = operator.search(RequestKind::Read);
    while let Some(master) = search.next_master().await {
        // This returns two nested results. A failure to create the local file is the outer error, and ends the command.
        // A failed transfer is the inner error, after which another master may succeed.
        let fetch_into_new_file = |master: String| async move {
            let mut file = partial_file(dir)?;
            let transfer_result = fetch(operator.http(), &master, consistent, &mut file).await;
            anyhow::Ok((file, transfer_result))
        };
        // If this master is slow, `hedge` also starts a second transfer, so each transfer needs its own file. The last
        // argument recognizes a successful transfer.
        let hedged = operator
            .hedge(&master, RequestKind::Read, fetch_into_new_file, |it| {
                matches!(it, Ok((_, Ok(()))))
            })
            .await;
        let master = hedged.master;
        let (file, transfer_result) = hedged.result?;
        let verified = transfer_result
            .and_then(|()| verify_snapshot(file.path()).context("received a damaged snapshot"));
        match verified {
            Ok(summary) => {
                return Ok(Download {
                    master,
                    file,
                    summary,
                });
            }
            Err(error) if error.is::<Denied>() || error.is::<WriteError>() => return Err(error),
            Err(error) => {
                if !error.is::<NoResponse>() {
                    advice = if consistent {
                        "see 'regency status'; without a majority, leave out --consistent"
                    } else {
                        "see 'regency status'"
                    };
                }
                failures.push(format!("{master}: {error:#}"));
            }
        }
    }
    failures.extend(search.failure);
    bail!(
        "no master returned a snapshot ({}); {advice}",
        failures.join("; ")
    )
}

/// Reports the backup to the masters, which cannot know that a download was stored.
async fn report_backup_to_masters(
    operator: &OperatorClient,
    summary: &SnapshotSummary,
) -> anyhow::Result<()> {
    let body = json!(BackupReport {
        saved_ms: summary.saved_ms
    });
    let response = request::send::<Value>(operator, Method::PUT, LAST_BACKUP, Some(body));
    tokio::time::timeout(RECORD_TIMEOUT, response)
        .await
        .ok()
        .context("no leader confirmed it; see 'regency status'")??;
    Ok(())
}
