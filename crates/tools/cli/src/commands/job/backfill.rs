//! The command `regency job backfill`.
//!
//! A *backfill* runs a job for the *due times* of a past period: the times at which its schedule would have started it.

use regency_api::jobs::{Backfill, Backfilled};

use super::api::JobClient;
use super::{parse_variable, print_json_or_text};
use crate::commands::QueryFlags;
use crate::commands::clusters::with_cluster_flag;

/// Flags of `regency job backfill`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct BackfillFlags {
    /// Id of the job that has the schedule.
    #[arg(value_parser = super::parse_job_id)]
    job: String,
    /// First day or time, such as 2026-03-01 or 2026-03-01T06:00; without an offset, in the zone of the schedule.
    #[arg(long, value_name = "TIME")]
    from: String,
    /// Last day or time, which is included; now without it.
    #[arg(long, value_name = "TIME")]
    to: Option<String>,
    /// Id of the schedule, if the job has several.
    #[arg(long, value_name = "ID")]
    schedule: Option<String>,
    /// Set an environment variable in these runs; may be repeated.
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_variable)]
    env: Vec<(String, String)>,
    /// Priority of these runs from 0 to 100, instead of that of their jobs.
    #[arg(long, value_name = "N")]
    priority: Option<u8>,
    /// Show the number of due times, and start nothing.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    common: QueryFlags,
}

pub(super) async fn run(flags: BackfillFlags) -> anyhow::Result<()> {
    let request = Backfill {
        from: flags.from,
        to: flags.to,
        schedule: flags.schedule,
        priority: flags.priority,
        env: flags.env.into_iter().collect(),
    };
    let api = JobClient::connect(&flags.common.masters).await?;
    let result = api.backfill(&flags.job, &request, flags.dry_run).await?;
    print_json_or_text(&flags.common, &result, || {
        report(&flags.job, &result, flags.dry_run)
    })
}

fn report(job: &str, result: &Backfilled, is_dry_run: bool) -> String {
    let verb = if is_dry_run { "would queue" } else { "queued" };
    let mut lines = vec![format!(
        "{job}: {verb} {} due time(s) from {} to {}",
        result.due_times, result.first.local, result.last.local
    )];
    lines.push(if result.sequential {
        "they run one after the other".to_owned()
    } else {
        "they start in order and may overlap, since concurrencyPolicy is ALLOW".to_owned()
    });
    if result.skipped > 0 {
        lines.push(format!(
            "{} other(s) have an unfinished run, or are about to start",
            result.skipped
        ));
    }
    if !is_dry_run {
        lines.push(with_cluster_flag(format!(
            "see 'regency job status {job}', or end them with 'regency job stop {job}'"
        )));
    }
    lines.join("\n")
}
