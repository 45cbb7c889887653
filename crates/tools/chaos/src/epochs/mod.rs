//! Epochs: the parts into which restores from a backup divide a run.
//!
//! Everything written after the backup is lost by design, so observations before and after a restore cannot be
//! compared. Each epoch therefore has its own clients and history, recovers at its end, and is checked separately.

mod merge;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context;

use self::merge::{add_injected_fault, append_report};
use crate::driver::{Driver, Kind};
use crate::faults::FaultInjector;
use crate::recorder::Recorder;
use crate::report::{InjectedFault, Report, RunResult};
use crate::run::{self, RunPlan};
use crate::scenario::Nemesis;
use crate::schedule::Step;

/// Runs a plan. Errors are in the report.
pub async fn run<D: Driver>(plan: &RunPlan, driver: &mut D) -> Report {
    let has_restores = plan.schedule.iter().any(is_restore);
    if !has_restores || driver.unavailable(Nemesis::SnapshotRestore).is_some() {
        return run::run(plan, driver).await;
    }
    let begin = Instant::now();
    let mut epochs = split_into_epochs(plan).into_iter();
    let Some(first) = epochs.next() else {
        return run::run(plan, driver).await;
    };
    let mut merged = run::run(&first.plan, driver).await;
    let mut harness_errors = Vec::new();
    for epoch in epochs {
        if !should_continue(&merged, plan) {
            break;
        }
        let restore_start_us = as_micros(begin.elapsed());
        match restore(plan, driver, &epoch).await {
            Ok(fault) => add_injected_fault(&mut merged, fault, restore_start_us),
            Err(error) => {
                harness_errors.push(format!("{error:#}"));
                break;
            }
        }
        let epoch_start_us = as_micros(begin.elapsed());
        let mut next = epoch.plan;
        // `kills` is the number of kills of masters that ends the whole run. This epoch gets the remainder.
        next.kills = plan.kills.map(|kills| kills.saturating_sub(merged.kills));
        let report = run::run_epoch(&next, driver, epoch_start_us).await;
        append_report(&mut merged, report, epoch.first_step, epoch_start_us);
    }
    finish_report(merged, plan, harness_errors)
}

/// Gives the merged report the settings and the result of the whole run.
fn finish_report(mut merged: Report, plan: &RunPlan, harness_errors: Vec<String>) -> Report {
    merged.scenario = plan.scenario.clone();
    merged.schedule = plan.schedule.clone();
    merged.run_for_ms = u64::try_from(plan.run_for.as_millis()).unwrap_or(u64::MAX);
    merged.seed = plan.seed;
    merged.kills_demanded = plan.kills;
    if has_failed(&merged) && harness_errors.is_empty() {
        return merged;
    }
    // So far the result is that of the last epoch. Decide again from the merged data: a required fault that one
    // epoch had no time for may have taken effect in another one.
    (merged.result, merged.reasons) = run::decide_result(
        plan,
        &merged.verdicts,
        &merged.coverage,
        &merged.history.leaders,
        merged.kills,
        harness_errors,
    );
    merged
}

fn is_restore(step: &Step) -> bool {
    step.nemesis == Nemesis::SnapshotRestore
}

/// The run ends after a violated invariant, or when enough masters were killed.
fn should_continue(merged: &Report, plan: &RunPlan) -> bool {
    let done = plan.kills.is_some_and(|kills| merged.kills >= kills);
    !done && !has_failed(merged)
}

fn has_failed(report: &Report) -> bool {
    matches!(report.result, RunResult::Failed | RunResult::HarnessError)
}

/// A part of a run between two restores.
#[derive(Debug)]
struct Epoch {
    plan: RunPlan,
    /// Index of its first step in the whole schedule. The step before it is the restore.
    first_step: usize,
}

