//! A run: starts clients, injects the faults, waits for recovery, and checks the history.
//!
//! A *harness error* is a failure of this tool itself, and says nothing about the cluster. A *finding* is wrong
//! behaviour of the cluster.

mod injection;
mod recovery;
mod result;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use self::injection::{count_master_kills, empty_coverage, inject_faults, undo_interrupted_fault};
use self::recovery::wait_for_recovery;
pub(crate) use self::result::decide_result;
use self::result::{after_failed_commands, only_time_limits_violated};
use crate::driver::{Driver, Kind};
use crate::faults::FaultInjector;
use crate::invariants::check_all;
use crate::outages;
use crate::pressure::machine_busy;
use crate::progress::ProgressDisplay;
use crate::recorder::Recorder;
use crate::report::{OldRelease, Report, RunResult, VERSION, buckets, longest_outage};
use crate::scenario::Scenario;
use crate::schedule::Step;
use crate::stateful_ledger::StatefulLedger;
use crate::workload::{Clients, read_task_run_counts};

/// Name of the driver for a cluster that was started for the run.
pub const LOCAL: &str = "local";
/// Name of the driver that runs a user's shell commands.
pub const COMMAND: &str = "command";
/// Name of the driver for a simulated cluster.
pub const SIMULATED: &str = "simulated";

/// The parameters of a run.
#[derive(Debug, Clone)]
pub struct RunPlan {
    /// The scenario.
    pub scenario: Scenario,
    /// The seed of all random choices.
    pub seed: u64,
    /// Duration of fault injection.
    pub run_for: Duration,
    /// The faults.
    pub schedule: Vec<Step>,
    /// Stop after this many masters were killed with `kill -9`; with fewer, the run is inconclusive.
    pub kills: Option<u64>,
    /// Additional flags for masters that are started for the run.
    pub master_flags: Vec<String>,
    /// An earlier release that some members run.
    pub old: Option<OldRelease>,
    /// This program, for its other commands.
    pub program: PathBuf,
    /// A directory for files of faults.
    pub scratch: PathBuf,
    /// Name of the driver, for the report.
    pub driver: &'static str,
}

/// Runs a plan. Errors are in the report.
pub async fn run<D: Driver>(plan: &RunPlan, driver: &mut D) -> Report {
    run_epoch(plan, driver, 0).await
}

