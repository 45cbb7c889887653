//! The `regency agents` commands: list, drain, deactivate, reactivate, mark gone, and agent groups.

mod gentle_drain;
mod group;

use std::collections::BTreeMap;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use regency_api::names;
use regency_api::routes::VOLUMES;
use regency_api::scaling::DrainStatus;
use regency_api::targets::Target;
use regency_api::volumes::VolumeList;
use regency_operator::{CallError, OperatorClient, Parsed};
use regency_telemetry::printable;
use regency_wire::v1::DrainState;
use regency_wire::v1::master::response::get_agents::Agent;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::QueryFlags;
use super::confirmation::ConfirmationFlags;
use super::execute::{block_on, print};
use super::request::get_agents;
use super::tasks;
use super::terminal::agent_name;

/// Pause before the state of a draining agent is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Delay before a drain first reports the tasks that it waits for, and the interval between later checks.
const REPORT_AFTER: Duration = Duration::from_secs(2);

const UNREACHABLE: &str = "unreachable";

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    #[command(subcommand)]
    action: Action,
}

/// Arguments of the commands that act on one agent.
#[derive(Debug, Clone, clap::Args)]
struct AgentArgs {
    /// Id or host name of the agent, or the end of its id, such as `S3`.
    #[arg(value_name = "AGENT")]
    agent: String,
    #[command(flatten)]
    common: QueryFlags,
}

#[derive(Debug, Clone, Subcommand)]
enum Action {
    /// List the registered and the unreachable agents with their states.
    List {
        #[command(flatten)]
        common: QueryFlags,
    },
    /// Stop offering the resources of an agent, and kill its tasks or move them away.
    Drain {
        /// Kill no work: replace the instances of apps one by one, the new one first, and wait for all other tasks.
        #[arg(long, conflicts_with = "max_grace")]
        gently: bool,
        /// Upper limit for the kill grace period of each task, such as `30s`. Default: each task's own.
        #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
        max_grace: Option<Duration>,
        /// Mark the agent gone once it is drained.
        #[arg(long)]
        mark_gone: bool,
        /// Wait until the agent is drained.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        one: AgentArgs,
    },
    /// Stop offering the resources of an agent; its tasks keep running.
    Deactivate {
        #[command(flatten)]
        one: AgentArgs,
    },
    /// Resume offers for an agent that was deactivated or drained.
    Reactivate {
        #[command(flatten)]
        one: AgentArgs,
    },
    /// Manage groups of agents that grow when work waits, and shrink when they are idle.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Mark an agent as permanently gone. If it returns, it is refused and kills its tasks.
    Gone {
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        one: AgentArgs,
    },
}

/// Runs the action. A refusal is an error.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on(run_action(flags.action))
}

async fn run_action(mut action: Action) -> anyhow::Result<()> {
    if let Action::Gone { one, confirmation }
    | Action::Drain {
        mark_gone: true,
        one,
        confirmation,
        ..
    } = &mut action
        && confirmation.is_interactive()
    {
        one.confirm_loss_of_volumes(*confirmation).await?;
    }
    match action {
        Action::List { common } => {
            let operator = common.masters.client()?;
            let answer = get_agents(&operator).await?;
            if common.json {
                print(&answer.json)
            } else {
                print(table(
                    &answer.body,
                    &targets(&operator).await?,
                    &gentle_drain::list(&operator).await?,
                ))
            }
        }
        Action::Group(command) => group::run(command).await,
        Action::Drain {
            gently: true,
            mark_gone,
            wait,
            one,
            ..
        } => gentle_drain::run(one, mark_gone, wait).await,
        Action::Drain {
            gently: false,
            max_grace,
            mark_gone,
            wait,
            mut one,
            ..
        } => {
            let operator = one.resolve().await?;
            let mut call = one.call("DRAIN_AGENT");
            call["drain_agent"]["mark_gone"] = json!(mark_gone);
            if let Some(grace) = max_grace {
                call["drain_agent"]["max_grace_period"] =
                    json!({"seconds": grace.as_secs(), "nanos": grace.subsec_nanos()});
            }
            match operator.write_call(&call).await {
                // An attempt whose answer was lost has drained and removed the agent.
                Err(CallError::Refused {
                    may_be_done: true, ..
                }) if mark_gone && one.is_removed(&operator).await? => {}
                other => other?,
            }
            if wait {
                one.wait_until_drained(&operator).await?;
                one.print_result(&operator, "is drained").await
            } else {
                let done = "is draining; see 'regency agents list'";
                one.print_result(&operator, done).await
            }
        }
        Action::Deactivate { one } => one.change("DEACTIVATE_AGENT", "is deactivated").await,
        Action::Reactivate { one } => one.change("REACTIVATE_AGENT", "is active").await,
        Action::Gone { one, .. } => one.change("MARK_AGENT_GONE", "is marked gone").await,
    }
}

