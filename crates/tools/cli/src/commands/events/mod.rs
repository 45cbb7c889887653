//! The `regency events` command, which reads the operator API's event stream.
//!
//! Each subscription begins with the whole state. That gives the recent past, and after a lost connection what was
//! missed.

mod deployments;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use regency_api::short_id;
use regency_operator::OperatorClient;
use regency_telemetry::printable;
use serde::Serialize;
use serde_json::{Value, json};

use super::QueryFlags;
use super::execute::{block_on, print};
use super::records::{RecordStream, StreamRefused};

const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// Beyond so many ended tasks in its memory the command subscribes again, and keeps only those that the masters keep.
const ENDS_MAX: usize = 100_000;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Print only events whose app or task id, host name or framework name contains this text.
    #[arg(value_name = "TEXT", default_value = "", hide_default_value = true)]
    filter: String,

    /// Keep printing new events, also across changes of the leader.
    #[arg(short, long)]
    follow: bool,

    /// Number of past events.
    #[arg(short = 'n', long, default_value_t = 30, value_name = "N")]
    limit: usize,

    #[command(flatten)]
    common: QueryFlags,
}

#[derive(Debug, Clone, Serialize)]
struct Event {
    /// Seconds since 1970.
    time: f64,
    kind: &'static str,
    id: String,
    name: String,
    state: String,
    message: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    framework: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn now() -> f64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs_f64()
}

impl Event {
    fn new(kind: &'static str, id: &Value, name: &Value, state: &str, time: &Value) -> Self {
        let time = time["nanoseconds"].as_f64().map_or_else(now, |it| it / 1e9);
        Self {
            time,
            kind,
            id: text(&id["value"]),
            name: text(name),
            state: state.to_owned(),
            message: String::new(),
            framework: String::new(),
        }
    }

    fn from_status(framework: &Value, task: &Value, status: &Value) -> Self {
        let (id, state) = (
            text(&task["value"]),
            text(&status["state"])
                .trim_start_matches("TASK_")
                .to_lowercase(),
        );
        Self {
            time: status["timestamp"].as_f64().unwrap_or_else(now),
            kind: "task",
            name: short_id::task(&id),
            id,
            state: match status["healthy"].as_bool().filter(|_| state == "running") {
                Some(is_healthy) => if is_healthy { "healthy" } else { "unhealthy" }.to_owned(),
                None => state,
            },
            message: text(&status["message"])
                .lines()
                .next()
                .unwrap_or_default()
                .to_owned(),
            framework: text(&framework["value"]),
        }
    }

    fn from_agent(agent: &Value, time: &Value) -> Self {
        Self::new(
            "agent",
            &agent["agent_info"]["id"],
            &agent["agent_info"]["hostname"],
            "added",
            time,
        )
    }

    fn from_framework(framework: &Value, time: &Value) -> Self {
        let state = if framework["connected"] == true {
            "connected"
        } else {
            "disconnected"
        };
        Self::new(
            "framework",
            &framework["framework_info"]["id"],
            &framework["framework_info"]["name"],
            state,
            time,
        )
    }

    fn key(&self) -> (&'static str, String, String) {
        (self.kind, self.framework.clone(), self.id.clone())
    }
}

