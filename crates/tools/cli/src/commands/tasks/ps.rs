//! The `regency ps` command, which lists the tasks of a cluster.

use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use regency_api::names;
use regency_operator::OperatorClient;
use serde::Deserialize as _;
use serde_json::{Value, json};

use super::lookup::framework_ids;
use super::{Task, all_tasks};
use crate::commands::QueryFlags;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::{self, print, print_to_stderr};
use crate::commands::request::get_agents;
use crate::commands::table::{table, unwrapped_table};
use crate::commands::terminal::{agent_name, task_name};

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// List only the tasks of this app, group or job, or with this id or short id.
    #[arg(value_name = "APP|TASK")]
    name: Option<String>,

    /// Include tasks that have ended. `--json` without a name always has them.
    #[arg(short, long)]
    all: bool,

    /// List only the tasks of the framework with this id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,

    #[command(flatten)]
    common: QueryFlags,
}

impl Flags {
    /// Whether tasks that have ended are listed. Scripts read `completed_tasks` from the JSON of all tasks, and of a
    /// framework's.
    fn includes_ended(&self) -> bool {
        self.all || (self.common.json && self.name.is_none())
    }
}

/// Shows tasks.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    execute::block_on(show(flags))
}

async fn show(flags: Flags) -> anyhow::Result<()> {
    let operator = flags.common.masters.client()?;
    let frameworks = match &flags.framework {
        Some(name) => {
            let mut ids = framework_ids(&operator, name).await?;
            if ids.is_empty() {
                // No error: scripts wait with this command for a framework to appear.
                print_to_stderr(with_cluster_flag(format!(
                    "warning: no framework '{name}' is known; see 'regency frameworks'"
                )))?;
            }
            // `name` may be the id of a framework that the ACLs hide from the caller, who may still see its tasks.
            ids.push(name.clone());
            Some(ids)
        }
        None => None,
    };
    let matches_name = |id: &str| match &flags.name {
        Some(name) => {
            names::match_task_or_prefix(name, id).is_some() || names::is_in_group(name, id)
        }
        None => true,
    };
    let matches_framework = |task: &Task| match &frameworks {
        Some(ids) => ids.contains(&task.framework_id.value),
        None => true,
    };
    let is_selected = |task: &Task| {
        (flags.includes_ended() || !task.has_ended())
            && matches_name(task.id())
            && matches_framework(task)
    };
    if flags.common.json {
        let mut response = operator.read_call(&json!({"type": "GET_TASKS"})).await?;
        return print(filter_lists(response["get_tasks"].take(), is_selected)?);
    }
    let tasks: Vec<Task> = all_tasks(&operator)
        .await?
        .into_iter()
        .filter(is_selected)
        .collect();
    if tasks.is_empty() {
        let more = if flags.all {
            ""
        } else {
            "; --all shows those that ended"
        };
        return print(format_args!("no tasks{more}"));
    }
    let hostnames = hostnames(&operator).await?;
    let now = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    let rows = tasks.iter().map(|task| row(task, &hostnames, now));
    let header = ["task", "state", "for", "host", "framework"];
    // In a pipe each task stays on one line, for grep.
    print(if std::io::stdout().is_terminal() {
        table(header, rows)
    } else {
        unwrapped_table(header, rows)
    })
}

/// The lists of GET_TASKS with the wanted tasks, each with all its fields.
fn filter_lists(
    mut lists: Value,
    is_selected: impl Fn(&Task) -> bool,
) -> serde_json::Result<Value> {
    let fields = lists
        .as_object_mut()
        .into_iter()
        .flat_map(|it| it.values_mut());
    for list in fields.filter_map(Value::as_array_mut) {
        for task in std::mem::take(list) {
            if is_selected(&Task::deserialize(&task)?) {
                list.push(task);
            }
        }
    }
    Ok(lists)
}

/// Names of agents' machines, by the ids of the agents.
async fn hostnames(operator: &OperatorClient) -> anyhow::Result<BTreeMap<String, String>> {
    let agents = get_agents(operator).await?.body.into_iter();
    let named = agents.filter_map(|it| Some((it.agent_info.id?.value, it.agent_info.hostname)));
    Ok(named.collect())
}

fn row(task: &Task, hostnames: &BTreeMap<String, String>, now: Duration) -> [String; 5] {
    let since = task
        .last_update_time()
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let age = since.map(|since| now.saturating_sub(since));
    // Truncated to seconds.
    let age =
        age.map(|age| humantime::format_duration(Duration::from_secs(age.as_secs())).to_string());
    let agent = &task.agent_id.value;
    let state = task.state_name();
    // The cause of a failure.
    let message = task.statuses.last().and_then(|last| {
        // Further lines hold detailed statistics.
        let first = last.message.as_ref()?.lines().next()?;
        Some(first.to_owned())
    });
    let message = message.filter(|_| task.has_ended() && state != "finished");
    [
        task_name(task.id()),
        message.map_or(state.clone(), |message| format!("{state}: {message}")),
        age.unwrap_or_else(|| "-".to_owned()),
        format!(
            "{} ({})",
            hostnames.get(agent).unwrap_or(agent),
            agent_name(agent)
        ),
        task.framework_id.value.clone(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_without_a_name_has_the_tasks_that_ended() {
        use clap::Parser as _;

        #[derive(clap::Parser)]
        struct CommandLine {
            #[command(flatten)]
            flags: Flags,
        }
        for (line, expected) in [
            ("ps --json", true),
            ("ps --json web", false),
            ("ps --json --framework marathon", true),
            ("ps --json --all web", true),
            ("ps", false),
        ] {
            let flags = CommandLine::parse_from(line.split(' ')).flags;
            assert_eq!(flags.includes_ended(), expected, "{line}");
        }
    }

    #[test]
    fn filtered_json_keeps_its_lists_and_the_fields_of_tasks() {
        let id = json!({"value": "t"});
        let task = |state| json!({"task_id": id, "framework_id": id, "agent_id": id, "state": state, "more": 1});
        let lists =
            json!({"tasks": [task("TASK_RUNNING")], "completed_tasks": [task("TASK_FAILED")]});
        assert_eq!(
            filter_lists(lists, |it| !it.has_ended()).unwrap(),
            json!({"tasks": [task("TASK_RUNNING")], "completed_tasks": []})
        );
    }

    #[test]
    fn a_row_has_the_host_of_a_task_and_why_it_ended() {
        let task = |state: &str| -> Task {
            let task = json!({"task_id": {"value": "t"}, "framework_id": {"value": "f"},
                "agent_id": {"value": "a"}, "state": state,
                "statuses": [{"timestamp": 100.5, "message": "Command exited with status 7\n\nmore"}]});
            serde_json::from_value(task).expect("a task")
        };
        let hostnames = BTreeMap::from([("a".to_owned(), "host1".to_owned())]);
        let row = |state| row(&task(state), &hostnames, Duration::from_secs(165));
        assert_eq!(
            row("TASK_RUNNING"),
            ["t", "running", "1m 4s", "host1 (a)", "f"]
        );
        assert_eq!(
            row("TASK_FAILED")[1],
            "failed: Command exited with status 7"
        );
    }
}
