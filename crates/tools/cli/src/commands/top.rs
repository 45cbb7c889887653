//! The `regency top` command, which shows the cpu and memory that agents and tasks really use.

use std::cmp::Ordering;
use std::process::ExitCode;

use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_api::routes;
use regency_api::usage::{Consumption, Usage};

use super::QueryFlags;
use super::execute::{block_on, print};
use super::request::send;
use super::table::table;
use super::terminal::{agent_name, task_name};

/// Number of tasks in the table without `--limit`.
const DEFAULT_LIMIT: usize = 20;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Measure only the agent with this id or host name.
    #[arg(long, value_name = "AGENT")]
    agent: Option<String>,

    /// Sort tasks by memory instead of cpu.
    #[arg(long)]
    memory: bool,

    /// Number of tasks to print, the largest first. Default: 20, and all with `--json`.
    #[arg(short = 'n', long, value_name = "N")]
    limit: Option<usize>,

    #[command(flatten)]
    common: QueryFlags,
}

pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let query = flags
        .agent
        .as_ref()
        .map(|it| format!("?agent={}", utf8_percent_encode(it, NON_ALPHANUMERIC)));
    let path = format!("{}{}", routes::USAGE, query.unwrap_or_default());
    block_on(async {
        let client = flags.common.masters.client()?.with_all_members().await?;
        let mut usage: Usage = send(&client, Method::GET, &path, None).await?;
        if !flags.common.json {
            return print(report(&usage, flags));
        }
        keep_largest(&mut usage, flags.memory, flags.limit.unwrap_or(usize::MAX));
        print(serde_json::to_string(&usage)?)
    })
}

fn largest_first(a: Consumption, b: Consumption, by_memory: bool) -> Ordering {
    if by_memory {
        b.mem_used.total_cmp(&a.mem_used)
    } else {
        b.cpus_used.total_cmp(&a.cpus_used)
    }
}

/// Leaves the largest tasks of the whole cluster, sorted within each agent.
fn keep_largest(usage: &mut Usage, by_memory: bool, limit: usize) {
    let mut tasks = Vec::new();
    for (index, agent) in usage.agents.iter_mut().enumerate() {
        tasks.extend(agent.tasks.drain(..).map(|task| (index, task)));
    }
    tasks.sort_by(|(_, a), (_, b)| largest_first(a.total, b.total, by_memory));
    for (index, task) in tasks.into_iter().take(limit) {
        usage.agents[index].tasks.push(task);
    }
}

fn row(id: String, host: &str, consumption: Consumption) -> [String; 4] {
    [
        id,
        host.to_owned(),
        format!("{:.2} of {}", consumption.cpus_used, consumption.cpus),
        format!("{:.0} of {:.0}", consumption.mem_used, consumption.mem),
    ]
}

fn report(usage: &Usage, flags: &Flags) -> String {
    let tables = [
        machines_table(usage),
        task_sums_table(usage),
        largest_tasks_table(usage, flags),
    ];
    tables.join("\n\n")
}

fn machines_table(usage: &Usage) -> String {
    let machine_rows = usage.agents.iter().filter_map(|agent| {
        let machine = agent.machine?;
        let id = agent_name(&agent.id).to_owned();
        let [id, host, cpus, mem] = row(id, &agent.hostname, machine.total);
        let disk = format!(
            "{:.0} of {:.0}",
            machine.disk_used / 1024.0,
            machine.disk / 1024.0
        );
        Some([id, host, cpus, mem, disk])
    });
    table(
        ["machine of", "host", "cpus", "memory, MiB", "disk, GiB"],
        machine_rows,
    )
}

fn task_sums_table(usage: &Usage) -> String {
    let task_sum_rows = usage.agents.iter().map(|agent| {
        let id = agent_name(&agent.id).to_owned();
        match &agent.error {
            None => row(id, &agent.hostname, agent.total),
            Some(error) => [
                id,
                agent.hostname.clone(),
                "unknown".to_owned(),
                error.clone(),
            ],
        }
    });
    table(["tasks of", "host", "cpus", "memory, MiB"], task_sum_rows)
}

fn largest_tasks_table(usage: &Usage, flags: &Flags) -> String {
    let mut tasks: Vec<_> = usage
        .agents
        .iter()
        .flat_map(|agent| agent.tasks.iter().map(|it| (it, &agent.hostname)))
        .collect();
    tasks.sort_by(|(a, _), (b, _)| largest_first(a.total, b.total, flags.memory));
    let limit = flags.limit.unwrap_or(DEFAULT_LIMIT);
    let task_rows = tasks
        .iter()
        .take(limit)
        .map(|(it, host)| row(task_name(&it.id), host, it.total));
    let mut text = table(["task", "host", "cpus", "memory, MiB"], task_rows);
    if tasks.len() > limit {
        text += &format!("\n and {} more; see --limit", tasks.len() - limit);
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_json_has_the_largest_tasks_of_all_agents() {
        let agent = |cpus, mem| json!({"tasks": [{"total": {"cpusUsed": cpus, "memUsed": mem}}]});
        for (by_memory, expected) in [(false, [1, 0]), (true, [0, 1])] {
            let mut usage: Usage =
                serde_json::from_value(json!({"agents": [agent(2, 1), agent(1, 2)]})).unwrap();
            keep_largest(&mut usage, by_memory, 1);
            assert_eq!([0, 1].map(|it| usage.agents[it].tasks.len()), expected);
        }
    }
}
