//! The command line of `regency`: parses flags, sets up logging, and runs a component.
//!
//! Errors are one line on standard error that names the offending value; details are in the log. Exit
//! statuses: 0 success, 1 failure, 2 invalid command line.

mod clock;
#[cfg(test)]
mod command_rules;
mod commands;
mod errors;
mod heap;
mod help;
mod mesos_variables;
mod parent;
mod program_pages;
#[cfg(test)]
mod reference;
mod synonyms;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};
use regency_telemetry::LogFormat;

use self::commands::clusters::ClusterSelection;
use self::errors::ErrorFormat;
use self::mesos_variables::MesosVariables;

/// A Raft-replicated, highly available cluster master that speaks the Apache Mesos v1 APIs.
#[derive(Debug, Parser)]
#[command(name = "regency", version, propagate_version = true)]
struct Program {
    #[command(flatten)]
    logs: LogFlags,

    #[command(subcommand)]
    command: Command,
}

/// Logging flags, accepted by every command.
#[derive(Debug, Clone, clap::Args)]
struct LogFlags {
    /// Format of log lines on standard error: `text` or `json`.
    #[arg(
        long,
        global = true,
        default_value_t,
        env = "REGENCY_LOG_FORMAT",
        help_heading = "Logs"
    )]
    log_format: LogFormat,

    /// Log level, or a comma-separated list of levels by module, such as `info,regency_master=debug`.
    #[arg(
        long,
        global = true,
        default_value = regency_telemetry::DEFAULT_FILTER,
        value_parser = regency_telemetry::log_filter,
        env = "REGENCY_LOG",
        help_heading = "Logs",
        value_name = "FILTER"
    )]
    log_filter: String,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a master.
    Master(commands::master::Flags),
    /// Run an agent, which offers the resources of this machine and runs tasks on it.
    Agent(commands::agent::Flags),
    /// Serve DNS names, stable ports and Traefik's routes on this machine, so that apps find each other.
    Discovery(commands::discovery::Flags),
    /// Run a complete cluster on this machine, with a demo framework and optional leader kills or freezes.
    ///
    /// Exits with 3 if the machine was too busy to decide whether a task or status update of the demo framework was
    /// lost.
    Local(commands::local::LocalFlags),
    /// Run a command as a task in the cluster, and print its output.
    ///
    /// Exits with the exit status of the command.
    Run(commands::run::Flags),
    /// Create or replace the apps and jobs of files and folders.
    ///
    /// All are checked before any is changed. If the files name their application, its jobs change after its apps
    /// are deployed, and --prune removes what has left it.
    Apply(commands::application::ApplyFlags),
    /// Show what `apply` would change, what would restart, and whether it would fit.
    ///
    /// Exits with 1 if it would not.
    Plan(commands::application::PlanFlags),
    /// Print the definitions of apps and jobs without their defaults, as `apply` takes them.
    Export(commands::export::ExportFlags),
    /// Manage long-running apps: deploy, scale, restart, roll back, remove.
    #[command(subcommand)]
    Service(commands::service::ServiceCommand),
    /// Manage batch jobs: define, run, schedule, follow, stop, retry.
    #[command(subcommand)]
    Job(commands::job::JobCommand),
    /// Share the cluster by pools: capacity, priority, lending and prices.
    #[command(subcommand)]
    Pool(commands::pools::PoolCommand),
    /// Manage the credits with which principals bid in pools that have a price.
    #[command(subcommand)]
    Budget(commands::pools::budget::BudgetCommand),
    /// Show cluster health: leader, failure tolerance, agents, tasks and current problems.
    ///
    /// Exits with 0 if the masters are healthy, and with 1 if they are not or there is no leader.
    Status(commands::status::Flags),
    /// Show this cluster and its peers.
    #[command(subcommand)]
    Cluster(commands::clusters::ClusterCommand),
    /// Explain why an app, job or task waits, or why a role or framework gets no offers.
    Explain(commands::explain::Flags),
    /// List tasks.
    Ps(commands::tasks::ps::Flags),
    /// Print the stdout and stderr of a task, or of the instances of an app or group.
    Logs(commands::tasks::logs::Flags),
    /// Run a command inside a task, with its user and environment.
    ///
    /// Exits with the exit status of the command.
    Exec(commands::tasks::exec::Flags),
    /// Show the cpu and memory that agents and tasks really use.
    Top(commands::top::Flags),
    /// Print the recent events of apps, tasks, agents and frameworks.
    Events(commands::events::Flags),
    /// List frameworks with their tasks and resources.
    Frameworks(commands::frameworks::Flags),
    /// Store the secrets of apps and jobs.
    #[command(subcommand)]
    Secret(commands::secret::SecretCommand),
    /// Create and revoke tokens that expire, for clients and for joining agents.
    #[command(subcommand)]
    Token(commands::token::TokenCommand),
    /// Log in at the cluster's OpenID provider, or with the JWT of a pipeline.
    ///
    /// Later commands for the same --masters use the token. With --token-file it is written there instead.
    Login(commands::login::LoginFlags),
    /// Revoke the token of a login, and remove its file.
    Logout(commands::QueryFlags),
    /// Show who uses the stores of services, jobs and secrets, and set their capacity.
    #[command(subcommand)]
    Store(commands::store::StoreCommand),
    /// List persistent volumes with their owners, and destroy them by name.
    #[command(subcommand)]
    Volume(commands::volume::VolumeCommand),
    /// Kill tasks, and wait until they have ended.
    Kill(commands::tasks::kill::Flags),
    /// Stop all tasks on this machine without contacting the masters, for example before a shutdown.
    StopTasks(commands::stop_tasks::Flags),
    /// Save, inspect, verify or restore a snapshot of the cluster's state.
    #[command(subcommand)]
    Snapshot(commands::snapshot::SnapshotCommand),
    /// Show or change the Raft membership: add, promote, remove or replace masters.
    Members(commands::members::Flags),
    /// Show or change quotas: guarantees and limits of roles.
    Quota(commands::roles::quota::Flags),
    /// Show or change the weights of roles for fair sharing.
    Weights(commands::roles::weights::Flags),
    /// List, drain, deactivate or reactivate agents, or mark them gone.
    Agents(commands::agents::Flags),
    /// Show the audit log: changes with their principals, and refused requests.
    Audit(commands::audit::Flags),
    /// Create CAs, and issue and revoke TLS certificates.
    #[command(subcommand)]
    Tls(commands::tls::TlsCommand),
    /// Write a support bundle: status, flags, metrics and logs of all masters and some agents, with secrets redacted.
    Debug(commands::debug::Flags),
    /// Inspect or convert the data directory of a stopped master.
    #[command(subcommand)]
    Raft(commands::raft::RaftCommand),
    /// Recover from a permanent loss of quorum, or skip a log entry that halts every master.
    Recover(commands::recover::Flags),
    /// Inject faults into a cluster and check its invariants.
    ///
    /// Exit status of a run or replay: 0 passed, 1 an invariant was violated, 2 invalid command line, 3 inconclusive, 4
    /// harness error.
    #[command(subcommand)]
    Chaos(commands::chaos::ChaosCommand),
    /// Print a shell completion script.
    ///
    /// In bash, zsh and fish it also completes the ids of apps and jobs.
    Completions(commands::completions::CompletionFlags),
    /// Generate manual pages.
    Man(commands::completions::ManFlags),
    /// Print the version, the commit and the highest supported feature level.
    Version(commands::version::Flags),
}

