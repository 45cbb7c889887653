//! The `regency chaos` commands, which inject faults into a cluster and check its invariants.
//!
//! Exit statuses: 0 passed, 1 an invariant was violated, 2 invalid command line, 3 inconclusive, 4 harness
//! error without a violated invariant.
//!
//! A *nemesis* is a kind of fault. A *driver* kills, freezes and starts the *members* (masters and agents): as local
//! processes, or with the commands in the file of `--cluster`.

mod agent_proxies;
mod disks;
mod local_driver;
mod networks;
mod programs;
mod summary;

use std::io::Write;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures::FutureExt as _;
use regency_chaos::command_driver::CommandDriver;
use regency_chaos::driver::Driver;
use regency_chaos::epochs;
use regency_chaos::html_report::render_html;
use regency_chaos::name_server::ResolverFile;
use regency_chaos::report::{OldRelease, Report, RunResult};
use regency_chaos::run::{self as chaos, RunPlan};
use regency_chaos::scenario::{Nemesis, Scenario};
use regency_chaos::schedule::random_schedule;
use regency_local::RunDir;
use regency_master::failpoint;
use regency_runtime::{stop_signal, text};
use tokio::signal::unix::{SignalKind, signal};

use self::local_driver::LocalDriver;
use self::summary::print_summary;
use super::table::table;
use crate::LogFlags;

/// Log filter of this process unless the user sets one.
const OWN_LOG_FILTER: &str = "warn";

/// Subcommands of `regency chaos`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum ChaosCommand {
    /// Run a fault scenario against a new local cluster, or against your own with `--cluster`.
    Run(RunFlags),
    /// List the built-in scenarios.
    List,
    /// Replay the fault schedule of an earlier run, with the same seed.
    Replay(ReplayFlags),
}

/// Flags of `regency chaos run`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct RunFlags {
    /// Name of a built-in scenario (see `regency chaos list`), or a scenario file.
    #[arg(long, value_name = "NAME|FILE")]
    scenario: String,

    /// Seed for all random choices. Default: a random seed, which is printed.
    #[arg(long, value_name = "N")]
    seed: Option<u64>,

    /// Duration of fault injection, such as `30s` or `10m`.
    #[arg(long = "for", default_value = "1m", value_name = "DURATION", value_parser = humantime::parse_duration)]
    run_for: Duration,

    /// Stop injecting faults after this many masters were killed with `kill -9`. A run with fewer kills is
    /// inconclusive.
    #[arg(long, value_name = "N")]
    kills: Option<u64>,

    /// Number of masters to start. Default: as in the scenario.
    #[arg(long, value_name = "3|5", value_parser = parse_master_count, conflicts_with = "cluster")]
    masters: Option<u16>,

    #[command(flatten)]
    common: CommonFlags,
}

/// Flags of `regency chaos replay`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ReplayFlags {
    /// Report file written by `regency chaos run --json`.
    #[arg(value_name = "REPORT.json")]
    file: PathBuf,

    #[command(flatten)]
    common: CommonFlags,
}

/// Flags shared by `regency chaos run` and `regency chaos replay`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct CommonFlags {
    /// TOML file that lists the masters and agents of an existing cluster, with the commands that kill and start them.
    /// The flags of TLS and authentication are for that cluster. Default: start a cluster on this machine.
    #[arg(long, value_name = "FILE")]
    cluster: Option<PathBuf>,

    #[command(flatten)]
    connection: super::ConnectionFlags,

    /// Write the report to this file as one HTML page.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,

    /// Write the report to this file as JSON, with the complete history.
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,

    /// Keep the directory with data and logs even if the run passes.
    #[arg(long)]
    keep: bool,

    /// Additional flag for every master; may be repeated. Default for a replay: the flags in the report.
    #[arg(
        long,
        value_name = "FLAG",
        allow_hyphen_values = true,
        conflicts_with = "cluster"
    )]
    master_flag: Vec<String>,

    /// `regency` binary of an earlier release, to be run by all healthy agents and by `--old-masters` masters. Default for a
    /// replay: the binary in the report.
    #[arg(long, value_name = "FILE", conflicts_with = "cluster")]
    old_program: Option<PathBuf>,

    /// Number of masters that start with `--old-program`. Default: the largest minority.
    #[arg(long, value_name = "N", requires = "old_program")]
    old_masters: Option<u16>,
}

