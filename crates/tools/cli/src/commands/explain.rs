//! The `regency explain` commands: why a role or framework gets no offers, why an app or job waits, and why a task is in its state.
//!
//! The masters compose the explanation; this module only prints it.

use std::fmt::Write as _;
use std::process::ExitCode;

use clap::Subcommand;
use regency_api::explain::{ExplainQuery, Explanation};
use regency_telemetry::printable;

use super::QueryFlags;
use super::clusters::with_cluster_flag;
use super::execute::{block_on, print};
use super::table::table;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(subcommand)]
    subject: Subject,
}

#[derive(Debug, Clone, Subcommand)]
enum Subject {
    /// Explain why the runs of a job wait: for a pool, a claim, a price, a budget or agents.
    Job {
        /// Id of the job.
        #[arg(value_parser = super::job::parse_job_id)]
        job: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Explain why the instances of an app wait: for a pool, a claim, agents, a back-off or another app.
    Service {
        /// Id of the app.
        app: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Explain why the frameworks of a role or pool get no offers.
    #[command(visible_aliases = ["pool", "pools"])]
    Role {
        /// Name of the role.
        #[arg(value_name = "ROLE")]
        name: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Explain why a framework gets no offers, for each of its roles.
    Framework {
        /// Id or name of the framework.
        #[arg(value_name = "FRAMEWORK")]
        name: String,
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Explain where a task runs, what it waits for, or why it ended.
    Task {
        /// Id or short id of the task, or the whole name of an app or job that has one task.
        #[arg(value_name = "TASK")]
        id: String,
        /// Id or name of the task's framework; needed if several frameworks have a task with this id.
        #[arg(long, value_name = "FRAMEWORK")]
        framework: Option<String>,
        #[command(flatten)]
        common: QueryFlags,
    },
}

/// Requests the explanation and prints it. An unknown name is an error.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on(explain(flags.subject))
}

async fn explain(subject: Subject) -> anyhow::Result<()> {
    let (query, common) = match subject {
        Subject::Job { job, common } => return super::job::explain(&job, &common).await,
        Subject::Service { app, common } => return super::service::explain(&common, &app).await,
        Subject::Role { name, common } => (ExplainQuery::Role(name), common),
        Subject::Framework { name, common } => (ExplainQuery::Framework(name), common),
        Subject::Task {
            id,
            framework,
            common,
        } => (ExplainQuery::Task { id, framework }, common),
    };
    let explanation = common.masters.client()?.explain(&query).await?;
    if common.json {
        return print(explanation.json);
    }
    print(with_cluster_flag(render(&explanation.body).trim_end()))
}

/// Appends a line with the summary, and one with the advice if there is any.
fn push_finding(text: &mut String, summary: &str, advice: &str) {
    let _ = writeln!(text, "{}", printable(summary));
    if !advice.is_empty() {
        let _ = writeln!(text, "{}", printable(advice));
    }
}

fn render(explanation: &Explanation) -> String {
    let mut text = String::new();
    for offer in &explanation.offers {
        push_finding(&mut text, &offer.summary, &offer.advice);
        for other_rule in &offer.or {
            let _ = writeln!(text, "Also in the way: {}.", printable(&other_rule.text));
        }
        text.push('\n');
    }
    for task in &explanation.tasks {
        push_finding(&mut text, &task.summary, &task.advice);
        text.push('\n');
    }
    if !explanation.details.is_empty() {
        let details = explanation.details.iter();
        let rows = details.map(|detail| [detail.name.clone(), detail.text.clone()]);
        text.push_str(&table(["cluster", ""], rows));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_summary_comes_before_the_advice() {
        let explanation = json!({
            "summary": "F waits.",
            "offers": [{"summary": "F waits.", "advice": "Add agents.", "or": [{"rule": "gpus", "text": "a has GPUs"}]}],
            "details": [{"name": "agents", "text": "2 in use"}],
        });
        let explanation = serde_json::from_value(explanation).expect("an answer");
        let text = render(&explanation);
        let lines: Vec<&str> = text.lines().map(str::trim).collect();
        assert_eq!(
            lines[..3],
            ["F waits.", "Add agents.", "Also in the way: a has GPUs."]
        );
        let row: Vec<&str> = lines[5].split_whitespace().collect();
        assert_eq!(row, ["agents", "2", "in", "use"]);
    }
}
