//! The `regency agents` commands: list, drain, deactivate, reactivate, mark gone, and agent groups.

mod gentle_drain;
mod group;
mod list;

use std::collections::BTreeSet;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Subcommand;
use regency_api::names;
use regency_api::routes::VOLUMES;
use regency_api::volumes::{Volume, VolumeList};
use regency_operator::{CallError, OperatorClient, Parsed};
use regency_telemetry::printable;
use regency_wire::v1::DrainState;
use regency_wire::v1::master::response::get_agents::Agent;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::QueryFlags;
use super::confirmation::ConfirmationFlags;
use super::execute::print_to_stderr;
use super::execute::{block_on, print};
use super::request::get_agents;
use super::tasks;
use super::terminal::agent_name;
use crate::commands::clusters::with_cluster_flag;

/// Pause before the state of a draining agent is checked again.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Delay before a drain first reports the tasks that it waits for, and the interval between later checks.
const REPORT_AFTER: Duration = Duration::from_secs(2);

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
    /// List the registered and the unreachable agents with their versions, states and allocated resources.
    List {
        /// With --json, print the rows of the list instead of the response of Mesos to GET_AGENTS.
        #[arg(long)]
        wide: bool,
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
        /// Return once the drain has started. This is the default.
        #[arg(id = "detach", long = "detach", conflicts_with = "wait")]
        _detach: bool,
        /// Maximum time to wait for the drain. After it the command fails, but the drain continues.
        #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration, requires = "wait")]
        timeout: Option<Duration>,
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        args: AgentArgs,
    },
    /// Stop offering the resources of an agent; its tasks keep running.
    Deactivate {
        #[command(flatten)]
        args: AgentArgs,
    },
    /// Resume offers for an agent that was deactivated or drained.
    Reactivate {
        #[command(flatten)]
        args: AgentArgs,
    },
    /// Manage groups of agents that grow when work waits, and shrink when they are idle.
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Mark an agent as permanently gone. If it returns, it is refused and kills its tasks.
    Gone {
        #[command(flatten)]
        confirmation: ConfirmationFlags,
        #[command(flatten)]
        args: AgentArgs,
    },
}

/// Runs the action. A refusal is an error.
pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on(run_action(flags.action))
}

impl Action {
    /// The arguments of an action that marks an agent gone, which loses its volumes.
    fn agent_to_mark_gone(&mut self) -> Option<(&mut AgentArgs, ConfirmationFlags)> {
        match self {
            Self::Gone { args, confirmation }
            | Self::Drain {
                mark_gone: true,
                args,
                confirmation,
                ..
            } => Some((args, *confirmation)),
            _ => None,
        }
    }
}

async fn run_action(mut action: Action) -> anyhow::Result<()> {
    if let Some((args, confirmation)) = action.agent_to_mark_gone()
        && confirmation.is_interactive()
    {
        args.confirm_loss_of_volumes(confirmation).await?;
    }
    if let Action::Drain { args, .. } = &mut action {
        args.warn_of_volumes().await?;
    }
    match action {
        Action::List { wide, common } => list::show(&common, wide).await,
        Action::Group(command) => group::run(command).await,
        Action::Drain {
            gently: true,
            mark_gone,
            wait,
            timeout,
            args,
            ..
        } => gentle_drain::run(args, mark_gone, wait, timeout).await,
        Action::Drain {
            gently: false,
            max_grace,
            mark_gone,
            wait,
            timeout,
            mut args,
            ..
        } => {
            let operator = args.connect_and_resolve_id().await?;
            args.start_drain(&operator, max_grace, mark_gone).await?;
            if wait {
                with_drain_timeout(timeout, args.wait_until_drained(&operator)).await?;
                args.print_result(&operator, "is drained").await
            } else {
                let outcome = "is draining; see 'regency agents list'";
                args.print_result(&operator, outcome).await
            }
        }
        Action::Deactivate { args } => {
            args.send_call_and_print("DEACTIVATE_AGENT", "is deactivated")
                .await
        }
        Action::Reactivate { args } => {
            args.send_call_and_print("REACTIVATE_AGENT", "is active")
                .await
        }
        Action::Gone { args, .. } => {
            args.send_call_and_print("MARK_AGENT_GONE", "is marked gone")
                .await
        }
    }
}

/// Limits the wait for a drain that has started.
async fn with_drain_timeout(
    timeout: Option<Duration>,
    completion: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    let timeout = timeout.unwrap_or(Duration::MAX);
    let result = tokio::time::timeout(timeout, completion).await;
    result.ok().with_context(|| {
        format!(
            "the drain is still in progress after {}; see 'regency agents list'",
            humantime::format_duration(timeout)
        )
    })?
}