impl CommonFlags {
    /// The earlier release, and the number of masters that run it.
    fn old_release(&self, masters: u16) -> anyhow::Result<Option<OldRelease>> {
        let Some(program) = &self.old_program else {
            return Ok(None);
        };
        let old = self.old_masters.unwrap_or((masters - 1) / 2);
        anyhow::ensure!(
            old <= masters,
            "--old-masters is {old}, but there are only {masters} masters"
        );
        let program = std::path::absolute(program)?;
        anyhow::ensure!(
            program.is_file(),
            "--old-program: {} is not a file",
            program.display()
        );
        Ok(Some(OldRelease {
            program,
            masters: old,
        }))
    }
}

fn parse_master_count(text: &str) -> anyhow::Result<u16> {
    match text {
        "3" => Ok(3),
        "5" => Ok(5),
        _ => Err(anyhow!("expected 3 or 5")),
    }
}

/// Runs the command.
pub(crate) fn run(command: ChaosCommand, logs: &LogFlags) -> anyhow::Result<ExitCode> {
    match command {
        ChaosCommand::List => list(),
        ChaosCommand::Run(flags) => run_scenario(flags, logs),
        ChaosCommand::Replay(flags) => replay(flags, logs),
    }
}

fn run_scenario(flags: RunFlags, logs: &LogFlags) -> anyhow::Result<ExitCode> {
    let mut scenario = Scenario::find(&flags.scenario)?;
    if let Some(masters) = flags.masters {
        scenario.masters = masters;
    }
    if flags.common.cluster.is_none() && !failpoint::BUILT {
        remove_failpoint_faults(&mut scenario)?;
    }
    let seed = flags.seed.unwrap_or_else(rand::random);
    let schedule = random_schedule(&scenario, seed, flags.run_for);
    let master_flags = flags.common.master_flag.clone();
    let old = flags.common.old_release(scenario.masters)?;
    run_and_report(flags.common, logs, |program, scratch, driver| RunPlan {
        old,
        scenario,
        seed,
        run_for: flags.run_for,
        schedule,
        kills: flags.kills,
        master_flags,
        program,
        scratch,
        driver,
    })
}

fn replay(flags: ReplayFlags, logs: &LogFlags) -> anyhow::Result<ExitCode> {
    let file = &flags.file;
    let text = text::read_file(file).with_context(|| format!("cannot read {}", file.display()))?;
    let report =
        Report::parse(&text).with_context(|| format!("{} is not a report", file.display()))?;
    let master_flags = if flags.common.master_flag.is_empty() {
        report.master_flags
    } else {
        flags.common.master_flag.clone()
    };
    let old = flags
        .common
        .old_release(report.scenario.masters)?
        .or(report.old);
    run_and_report(flags.common, logs, |program, scratch, driver| RunPlan {
        old,
        scenario: report.scenario,
        seed: report.seed,
        run_for: Duration::from_millis(report.run_for_ms),
        schedule: report.schedule,
        kills: report.kills_demanded,
        master_flags,
        program,
        scratch,
        driver,
    })
}

/// Removes the faults that need failpoints, which release builds lack.
fn remove_failpoint_faults(scenario: &mut Scenario) -> anyhow::Result<()> {
    let left_out = scenario.leave_out(Nemesis::needs_test_build);
    let names: Vec<&str> = left_out.iter().map(|kind| kind.name()).collect();
    let names = names.join(", ");
    if scenario.nemesis.is_empty() {
        anyhow::bail!(
            "scenario {} has only faults within masters ({names}), which need a program that was built for tests",
            scenario.name
        );
    }
    if !names.is_empty() {
        writeln!(
            std::io::stdout(),
            "left out, since only programs built for tests have them: {names}"
        )?;
    }
    Ok(())
}

fn list() -> anyhow::Result<ExitCode> {
    let scenarios = Scenario::embedded()?;
    let rows = scenarios.iter().map(|scenario| {
        let faults = scenario.nemesis.iter().map(|fault| fault.kind.name());
        [
            scenario.name.clone(),
            scenario.masters.to_string(),
            scenario.about.clone(),
            faults.collect::<Vec<_>>().join(" "),
        ]
    });
    let table = table(["scenario", "masters", "what", "faults"], rows);
    writeln!(std::io::stdout(), "{table}")?;
    Ok(ExitCode::SUCCESS)
}

