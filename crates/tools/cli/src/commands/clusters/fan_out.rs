//! A read-only command that is run for several clusters. This program runs itself once for each cluster, so commands
//! need not know of several clusters, and no response of one can disturb the output of another.
//!
//! The *home* cluster is the one at `--masters`. Its *peers* are the other clusters, to which it forwards requests.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use regency_api::clusters::ClusterEntry;
use regency_telemetry::printable;
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::{ClusterSelection, differences, list};
use crate::commands::execute::print;
use crate::errors::JsonError;

/// Answers within this time are printed in the order of their clusters, later ones as they arrive.
const ORDER_WINDOW: Duration = Duration::from_millis(500);
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for asking the home cluster for the *age* of a peer that has just failed: the time since its last answer.
const AGE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
struct ClusterOutput {
    cluster: ClusterEntry,
    stdout: String,
    warnings: String,
    error: Option<String>,
}

/// Prints a section or a line of JSON for each cluster, and fails unless the command succeeded in all.
pub(super) async fn show(
    selection: &ClusterSelection,
    arguments: &[OsString],
    clusters: Vec<ClusterEntry>,
) -> anyhow::Result<()> {
    let mut pending: FuturesUnordered<_> = clusters
        .iter()
        .map(|it| query(selection, arguments, it))
        .collect();
    let mut early: Vec<_> = pending
        .by_ref()
        .take_until(sleep(ORDER_WINDOW))
        .collect()
        .await;
    early.sort_by_key(|output| {
        clusters
            .iter()
            .position(|it| it.name == output.cluster.name)
    });
    let mut outputs = stream::iter(early).chain(pending);
    let mut succeeded = Vec::new();
    let mut failed = Vec::new();
    while let Some(output) = outputs.next().await {
        output.print(selection.is_json)?;
        match output.error {
            None => succeeded.push(output.cluster.name),
            Some(_) => failed.push(list::label(&output.cluster)),
        }
    }
    // The lists of apps are followed by the apps whose definitions differ between the clusters.
    if selection.command == "service list" && succeeded.len() > 1 {
        succeeded.sort();
        differences::show(selection, &succeeded).await?;
    }
    ensure!(
        failed.is_empty(),
        "'regency {}' failed for {}",
        selection.command,
        failed.join(", ")
    );
    Ok(())
}

async fn query(
    selection: &ClusterSelection,
    arguments: &[OsString],
    cluster: &ClusterEntry,
) -> ClusterOutput {
    let mut output = ClusterOutput {
        cluster: cluster.clone(),
        ..ClusterOutput::default()
    };
    // A peer with a known error is not asked. The home cluster always is: even without a leader it has a status.
    if cluster.is_home || cluster.error.is_none() {
        match run_process(arguments_for(arguments, cluster)).await {
            Ok(process) => output.read_process_output(&process),
            Err(error) => output.error = Some(format!("{error:#}")),
        }
    }
    if !cluster.is_home && output.stdout.is_empty() {
        explain_silent_peer(selection, &mut output).await;
    }
    output
}

/// Sets the error of a peer that produced no output. If the home cluster knows why the peer is unreachable, that reason
/// is used. Otherwise the error of the child process is used, with the time since the peer's last answer.
async fn explain_silent_peer(selection: &ClusterSelection, output: &mut ClusterOutput) {
    let process_error = output.error.take();
    // The entry is from before the process failed; the home cluster may have noticed the failure since.
    if process_error.is_some()
        && let Some(current) = current_entry(selection, &output.cluster.name).await
    {
        output.cluster = current;
    }
    let process_error_with_age = process_error
        .map(|error| format!("{error} ({})", list::describe_last_answer(&output.cluster)));
    output.error = list::describe_unreachable(&output.cluster).or(process_error_with_age);
}

async fn current_entry(selection: &ClusterSelection, name: &str) -> Option<ClusterEntry> {
    let client = selection.flags.home_client().ok()?;
    let list = timeout(AGE_TIMEOUT, client.clusters()).await.ok()?.ok()?;
    list.body.clusters.into_iter().find(|it| it.name == name)
}

