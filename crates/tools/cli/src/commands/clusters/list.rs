//! The `regency cluster list` command: one row per cluster.
//!
//! The *home* cluster is the one at `--masters`. Its masters report the last answer of each other cluster.

use std::time::Duration;

use regency_api::clusters::{ClusterEntry, ClusterList};
use regency_operator::{CallError, OperatorClient, Parsed};

use crate::commands::QueryFlags;
use crate::commands::execute::print;
use crate::commands::table::unwrapped_table;

const HEADER: [&str; 8] = [
    "cluster",
    "leader",
    "version",
    "agents",
    "free cpus",
    "free mem (MiB)",
    "free gpus",
    "problems",
];

pub(super) async fn fetch(client: &OperatorClient) -> anyhow::Result<Parsed<ClusterList>> {
    match client.clusters().await {
        Err(CallError::UnexpectedResponse(master)) => anyhow::bail!(
            "{master} lists no clusters; its release is too old, or it is no Regency master"
        ),
        result => Ok(result?),
    }
}

pub(super) async fn show(common: &QueryFlags) -> anyhow::Result<()> {
    let list = fetch(&common.masters.client()?).await?;
    if common.json {
        print(list.json)
    } else {
        print(unwrapped_table(HEADER, list.body.clusters.iter().map(row)))
    }
}

pub(super) fn label(cluster: &ClusterEntry) -> String {
    let suffix = if cluster.is_home { " (home)" } else { "" };
    format!("{}{suffix}", cluster.name).trim_start().to_owned()
}

/// The description of a cluster that does not answer.
pub(super) fn describe_unreachable(cluster: &ClusterEntry) -> Option<String> {
    let error = cluster.error.as_ref()?;
    Some(if cluster.is_home {
        format!("unavailable: {error}")
    } else {
        format!("unreachable, {}: {error}", describe_last_answer(cluster))
    })
}

pub(super) fn describe_last_answer(cluster: &ClusterEntry) -> String {
    match cluster.age_ms.map(|ms| Duration::from_secs(ms / 1000)) {
        Some(age) => format!("last answer {} ago", humantime::format_duration(age)),
        None => "no answer yet".to_owned(),
    }
}

fn row(cluster: &ClusterEntry) -> [String; 8] {
    let (Some(summary), None) = (&cluster.summary, &cluster.error) else {
        let reason = describe_unreachable(cluster).unwrap_or_else(|| "no answer yet".to_owned());
        return [&label(cluster), "?", "?", "?", "?", "?", "?", &reason].map(str::to_owned);
    };
    let problems: Vec<_> = summary
        .problems
        .iter()
        .map(|(runbook, n)| format!("{n} {runbook}"))
        .collect();
    [
        label(cluster),
        summary.leader.clone(),
        summary.version.clone(),
        summary.agents.to_string(),
        format!("{} of {}", summary.free.cpus, summary.total.cpus),
        format!("{} of {}", summary.free.mem, summary.total.mem),
        format!("{} of {}", summary.free.gpus, summary.total.gpus),
        if problems.is_empty() {
            "none".to_owned()
        } else {
            problems.join(", ")
        },
    ]
}