/// Carries out a run, and reports its result. `build_plan` gets the path of this program, the directory of the run, and
/// the name of the driver.
fn run_and_report(
    flags: CommonFlags,
    logs: &LogFlags,
    build_plan: impl FnOnce(PathBuf, PathBuf, &'static str) -> RunPlan,
) -> anyhow::Result<ExitCode> {
    regency_telemetry::init_tracing(logs.log_format, OWN_LOG_FILTER)?;
    let program = std::env::current_exe().context("cannot find own executable")?;
    let dir = RunDir::create()?;
    let driver = match flags.cluster {
        Some(_) => chaos::COMMAND,
        None => chaos::LOCAL,
    };
    let plan = build_plan(program, dir.path().to_owned(), driver);
    // The threads of the runtime must start after this, to be in its mount namespace.
    let has_name_server = driver == chaos::LOCAL && plan.scenario.has(Nemesis::SilentNameServers);
    let resolver = has_name_server.then(|| ResolverFile::mount(dir.path()));
    let report = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?
        .block_on(run_plan(&flags, &plan, logs, resolver));
    let report = report.with_context(|| format!("logs are in {}", dir.path().display()))?;
    write_reports(&flags, &report)?;
    print_summary(&report)?;
    if report.result == RunResult::Passed && !flags.keep {
        dir.remove()?;
    } else {
        writeln!(
            std::io::stdout(),
            "data and logs are kept in {}",
            dir.path().display()
        )?;
    }
    Ok(ExitCode::from(report.result.exit_status()))
}

async fn run_plan(
    flags: &CommonFlags,
    plan: &RunPlan,
    logs: &LogFlags,
    resolver: Option<anyhow::Result<ResolverFile>>,
) -> anyhow::Result<Report> {
    writeln!(
        std::io::stdout(),
        "scenario {}, seed {}, {} faults in {}",
        plan.scenario.name,
        plan.seed,
        plan.schedule.len(),
        humantime::format_duration(plan.run_for)
    )?;
    match &flags.cluster {
        Some(file) => {
            let mut driver = CommandDriver::read(file)?.with_http(flags.connection.http()?);
            let report = until_interrupted(plan, &mut driver).await;
            if let Err(error) = &report {
                // A run that completed has undone its faults itself.
                let restored = undo_faults(&mut driver).await;
                restored.with_context(|| error.to_string())?;
            }
            report
        }
        None => {
            let mut driver = LocalDriver::start(plan, logs, resolver).await?;
            let report = until_interrupted(plan, &mut driver).await;
            let stopped = driver.stop().await;
            let report = report?;
            stopped?;
            Ok(report)
        }
    }
}

/// The report, unless the run is interrupted or panics. The caller then stops or restarts the members.
async fn until_interrupted<D: Driver>(plan: &RunPlan, driver: &mut D) -> anyhow::Result<Report> {
    let run = AssertUnwindSafe(epochs::run(plan, driver)).catch_unwind();
    tokio::select! {
        report = run => report.map_err(|_| anyhow::anyhow!("the run panicked, see above")),
        signal = interrupted() => anyhow::bail!("interrupted by {}", signal?),
    }
}

/// Waits for SIGINT, SIGTERM or SIGHUP.
async fn interrupted() -> anyhow::Result<String> {
    let mut hangup = signal(SignalKind::hangup()).context("cannot wait for signals")?;
    tokio::select! {
        stop = stop_signal() => Ok(stop.context("cannot wait for signals")?.to_string()),
        _ = hangup.recv() => Ok("SIGHUP".to_owned()),
    }
}

/// Ends the faults that the run began, and restarts and resumes all members that it killed or froze.
async fn undo_faults(driver: &mut CommandDriver) -> anyhow::Result<()> {
    let errors = tokio::select! {
        errors = driver.restore() => errors,
        signal = interrupted() => {
            anyhow::bail!("interrupted by {} while faults were being ended; check the members and their machines", signal?)
        }
    };
    let errors: Vec<String> = errors.iter().map(|error| format!("{error:#}")).collect();
    anyhow::ensure!(errors.is_empty(), "{}", errors.join("; "));
    Ok(())
}

fn write_reports(flags: &CommonFlags, report: &Report) -> anyhow::Result<()> {
    let write = |path: &Path, text: String| {
        std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
    };
    if let Some(path) = &flags.report {
        write(path, render_html(report))?;
    }
    if let Some(path) = &flags.json {
        write(path, serde_json::to_string(report)?)?;
    }
    Ok(())
}