async fn run_process(arguments: Vec<OsString>) -> anyhow::Result<Output> {
    let program = std::env::current_exe().context("cannot find own executable")?;
    let process = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let result = timeout(RESPONSE_TIMEOUT, process).await.ok();
    Ok(result.with_context(|| format!("unreachable: no answer within {RESPONSE_TIMEOUT:?}"))??)
}

/// The user's arguments without the program's name, and with `--cluster` narrowed to one cluster.
fn arguments_for(arguments: &[OsString], cluster: &ClusterEntry) -> Vec<OsString> {
    let end = arguments
        .iter()
        .position(|it| it == "--")
        .unwrap_or(arguments.len());
    let mut flags = arguments[1..end].iter();
    let mut child_arguments = Vec::new();
    while let Some(argument) = flags.next() {
        if argument == "--cluster" {
            flags.next();
        } else if !argument.as_encoded_bytes().starts_with(b"--cluster=") {
            child_arguments.push(argument.clone());
        }
    }
    if !cluster.is_home {
        child_arguments.push(format!("--cluster={}", cluster.name).into());
    }
    child_arguments.extend_from_slice(&arguments[end..]);
    child_arguments
}

impl ClusterOutput {
    /// Keeps a child's stderr as warnings if it succeeded, and else as the error, without the prefixes that it added.
    fn read_process_output(&mut self, process: &Output) {
        self.stdout = String::from_utf8_lossy(&process.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&process.stderr);
        // With `--json`, a child prints its error as a last line of JSON.
        let json_error = stderr
            .lines()
            .last()
            .and_then(|line| serde_json::from_str::<JsonError>(line).ok());
        let stderr = json_error.map_or(stderr, |it| it.error.into());
        let context = format!("--cluster {}: ", self.cluster.name);
        let message = stderr.trim().trim_start_matches("error: ");
        match message.trim_start_matches(&context) {
            text if process.status.success() => self.warnings = text.to_owned(),
            "" => self.error = Some(process.status.to_string()),
            text => self.error = Some(text.to_owned()),
        }
    }

    fn print(&self, is_json: bool) -> anyhow::Result<()> {
        let label = list::label(&self.cluster);
        for line in self.warnings.lines() {
            writeln!(
                std::io::stderr(),
                "{}",
                printable(&format!("{label}: {line}"))
            )?;
        }
        if is_json {
            let result = (!self.stdout.is_empty())
                .then(|| serde_json::from_str::<Value>(&self.stdout))
                .transpose()?;
            // The age is the time since the cluster's last answer. A cluster that returned a result has just answered.
            let age_ms = if result.is_some() {
                Some(0)
            } else {
                self.cluster.age_ms
            };
            return print(
                json!({"cluster": self.cluster.name, "result": result, "error": self.error, "ageMs": age_ms}),
            );
        }
        // Indented, so that no text of a peer can pass for a heading.
        let lines = self
            .stdout
            .lines()
            .chain(self.error.iter().flat_map(|it| it.lines()));
        let body: String = lines.flat_map(|line| [" ", line, "\n"]).collect();
        print(format!("cluster {label}:\n{body}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_process_gets_only_its_cluster() {
        let arguments = [
            "regency",
            "ps",
            "--cluster",
            "a",
            "-a",
            "--cluster=b",
            "--",
            "--cluster",
        ]
        .map(OsString::from);
        let mut cluster = ClusterEntry {
            name: "a".to_owned(),
            ..ClusterEntry::default()
        };
        assert_eq!(
            arguments_for(&arguments, &cluster),
            ["ps", "-a", "--cluster=a", "--", "--cluster"]
        );
        cluster.is_home = true;
        assert_eq!(
            arguments_for(&arguments, &cluster),
            ["ps", "-a", "--", "--cluster"]
        );
    }
}