impl AgentArgs {
    /// Replaces a host name by the id of its agent. Anything else is left to the masters.
    async fn connect_and_resolve_id(&mut self) -> anyhow::Result<OperatorClient> {
        let operator = self.common.masters.client()?;
        // A caller who may change agents need not be allowed to list them.
        let targets = match operator.targets().await {
            Err(CallError::Denied(_) | CallError::Refused { .. }) => Vec::new(),
            other => other?,
        };
        let labels = targets.iter().map(|it| &it.labels);
        let agents =
            labels.filter_map(|it| Some((it.agent_id.as_deref()?, it.hostname.as_deref()?)));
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

    /// The volumes of apps on the agent, as far as the caller can list them.
    async fn volumes(&mut self) -> anyhow::Result<Vec<Volume>> {
        let mut list = match self.connect_and_resolve_id().await?.get(VOLUMES).await {
            Err(CallError::Denied(_)) => VolumeList::default(),
            response => serde_json::from_value(response?)?,
        };
        list.volumes
            .retain(|it| it.agent_id.as_ref() == Some(&self.agent));
        Ok(list.volumes)
    }

    /// Names the apps whose instances cannot leave the agent.
    async fn warn_of_volumes(&mut self) -> anyhow::Result<()> {
        let in_use = self.volumes().await?.into_iter().filter(|it| it.is_in_use);
        let apps: BTreeSet<String> = in_use.filter_map(|it| it.app).collect();
        for app in apps {
            print_to_stderr(format!(
                "warning: an instance of {} cannot move, since its volume is on this agent; once stopped, it waits for the agent's reactivation",
                regency_telemetry::printable(&app)
            ))?;
        }
        Ok(())
    }

    /// Requests a confirmation if the agent has volumes.
    async fn confirm_loss_of_volumes(
        &mut self,
        confirmation: ConfirmationFlags,
    ) -> anyhow::Result<()> {
        let mut volumes = self.volumes().await?.into_iter();
        let Some(first) = volumes.next() else {
            return Ok(());
        };
        confirmation.confirm(&format!(
            "The cluster loses {} volume(s) on {}, such as {}. Continue?",
            1 + volumes.count(),
            first.hostname,
            regency_api::short_id::task(&first.name)
        ))
    }

    /// A call about this agent.
    fn build_call(&self, name: &str) -> Value {
        let id = json!({"value": self.agent});
        json!({"type": name, name.to_lowercase(): {"agent_id": id}})
    }

    /// Sends the operator call `name` for this agent, and prints `outcome`.
    async fn send_call_and_print(mut self, name: &str, outcome: &str) -> anyhow::Result<()> {
        let operator = self.connect_and_resolve_id().await?;
        operator.write_call(&self.build_call(name)).await?;
        self.print_result(&operator, outcome).await
    }

    /// Starts a drain that kills the agent's tasks.
    async fn start_drain(
        &self,
        operator: &OperatorClient,
        max_grace: Option<Duration>,
        mark_gone: bool,
    ) -> anyhow::Result<()> {
        let mut call = self.build_call("DRAIN_AGENT");
        call["drain_agent"]["mark_gone"] = json!(mark_gone);
        if let Some(grace) = max_grace {
            call["drain_agent"]["max_grace_period"] =
                json!({"seconds": grace.as_secs(), "nanos": grace.subsec_nanos()});
        }
        Ok(operator.write_call(&call).await?)
    }

    /// The agent as the master shows it; `None` if it is not listed.
    async fn fetch_agent(
        &self,
        operator: &OperatorClient,
    ) -> anyhow::Result<Option<Parsed<Agent>>> {
        let mut response = get_agents(operator).await?;
        let index = response
            .body
            .iter()
            .position(|it| agent_id(it) == self.agent);
        Ok(index.map(|index| Parsed {
            body: response.body.swap_remove(index),
            json: response.json["get_agents"]["agents"][index].take(),
        }))
    }

    /// Waits until the agent is drained or gone.
    async fn wait_until_drained(&self, operator: &OperatorClient) -> anyhow::Result<()> {
        let mut reported_tasks = None;
        let mut next_report = Instant::now() + REPORT_AFTER;
        loop {
            let agent = self.fetch_agent(operator).await?;
            let drain = agent.and_then(|it| it.body.drain_info);
            if drain.is_none_or(|it| it.state() != DrainState::Draining) {
                return Ok(());
            }
            if Instant::now() >= next_report {
                next_report = Instant::now() + REPORT_AFTER;
                let remaining_tasks =
                    tasks::active_task_ids_on_agent(operator, &self.agent).await?;
                if reported_tasks.as_ref() != Some(&remaining_tasks) {
                    writeln!(
                        std::io::stderr(),
                        "{}",
                        printable(&drain_progress(&remaining_tasks))
                    )?;
                    reported_tasks = Some(remaining_tasks);
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Prints what was done, or the agent as JSON.
    async fn print_result(&self, operator: &OperatorClient, outcome: &str) -> anyhow::Result<()> {
        if self.common.json {
            print(
                self.fetch_agent(operator)
                    .await?
                    .map_or(Value::Null, |it| it.json),
            )
        } else {
            print(with_cluster_flag(format!(
                "agent {} {outcome}",
                agent_name(&self.agent)
            )))
        }
    }
}

/// The progress message of a drain that waits for these tasks.
fn drain_progress(tasks: &[String]) -> String {
    let named = tasks.iter().take(3).map(String::as_str);
    let named = named.collect::<Vec<_>>().join(", ");
    match tasks.len() {
        0 => with_cluster_flag(
            "waiting for frameworks to acknowledge the ends of tasks ('regency kill' does it for detached runs)",
        ),
        n @ 1..=3 => format!("waiting for {n} tasks to end: {named}"),
        n => format!("waiting for {n} tasks to end: {named} and others"),
    }
}

fn agent_id(agent: &Agent) -> &str {
    agent.agent_info.id.as_ref().map_or("-", |id| &id.value)
}