/// The discovery targets. They include faults, and the agents that GET_AGENTS omits as in Mesos.
async fn targets(operator: &OperatorClient) -> Result<Vec<Target>, CallError> {
    match operator.targets().await {
        // A master of the first release does not list them.
        Err(CallError::UnexpectedResponse(_)) => Ok(Vec::new()),
        targets => targets,
    }
}

/// The faults of the agents that have some, by id.
fn faults_by_agent(targets: &[Target]) -> BTreeMap<&str, &str> {
    let faults = targets.iter().filter_map(|Target { labels, .. }| {
        labels
            .agent_id
            .as_deref()
            .zip(labels.agent_faults.as_deref())
    });
    faults.filter(|(_, faults)| !faults.is_empty()).collect()
}

fn unreachable_rows(targets: &[Target]) -> Vec<[String; 3]> {
    let labels = targets.iter().map(|target| &target.labels);
    let labels = labels.filter(|labels| labels.agent_state.as_deref() == Some(UNREACHABLE));
    let text = |label: &Option<String>| label.as_deref().unwrap_or("-").to_owned();
    labels
        .map(|labels| {
            [
                text(&labels.agent_id),
                text(&labels.hostname),
                UNREACHABLE.to_owned(),
            ]
        })
        .collect()
}

impl AgentArgs {
    /// Replaces a host name by the id of its agent. Anything else is left to the masters.
    async fn resolve(&mut self) -> anyhow::Result<OperatorClient> {
        let operator = self.common.masters.client()?;
        // A caller who may change agents need not be allowed to list them.
        let targets = match targets(&operator).await {
            Err(CallError::Denied(_) | CallError::Refused { .. }) => Vec::new(),
            other => other?,
        };
        let labels = targets.iter().map(|it| &it.labels);
        let agents = labels.filter_map(|it| it.agent_id.as_deref().zip(it.hostname.as_deref()));
        let named = names::resolve(agents, |(id, hostname)| {
            names::match_agent(&self.agent, id, hostname)
        });
        let ids: Vec<_> = named.into_iter().map(|(id, _)| id).collect();
        match ids[..] {
            [] => {}
            [id] => id.clone_into(&mut self.agent),
            _ => anyhow::bail!(
                "several agents have the host name or short id {}; give one id: {}",
                self.agent,
                ids.join(", ")
            ),
        }
        Ok(operator)
    }