/// The commands that write a log.
const LOGGING_COMMANDS: [&str; 5] = ["master", "agent", "discovery", "local", "chaos"];

/// All commands and flags. Commands without a log accept the flags of logs, but do not list them.
fn command_line() -> clap::Command {
    let program = Program::command();
    let global = program.get_arguments().filter(|it| it.is_global_set());
    let hidden: Vec<_> = global.map(|it| it.clone().hide(true)).collect();
    // A command's own flag replaces a global one with the same id (clap's `Command::_propagate_global_args`).
    let program = program.mut_subcommands(|command| {
        if LOGGING_COMMANDS.contains(&command.get_name()) {
            command
        } else {
            command.args(&hidden)
        }
    });
    help::with_groups(help::with_examples(
        synonyms::with_synonyms(program),
        "regency",
    ))
}

/// Makes an empty variable count as not set, because scripts and units leave variables out that way.
fn without_empty_variables(command: clap::Command) -> clap::Command {
    command
        .mut_args(|flag| match flag.get_env().and_then(std::env::var_os) {
            Some(value) if value.is_empty() => flag.env(None),
            _ => flag,
        })
        .mut_subcommands(without_empty_variables)
}

/// The name of the innermost subcommand, such as `service list`, and its arguments.
fn innermost_subcommand(mut matches: &ArgMatches) -> (String, &ArgMatches) {
    let mut words = Vec::new();
    while let Some((word, inner)) = matches.subcommand() {
        words.push(word);
        matches = inner;
    }
    (words.join(" "), matches)
}

