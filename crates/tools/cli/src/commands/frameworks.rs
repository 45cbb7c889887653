//! The `regency frameworks` command, which lists the frameworks of a cluster.

use std::process::ExitCode;

use serde::Deserialize;

use super::QueryFlags;
use super::execute::{block_on, print};
use super::table::unwrapped_table;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// The verb that the other nouns need; it may be left out.
    #[arg(value_name = "VERB", value_parser = ["list", "ls"])]
    _verb: Option<String>,

    #[command(flatten)]
    common: QueryFlags,
}

pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    block_on(async {
        let summary = flags
            .common
            .masters
            .client()?
            .get_consistent("/state-summary")
            .await?;
        let json = &summary["frameworks"];
        if flags.common.json {
            return print(json);
        }
        let frameworks = Vec::<FrameworkSummary>::deserialize(json)?;
        if frameworks.is_empty() {
            return print("no frameworks");
        }
        let header = ["name", "state", "running", "cpus", "mem", "id"];
        print(unwrapped_table(header, frameworks.into_iter().map(row)))
    })
}

/// A framework in `/state-summary`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct FrameworkSummary {
    id: String,
    name: String,
    connected: bool,
    #[serde(rename = "TASK_RUNNING")]
    running: u64,
    used_resources: UsedResources,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct UsedResources {
    cpus: f64,
    mem: f64,
}

pub(super) fn connection_state(is_connected: bool) -> &'static str {
    if is_connected {
        "connected"
    } else {
        "disconnected"
    }
}

fn row(framework: FrameworkSummary) -> [String; 6] {
    [
        framework.name,
        connection_state(framework.connected).to_owned(),
        framework.running.to_string(),
        framework.used_resources.cpus.to_string(),
        framework.used_resources.mem.to_string(),
        framework.id,
    ]
}
