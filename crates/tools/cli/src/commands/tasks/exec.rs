//! The `regency exec` command, which runs a command inside a task.

use std::io::{self, IsTerminal as _, Write as _};
use std::process::ExitCode;

use anyhow::Context as _;
use regency_api::names::{NameMatch, match_task};
use regency_operator::{CallError, OperatorClient};
use regency_runtime::{StopSignal, stop_signal};
use tokio::signal::unix::{SignalKind, signal};

use super::Task;
use super::lookup::{is_app, select_one_task, tasks_matching_name};
use super::session::{self, InputMode};
use crate::commands::ClusterFlags;
use crate::commands::execute::block_on_status;

/// The exit status after SIGKILL.
const KILLED: u8 = 128 + 9;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Id of an app, for one of its running instances; or the id or short id of a task.
    #[arg(value_name = "APP|TASK")]
    target: String,

    /// The program and its arguments.
    #[arg(value_name = "COMMAND", trailing_var_arg = true, default_value = "sh")]
    command: Vec<String>,

    /// Give the command no terminal, although standard input and output are one.
    #[arg(short = 'T', long)]
    no_tty: bool,

    /// Give the command no standard input.
    #[arg(short, long)]
    no_stdin: bool,

    /// Pass standard input on. This is the default; the flag is that of `docker exec`.
    #[arg(
        short = 'i',
        long = "interactive",
        visible_alias = "stdin",
        conflicts_with = "no_stdin"
    )]
    _interactive: bool,

    /// Give the command a terminal if standard input and output are one. This is the default too.
    #[arg(short = 't', long = "tty", conflicts_with = "no_tty")]
    _tty: bool,

    /// Run the command in this sidecar or running init step.
    #[arg(long, value_name = "NAME", value_parser = regency_wire::members::parse_name)]
    member: Option<String>,

    /// Look only among the tasks of the framework with this id or name.
    #[arg(long, value_name = "FRAMEWORK")]
    framework: Option<String>,

    #[command(flatten)]
    masters: ClusterFlags,
}

pub(crate) fn run(flags: Flags) -> anyhow::Result<ExitCode> {
    block_on_status(async {
        let client = flags.masters.client()?;
        let task = find_target(&client, &flags).await?;
        let mode = input_mode(&flags);
        // With a terminal, SIGHUP is handled too. Otherwise it would end this process with the terminal in raw mode.
        let mut hangups = (mode == InputMode::Terminal)
            .then(|| signal(SignalKind::hangup()))
            .transpose()?;
        let remote_command = session::run_in_member(
            &client,
            &task.framework_id.value,
            &task.task_id.value,
            flags.member,
            flags.command,
            mode,
        );
        tokio::select! {
            Some(()) = async { hangups.as_mut()?.recv().await } => report_signal("SIGHUP", SignalKind::hangup()),
            status = remote_command => report_exit(status?),
            signal = stop_signal() => match signal? {
                StopSignal::Interrupt => report_signal("SIGINT", SignalKind::interrupt()),
                StopSignal::Terminate => report_signal("SIGTERM", SignalKind::terminate()),
            },
        }
    })
}

fn input_mode(flags: &Flags) -> InputMode {
    let wants_terminal = !flags.no_tty && io::stdin().is_terminal() && io::stdout().is_terminal();
    if flags.no_stdin {
        InputMode::Empty
    } else if wants_terminal {
        InputMode::Terminal
    } else {
        InputMode::Pipe
    }
}

fn report_exit(status: u8) -> anyhow::Result<ExitCode> {
    if status == KILLED {
        writeln!(
            io::stderr(),
            "regency: the command was killed, as it is when its task ends or runs out of memory"
        )?;
    }
    Ok(status.into())
}

fn report_signal(name: &str, kind: SignalKind) -> anyhow::Result<ExitCode> {
    writeln!(
        io::stderr(),
        "regency: stopped by {name}; the command is killed"
    )?;
    Ok(u8::try_from(128 + kind.as_raw_value())?.into())
}

/// The task that the target names. For an app it is a running instance or, with `--member`, also a starting one.
async fn find_target(client: &OperatorClient, flags: &Flags) -> anyhow::Result<Task> {
    let lookup = tasks_matching_name(
        client,
        &flags.target,
        flags.framework.as_deref(),
        match_task,
    )
    .await;
    // An app that exists but has no task gets its own message, which takes precedence over the error of the lookup.
    let selects_no_task = match &lookup {
        Ok(tasks) => tasks.is_empty(),
        // Unless a request failed, the error says that the name has no task, as in "did you mean ...?".
        Err(error) => !error.is::<CallError>(),
    };
    if selects_no_task
        && flags.framework.is_none()
        && is_app(client, &flags.target).await.unwrap_or(false)
    {
        anyhow::bail!(no_instance_message(&flags.target));
    }
    let tasks = lookup?;
    let is_instance_of_named_app = |it: &Task| {
        it.is_instance() && match_task(&flags.target, &it.task_id.value) == Some(NameMatch::Name)
    };
    if !tasks.iter().any(is_instance_of_named_app) {
        return select_one_task(tasks, &flags.target);
    }
    let instance = |state: &str| {
        tasks
            .iter()
            .find(|it| is_instance_of_named_app(it) && it.state == state)
            .cloned()
    };
    instance("TASK_RUNNING")
        .or_else(|| instance("TASK_STARTING").filter(|_| flags.member.is_some()))
        .with_context(|| no_instance_message(&flags.target))
}

fn no_instance_message(app: &str) -> String {
    format!("no instance of {app} is running; see 'regency service status {app}'")
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    #[test]
    fn the_flags_of_docker_exec_are_accepted() {
        let parse = |line: &str| {
            Flags::augment_args(clap::Command::new("exec")).try_get_matches_from(line.split(' '))
        };
        let flags = Flags::from_arg_matches(&parse("exec -it web sh -i").unwrap()).unwrap();
        assert_eq!(flags.target, "web");
        assert_eq!(flags.command, ["sh", "-i"]);
        assert!(parse("exec -tT web").is_err());
    }
}