/// Divides a plan at its restores. The times of each epoch's steps count from the start of that epoch.
fn split_into_epochs(plan: &RunPlan) -> Vec<Epoch> {
    let ms = Duration::from_millis;
    let mut epochs = Vec::new();
    let mut from = 0;
    let mut epoch_start = Duration::ZERO;
    loop {
        let rest = &plan.schedule[from..];
        let next_restore = rest.iter().position(is_restore);
        let steps = &rest[..next_restore.unwrap_or(rest.len())];
        let epoch_end = next_restore.map_or(plan.run_for, |index| ms(rest[index].at_ms));
        let shifted_steps = steps.iter().map(|step| Step {
            at_ms: step.at_ms.saturating_sub(epoch_start.as_millis() as u64),
            ..step.clone()
        });
        epochs.push(Epoch {
            plan: RunPlan {
                schedule: shifted_steps.collect(),
                run_for: epoch_end.saturating_sub(epoch_start),
                // With the same seed, clients would write registers of the same names again.
                seed: plan.seed.wrapping_add(epochs.len() as u64),
                ..plan.clone()
            },
            first_step: from,
        });
        let Some(next_restore) = next_restore else {
            return epochs;
        };
        from += next_restore + 1;
        epoch_start = epoch_end;
    }
}

/// Restores the cluster from a new backup of itself.
async fn restore<D: Driver>(
    plan: &RunPlan,
    driver: &mut D,
    epoch: &Epoch,
) -> anyhow::Result<InjectedFault> {
    if let Some(dir) = driver.ledger_dir() {
        // Tasks of the next epoch have the names of those before.
        rotate_ledger(&dir.join("ledger"), epoch.first_step)?;
    }
    let masters = driver.members().into_iter();
    let masters = masters.filter(|endpoint| endpoint.member.kind == Kind::Master);
    let record = Recorder::new(masters.map(|endpoint| (endpoint.member.id, endpoint.http)));
    let mut injector = FaultInjector::new(
        driver,
        Arc::new(record),
        plan.program.clone(),
        plan.scratch.clone(),
    );
    let step = epoch.first_step - 1;
    injector.inject(step, &plan.schedule[step]).await
}

/// Moves the ledger, the file to which each task appends its name, aside to `ledger.NUMBER`.
fn rotate_ledger(ledger: &Path, number: usize) -> anyhow::Result<()> {
    if !ledger.exists() {
        return Ok(());
    }
    let aside = ledger.with_extension(number.to_string());
    std::fs::rename(ledger, &aside).with_context(|| format!("cannot create {}", aside.display()))
}

fn as_micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::scenario::Scenario;

    fn plan(steps: &[(u64, Nemesis)]) -> RunPlan {
        let steps = steps.iter().map(|(at_ms, nemesis)| Step {
            at_ms: *at_ms,
            nemesis: *nemesis,
            lasts_ms: 0,
            random_bits: 0,
            overlaps: false,
        });
        RunPlan {
            scenario: Scenario::find("leader-kill").expect("a scenario"),
            seed: 1,
            run_for: Duration::from_secs(30),
            schedule: steps.collect(),
            kills: None,
            program: PathBuf::new(),
            scratch: PathBuf::new(),
            driver: run::LOCAL,
            master_flags: Vec::new(),
            old: None,
        }
    }

    #[test]
    fn a_run_is_divided_at_its_restores() {
        use Nemesis::{LeaderKill, SnapshotRestore};
        let steps = [
            (1_000, LeaderKill),
            (5_000, SnapshotRestore),
            (7_000, LeaderKill),
            (9_000, LeaderKill),
            (20_000, SnapshotRestore),
        ];
        let epochs = split_into_epochs(&plan(&steps));
        let of = |epoch: &Epoch| {
            let times = epoch.plan.schedule.iter().map(|step| step.at_ms);
            let run_for = epoch.plan.run_for.as_secs();
            (epoch.first_step, times.collect::<Vec<_>>(), run_for)
        };
        let of: Vec<_> = epochs.iter().map(of).collect();
        let expected = [
            (0, vec![1_000], 5),
            (2, vec![2_000, 4_000], 15),
            (5, Vec::new(), 10),
        ];
        assert_eq!(of, expected);
        let seeds: Vec<u64> = epochs.iter().map(|epoch| epoch.plan.seed).collect();
        assert_eq!(seeds, [1, 2, 3]);
    }
}