/// Runs the plan of an epoch that begins `offset_us` after the start of the run. Its report counts time from 0.
pub(crate) async fn run_epoch<D: Driver>(plan: &RunPlan, driver: &mut D, offset_us: u64) -> Report {
    let record = Arc::new(new_recorder(plan, driver));
    let n_masters = record.masters().len() as u64;
    let ledger_dir = driver.ledger_dir();
    // An overloaded machine excuses missed time limits. Its load is checked now and after a failed recovery, but not
    // during the faults, some of which load the machine on purpose.
    let check_overload = || machine_busy().filter(|_| plan.driver == LOCAL);
    let mut overload = check_overload();
    let addresses = driver.client_addresses();
    let workload = &plan.scenario.workload;
    let clients = Clients::start(&record, workload, plan.seed, addresses, ledger_dir.clone());
    let mut coverage = empty_coverage(plan, driver);
    let mut progress = ProgressDisplay::new(Arc::clone(&record), offset_us);
    let mut injected = Vec::new();
    let mut harness_errors = Vec::new();

    let injection = {
        let mut injector = FaultInjector::new(
            driver,
            Arc::clone(&record),
            plan.program.clone(),
            plan.scratch.clone(),
        );
        inject_faults(
            plan,
            &mut injector,
            &mut progress,
            &mut injected,
            &mut coverage,
        )
        .await
    };
    if let Err(error) = injection {
        progress.print_line(&format!("{error:#}"));
        record.add_error(&error, &mut harness_errors);
        for error in undo_interrupted_fault(driver, &record).await {
            record.add_error(&error, &mut harness_errors);
        }
    }
    let faults_end_us = record.now_us();

    if harness_errors.is_empty() && record.history().failed_commands.is_empty() {
        progress.print_line("last fault is over; waiting for recovery");
        if let Err(error) = wait_for_recovery(plan, driver, &record, &clients, &mut progress).await
        {
            record.add_error(&error, &mut harness_errors);
        }
    }
    let has_recovered = record.history().unrecovered_parts.is_empty();
    if overload.is_none() && !has_recovered {
        overload = check_overload();
    }

    match driver.crashes() {
        Ok(crashes) => record.add_crashes(&crashes),
        Err(error) => harness_errors.push(format!("{error:#}")),
    }
    let writes_end_us = record.now_us();
    for error in clients.end().await {
        record.add_error(&error, &mut harness_errors);
    }
    if let Some(dir) = ledger_dir {
        let recorded = record_ledgers(plan, driver, &record, &dir);
        if let Err(error) = recorded {
            harness_errors.push(format!("{error:#}"));
        }
    }
    progress.close();

    let mut history = std::mem::take(&mut *record.history());
    history.outages = outages::per_fault(&history, writes_end_us);
    let ran_ms = record.now_us() / 1000;
    let verdicts = check_all(&history);
    let kills = count_master_kills(&injected);
    let leaders = &history.leaders;
    let (mut result, mut reasons) =
        decide_result(plan, &verdicts, &coverage, leaders, kills, harness_errors);
    if let Some(overload) = overload
        && result == RunResult::Failed
        && only_time_limits_violated(&verdicts)
    {
        result = RunResult::Inconclusive;
        reasons.push(format!("nothing was lost, and {overload}"));
    }
    if !history.failed_commands.is_empty() {
        (result, reasons) =
            after_failed_commands(result, reasons, &verdicts, &history.failed_commands);
    }
    let (longest_outage_ms, longest_outage_at_ms) = longest_outage(&history, faults_end_us);
    Report {
        version: VERSION,
        result,
        reasons,
        program: env!("CARGO_PKG_VERSION").to_owned(),
        seed: plan.seed,
        run_for_ms: u64::try_from(plan.run_for.as_millis()).unwrap_or(u64::MAX),
        ran_ms,
        driver: plan.driver.to_owned(),
        masters: n_masters,
        master_flags: plan.master_flags.clone(),
        old: plan.old.clone(),
        scenario: plan.scenario.clone(),
        schedule: plan.schedule.clone(),
        strikes: injected,
        kills,
        kills_demanded: plan.kills,
        coverage,
        verdicts,
        longest_outage_ms,
        longest_outage_at_ms,
        buckets: buckets(&history, ran_ms),
        history,
    }
}

/// A recorder that knows the masters, and the limits against which the history will be checked.
fn new_recorder<D: Driver>(plan: &RunPlan, driver: &D) -> Recorder {
    let masters = driver
        .members()
        .into_iter()
        .filter(|endpoint| endpoint.member.kind == Kind::Master)
        .map(|endpoint| (endpoint.member.id, endpoint.http));
    let record = Recorder::new(masters).with_http(driver.http());
    for endpoint in driver.members() {
        record.set_old_program(endpoint.member, driver.is_old(endpoint.member));
    }
    {
        let mut history = record.history();
        history.memory_max_bytes = plan.scenario.memory_max_mib << 20;
        history.write_within_ms = plan.scenario.write_within.as_millis() as u64;
        history.sees_crashes = driver.sees_crashes();
        history.framework_grace_ms = driver.framework_grace().as_millis() as u64;
    }
    record
}

/// Copies the ledgers, the files in which tasks note that they ran, into the history.
fn record_ledgers<D: Driver>(
    plan: &RunPlan,
    driver: &D,
    record: &Recorder,
    dir: &Path,
) -> anyhow::Result<()> {
    record.history().ledger = Some(read_task_run_counts(dir));
    if plan.scenario.workload.stateful {
        let stateful = StatefulLedger::in_dir(dir).history(&agent_work_dirs(driver))?;
        record.history().stateful = Some(stateful);
    }
    Ok(())
}

/// The work directories of the agents, as far as they are accessible.
fn agent_work_dirs<D: Driver>(driver: &D) -> Vec<PathBuf> {
    let members = driver.members().into_iter().map(|endpoint| endpoint.member);
    let agents = members.filter(|member| member.kind == Kind::Agent);
    agents.filter_map(|agent| driver.data_dir(agent)).collect()
}