/// The newest event of everything that was seen.
#[derive(Debug, Default)]
struct Timeline(BTreeMap<(&'static str, String, String), Event>);

impl Timeline {
    /// The events that lead to a whole state, the oldest first.
    fn catch_up(&mut self, state: &Value) -> Vec<Event> {
        let tasks = ["completed_tasks", "unreachable_tasks", "tasks"]
            .into_iter()
            .flat_map(|list| items(&state["get_tasks"][list]));
        let histories = tasks.map(|task| {
            items(&task["statuses"])
                .map(|it| Event::from_status(&task["framework_id"], &task["task_id"], it))
                .collect::<Vec<_>>()
        });
        let agents = items(&state["get_agents"]["agents"])
            .map(|it| vec![Event::from_agent(it, &it["registered_time"])]);
        let frameworks = items(&state["get_frameworks"]["frameworks"])
            .map(|it| vec![Event::from_framework(it, &it["registered_time"])]);
        let (mut before, mut all) = (std::mem::take(&mut self.0), Vec::new());
        for mut history in histories.chain(agents).chain(frameworks) {
            // The newest status has the agent's time, and earlier ones the later time of their commit.
            (1..history.len())
                .rev()
                .for_each(|n| history[n - 1].time = history[n - 1].time.min(history[n].time));
            let Some(newest) = history.last().cloned() else {
                continue;
            };
            let n_known = before.remove(&newest.key()).map_or(0, |known| {
                let same = history
                    .iter()
                    .rposition(|it| it.state == known.state)
                    .map(|at| at + 1);
                same.unwrap_or_else(|| {
                    history
                        .partition_point(|it| it.time <= known.time)
                        .min(history.len() - 1)
                })
            });
            all.extend(history.into_iter().skip(n_known));
            self.0.insert(newest.key(), newest);
        }
        let removed = before
            .into_values()
            .filter(|it| it.kind != "task" && it.state != "removed");
        all.extend(removed.map(|it| Event {
            time: now(),
            state: "removed".to_owned(),
            ..it
        }));
        all.sort_by(|a, b| a.time.total_cmp(&b.time));
        all
    }

    /// The event in a later record, unless it changes nothing.
    fn follow(&mut self, record: &Value) -> Option<Event> {
        let (kind, none) = (text(&record["type"]).to_lowercase(), &Value::Null);
        let part = &record[&kind];
        let mut event = match kind.as_str() {
            "task_added" => Event::from_status(
                &part["task"]["framework_id"],
                &part["task"]["task_id"],
                &part["task"],
            ),
            "task_updated" => Event::from_status(
                &part["framework_id"],
                &part["status"]["task_id"],
                &part["status"],
            ),
            "agent_added" => Event::from_agent(&part["agent"], none),
            "agent_removed" => Event::new(
                "agent",
                &part["agent_id"],
                &part["agent_id"]["value"],
                "removed",
                none,
            ),
            "framework_added" | "framework_updated" => {
                Event::from_framework(&part["framework"], none)
            }
            "framework_removed" => Event::new(
                "framework",
                &part["framework_info"]["id"],
                &part["framework_info"]["name"],
                "removed",
                none,
            ),
            _ => return None,
        };
        if let Some(known) = self.0.get(&event.key()) {
            // The state of a task is ahead of its updates while one of those waits for its acknowledgement.
            if event.state == "starting"
                && part["state"] != "TASK_STARTING"
                && known.state != "staging"
            {
                return None;
            }
            event.name.clone_from(&known.name);
        }
        self.0
            .insert(event.key(), event.clone())
            .is_none_or(|it| {
                it.state != event.state || (it.state == "running" && it.message != event.message)
            })
            .then_some(event)
    }
}

impl Flags {
    /// Prints the last `limit` events that pass the filter.
    fn print(&self, mut events: Vec<Event>, limit: usize) -> anyhow::Result<()> {
        let filter = self.filter.trim_matches('/').replace('/', "_");
        events.retain(|it| it.id.contains(&filter) || it.name.contains(&self.filter));
        if events.len() > limit && limit > 0 {
            writeln!(
                std::io::stderr(),
                "regency: the last {limit} of {} events; -n shows more",
                events.len()
            )?;
        }
        events[events.len().saturating_sub(limit)..]
            .iter()
            .try_for_each(|it| {
                // Tasks choose their own timestamps, and RFC 3339 ends with the year 9999.
                let time = humantime::format_rfc3339_seconds(
                    UNIX_EPOCH + Duration::from_secs(it.time.min(2.5e11) as u64),
                );
                match self.common.json {
                    true => print(json!(it)),
                    false => print(printable(
                        format!(
                            "{time}  {:9}  {}  {}  {}",
                            it.kind, it.name, it.state, it.message
                        )
                        .trim_end(),
                    )),
                }
            })
    }
}

async fn subscribe(
    client: &OperatorClient,
    timeline: &mut Timeline,
) -> anyhow::Result<(RecordStream, Vec<Event>)> {
    let mut records = RecordStream::open(client, "/api/v1", &json!({"type": "SUBSCRIBE"})).await?;
    let first = records.next().await?.context("the stream ended")?;
    Ok((
        records,
        timeline.catch_up(&first["subscribed"]["get_state"]),
    ))
}

pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    block_on(async {
        let (client, mut timeline) = (
            flags.common.masters.client()?.with_all_members().await?,
            Timeline::default(),
        );
        let (records, mut events) = subscribe(&client, &mut timeline).await?;
        events.extend(deployments::latest(&client, flags).await?);
        events.sort_by(|a, b| a.time.total_cmp(&b.time));
        flags.print(events, flags.limit)?;
        if flags.follow {
            tokio::try_join!(
                follow(&client, flags, timeline, records),
                deployments::follow(&client, flags)
            )?;
        }
        Ok(())
    })
}

async fn follow(
    client: &OperatorClient,
    flags: &Flags,
    mut timeline: Timeline,
    mut records: RecordStream,
) -> anyhow::Result<()> {
    let mut events;
    loop {
        let n_max = timeline.0.len() + ENDS_MAX;
        while timeline.0.len() < n_max
            && let Ok(Some(record)) = records.next().await
        {
            flags.print(Vec::from_iter(timeline.follow(&record)), 1)?;
        }
        writeln!(
            std::io::stderr(),
            "regency: the stream of {} ended; connecting again",
            records.master
        )?;
        (records, events) = loop {
            tokio::time::sleep(RECONNECT_PAUSE).await;
            match subscribe(client, &mut timeline).await {
                Err(error) if !error.is::<StreamRefused>() => {}
                result => break result?,
            }
        };
        flags.print(events, usize::MAX)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_update_does_not_take_a_task_back_to_starting() {
        let id = json!({"value": "t"});
        let update = json!({"type": "TASK_UPDATED", "task_updated": {"state": "TASK_RUNNING", "status": {"task_id": id, "state": "TASK_STARTING"}}});
        for (known, is_shown) in [("TASK_STAGING", true), ("TASK_RUNNING", false)] {
            let mut timeline = Timeline::default();
            timeline.catch_up(
                &json!({"get_tasks": {"tasks": [{"task_id": id, "statuses": [{"state": known}]}]}}),
            );
            assert_eq!(timeline.follow(&update).is_some(), is_shown);
        }
    }
}