/// Runs the command in the arguments of this process.
#[must_use]
pub fn main() -> ExitCode {
    let mut args = std::env::args_os().skip(1);
    if args
        .next()
        .is_some_and(|first| first == regency_agent::shim::SUBCOMMAND)
    {
        // One small process per task: no flags, no logging, no runtime of many threads.
        return regency_agent::shim::main(args);
    }
    let command = help::with_short_help(without_empty_variables(command_line()));
    let mut arguments: Vec<_> = std::env::args_os().collect();
    // For example, `agent list` becomes `agents list`.
    synonyms::resolve_process_noun(&command, &mut arguments);
    // `MESOS_*` variables become further flags. An error in them is reported below, after errors of usage.
    let variables = MesosVariables::from_environment(&command, &arguments, std::env::vars_os());
    if let Ok(variables) = &variables {
        arguments.extend(variables.arguments.iter().map(OsString::from));
    }
    // This parses the arguments again, so it is only called after a failure.
    let error_format = || ErrorFormat::from_arguments(&command, &arguments);
    let parsed = command
        .clone()
        .try_get_matches_from(&arguments)
        .map_err(|error| errors::refuse_version_with_value(error, &arguments))
        .and_then(|matches| {
            // `None` unless the command has `--cluster`.
            let selection = ClusterSelection::from_matches(&matches)?;
            Ok((Program::from_arg_matches(&matches)?, selection))
        });
    let (program, selection) = match parsed {
        Ok(parsed) => parsed,
        Err(error) => return errors::report_usage_error(error, error_format()),
    };
    let variables = match variables {
        Ok(variables) => variables,
        Err(error) => return errors::report_failure(&error, error_format()),
    };
    let result = match selection {
        // To read several clusters, this starts the program once for each, instead of calling the closure.
        Some(selection) => selection.run(&arguments, || run(program, &variables)),
        None => run(program, &variables),
    };
    result.unwrap_or_else(|error| errors::report_failure(&error, error_format()))
}

fn run(program: Program, variables: &MesosVariables) -> anyhow::Result<ExitCode> {
    match program.command {
        Command::Master(flags) => commands::master::run(flags, &program.logs, variables),
        Command::Agent(flags) => commands::agent::run(flags, &program.logs, variables),
        Command::Discovery(flags) => commands::discovery::run(flags, &program.logs),
        Command::Local(flags) => commands::local::run(&flags, &program.logs),
        Command::Run(flags) => commands::run::run(flags),
        Command::Apply(flags) => commands::application::apply(&flags),
        Command::Plan(flags) => commands::application::plan(&flags),
        Command::Export(flags) => commands::export::run(&flags),
        Command::Service(command) => commands::service::run(command),
        Command::Job(command) => commands::job::run(command),
        Command::Pool(command) => commands::pools::run(command),
        Command::Budget(command) => commands::pools::budget::run(command),
        Command::Status(flags) => commands::status::run(flags),
        Command::Cluster(command) => commands::clusters::run(command),
        Command::Explain(flags) => commands::explain::run(flags),
        Command::Ps(flags) => commands::tasks::ps::run(flags),
        Command::Logs(flags) => commands::tasks::logs::run(flags),
        Command::Exec(flags) => commands::tasks::exec::run(flags),
        Command::Secret(command) => commands::secret::run(command),
        Command::Store(command) => commands::store::run(command),
        Command::Volume(command) => commands::volume::run(command),
        Command::Token(command) => commands::token::run(command),
        Command::Login(flags) => commands::login::log_in(&flags),
        Command::Logout(flags) => commands::login::log_out(&flags),
        Command::Top(flags) => commands::top::run(&flags),
        Command::Events(flags) => commands::events::run(&flags),
        Command::Frameworks(flags) => commands::frameworks::run(&flags),
        Command::Kill(flags) => commands::tasks::kill::run(flags),
        Command::StopTasks(flags) => commands::stop_tasks::run(&flags),
        Command::Snapshot(command) => commands::snapshot::run(command),
        Command::Members(flags) => commands::members::run(flags),
        Command::Quota(flags) => commands::roles::quota::run(flags),
        Command::Weights(flags) => commands::roles::weights::run(flags),
        Command::Agents(flags) => commands::agents::run(flags),
        Command::Audit(flags) => commands::audit::run(flags),
        Command::Tls(command) => commands::tls::run(command),
        Command::Debug(flags) => commands::debug::run(flags),
        Command::Raft(command) => commands::raft::run(command),
        Command::Recover(flags) => commands::recover::run(&flags),
        Command::Chaos(command) => commands::chaos::run(command, &program.logs),
        Command::Completions(flags) => commands::completions::completions(&flags, command_line()),
        Command::Man(flags) => commands::completions::man(&flags, command_line()),
        Command::Version(flags) => commands::version::run(flags),
    }
}
