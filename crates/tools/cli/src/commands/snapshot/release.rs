//! The `regency snapshot release` command, which ends the holds of a restored cluster.
//!
//! A backup may be outdated, so a restored cluster *holds* its apps, drains and maintenance: it does not act on their
//! saved state until an operator releases them.

use http::Method;
use regency_api::restore::{ReleaseRequest, RestoreChanges};
use regency_api::routes::RESTORE_RELEASE;
use serde_json::{Value, json};

use crate::commands::QueryFlags;
use crate::commands::execute::print;
use crate::commands::request::{send, send_and_print};

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Ids of the apps to release. Without any: all apps, drains and maintenance, and the wait for a first agent.
    #[arg(value_name = "APP")]
    apps: Vec<String>,

    /// End the held drains and maintenance instead of resuming them, and release no app that is not named.
    #[arg(long)]
    discard_drains: bool,

    /// Show what would be released, and change nothing.
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    common: QueryFlags,
}

pub(super) async fn run(flags: Flags) -> anyhow::Result<()> {
    let request = ReleaseRequest {
        apps: flags.apps,
        discard_drains: flags.discard_drains,
    };
    let body = Some(json!(request));
    if !flags.dry_run {
        return send_until_complete(&flags.common, Method::POST, RESTORE_RELEASE, body).await;
    }
    let path = format!("{RESTORE_RELEASE}?dryRun=true");
    let text =
        |result: &RestoreChanges| format!("{}\ndry run: nothing was changed", report(result));
    send_and_print(&flags.common, Method::POST, &path, body, text).await
}

/// Repeats a request until nothing remains, and prints all its changes.
pub(in crate::commands) async fn send_until_complete(
    common: &QueryFlags,
    method: Method,
    path: &str,
    body: Option<Value>,
) -> anyhow::Result<()> {
    let client = common.masters.client()?.with_all_members().await?;
    let mut all = RestoreChanges::default();
    loop {
        let part: RestoreChanges = send(&client, method.clone(), path, body.clone()).await?;
        all.changes.extend(part.changes);
        if part.remaining == 0 {
            break;
        }
    }
    print(if common.json {
        serde_json::to_string(&all)?
    } else {
        report(&all)
    })
}

fn report(result: &RestoreChanges) -> String {
    match result.remaining {
        0 if result.changes.is_empty() => "nothing to release".to_owned(),
        0 => result.changes.join("\n"),
        n => format!("{}\nand {n} more", result.changes.join("\n")),
    }
}