    /// Asks if the agent has volumes that the caller can list.
    async fn confirm_loss_of_volumes(
        &mut self,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<()> {
        let list = match self.resolve().await?.get(VOLUMES).await {
            // Masters before 0.4.0 lack the route.
            Err(CallError::UnexpectedResponse(_) | CallError::Denied(_)) => VolumeList::default(),
            answer => serde_json::from_value(answer?)?,
        };
        let mut own = list
            .volumes
            .iter()
            .filter(|it| it.agent_id.as_ref() == Some(&self.agent));
        let Some(first) = own.next() else {
            return Ok(());
        };
        confirmation.confirm(&format!(
            "The cluster loses {} volume(s) on {}, such as {}. Continue?",
            1 + own.count(),
            first.hostname,
            regency_api::short_id::task(&first.name)
        ))
    }

    /// A call about this agent.
    fn call(&self, name: &str) -> Value {
        let id = json!({"value": self.agent});
        json!({"type": name, name.to_lowercase(): {"agent_id": id}})
    }

    async fn change(mut self, name: &str, done: &str) -> anyhow::Result<()> {
        let operator = self.resolve().await?;
        match operator.write_call(&self.call(name)).await {
            // All but this one may be repeated. It was done by an attempt whose answer was lost.
            Err(CallError::Refused {
                may_be_done: true, ..
            }) if name == "REACTIVATE_AGENT" && self.is_in_use(&operator).await? => {}
            other => other?,
        }
        self.print_result(&operator, done).await
    }

    /// The agent as the master shows it; `None` if it is not listed.
    async fn fetch(&self, operator: &OperatorClient) -> anyhow::Result<Option<Parsed<Agent>>> {
        let mut answer = get_agents(operator).await?;
        let index = answer.body.iter().position(|it| agent_id(it) == self.agent);
        Ok(index.map(|index| Parsed {
            body: answer.body.swap_remove(index),
            json: answer.json["get_agents"]["agents"][index].take(),
        }))
    }

    async fn is_removed(&self, operator: &OperatorClient) -> anyhow::Result<bool> {
        let has_id = |target: &Target| target.labels.agent_id.as_ref() == Some(&self.agent);
        Ok(self.fetch(operator).await?.is_none() && !targets(operator).await?.iter().any(has_id))
    }

    async fn is_in_use(&self, operator: &OperatorClient) -> anyhow::Result<bool> {
        let agent = self.fetch(operator).await?;
        Ok(agent.is_some_and(|agent| !agent.body.deactivated()))
    }

    /// Waits until the agent is drained or gone.
    async fn wait_until_drained(&self, operator: &OperatorClient) -> anyhow::Result<()> {
        let mut said = None;
        let mut look_at_tasks = Instant::now() + REPORT_AFTER;
        loop {
            let agent = self.fetch(operator).await?;
            let drain = agent.and_then(|it| it.body.drain_info);
            if drain.is_none_or(|it| it.state() != DrainState::Draining) {
                return Ok(());
            }
            if Instant::now() >= look_at_tasks {
                look_at_tasks = Instant::now() + REPORT_AFTER;
                let left = tasks::alive_on(operator, &self.agent).await?;
                if said.as_ref() != Some(&left) {
                    writeln!(std::io::stderr(), "{}", printable(&drain_progress(&left)))?;
                    said = Some(left);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Prints what was done, or the agent as JSON.
    async fn print_result(&self, operator: &OperatorClient, done: &str) -> anyhow::Result<()> {
        if self.common.json {
            print(
                self.fetch(operator)
                    .await?
                    .map_or(Value::Null, |it| it.json),
            )
        } else {
            print(format_args!("agent {} {done}", agent_name(&self.agent)))
        }
    }
}

/// The progress message of a drain that waits for these tasks.
fn drain_progress(tasks: &[String]) -> String {
    let named = tasks.iter().take(3).map(String::as_str);
    let named = named.collect::<Vec<_>>().join(", ");
    match tasks.len() {
        0 => "waiting for frameworks to acknowledge the ends of tasks ('regency kill' does it for detached runs)".to_owned(),
        n @ 1..=3 => format!("waiting for {n} tasks to end: {named}"),
        n => format!("waiting for {n} tasks to end: {named} and others"),
    }
}

fn agent_id(agent: &Agent) -> &str {
    agent.agent_info.id.as_ref().map_or("-", |id| &id.value)
}

fn table(agents: &[Agent], targets: &[Target], drains: &[DrainStatus]) -> String {
    let drains: BTreeMap<_, _> = drains.iter().map(|it| (&it.agent, it)).collect();
    let faults = faults_by_agent(targets);
    let attached = agents.iter().map(|agent| {
        let id = agent_id(agent).to_owned();
        let state = drains
            .get(&id)
            .map_or_else(|| agent_state(agent), |it| gentle_drain::summary(it));
        let usage = match faults.get(id.as_str()) {
            Some(faults) => format!("{state}, no new tasks: {faults}"),
            None => state,
        };
        [id, agent.agent_info.hostname.clone(), usage]
    });
    let rows = attached.chain(unreachable_rows(targets));
    let names: BTreeMap<_, _> = targets
        .iter()
        .filter_map(|it| {
            it.labels
                .agent_id
                .as_ref()
                .zip(it.labels.agent_name.as_deref())
        })
        .collect();
    if names.is_empty() {
        return super::table::lines(
            ["id", "hostname", "use"],
            rows.map(|[id, host, usage]| [agent_name(&id).to_owned(), host, usage]),
        );
    }
    super::table::lines(
        ["id", "hostname", "use", "certificate"],
        rows.map(|[id, host, usage]| {
            let name = names.get(&id).copied().unwrap_or("-");
            [agent_name(&id).to_owned(), host, usage, name.to_owned()]
        }),
    )
}

/// State of an agent in one word.
fn agent_state(agent: &Agent) -> String {
    if let Some(drain) = &agent.drain_info {
        drain.state().as_str_name().to_lowercase()
    } else if agent.deactivated() {
        "deactivated".to_owned()
    } else if agent.active {
        "active".to_owned()
    } else {
        "not connected".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_state_of_each_agent() {
        let agent = |id: &str, more: Value| {
            let mut agent = json!({"agent_info": {"hostname": "h", "id": {"value": id}},
                "active": false, "version": "1.11.0"});
            for (key, value) in more.as_object().expect("an object") {
                agent[key] = value.clone();
            }
            serde_json::from_value(agent).expect("an agent")
        };
        let agents = [
            agent("S0", json!({"active": true, "deactivated": false})),
            agent("S1", json!({"active": false, "deactivated": false})),
            agent("S2", json!({"active": false, "deactivated": true})),
            agent(
                "S3",
                json!({"deactivated": true, "drain_info": {"state": "DRAINING", "config": {}}}),
            ),
        ];
        let state = |state: &str, id: &str| {
            json!({"labels": {"__meta_regency_agent_state": state, "__meta_regency_agent_id": id,
                "__meta_regency_hostname": "h"}})
        };
        let targets = json!([state("active", "S0"), state("unreachable", "S4"), {"labels": {}}]);
        let targets: Vec<Target> = serde_json::from_value(targets).expect("targets");
        let table = table(&agents, &targets, &[]);
        let uses: Vec<&str> = table
            .lines()
            .skip(1)
            .filter_map(|line| line.split("  ").last())
            .map(str::trim)
            .collect();
        assert_eq!(
            uses,
            [
                "active",
                "not connected",
                "deactivated",
                "draining",
                "unreachable"
            ],
            "{table}"
        );
    }
}
