//! The first phase of a run: injects the faults of the schedule, and counts their effects.
//!
//! A `Nemesis` is a kind of fault.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, interval, sleep, sleep_until};

use super::RunPlan;
use crate::disk::DiskFault;
use crate::driver::{Driver, Kind};
use crate::faults::FaultInjector;
use crate::history::MemorySample;
use crate::process::peak_bytes;
use crate::progress::ProgressDisplay;
use crate::recorder::Recorder;
use crate::report::{BUCKET_MS, FaultCoverage, InjectedFault};
use crate::scenario::Nemesis;
use crate::schedule::Step;

/// Timeout for the first write.
const FIRST_WRITE_WITHIN: Duration = Duration::from_secs(30);

/// Runs the schedule. Each fault is added to `injected` and `coverage`, which stay valid after an error.
pub(super) async fn inject_faults<D: Driver>(
    plan: &RunPlan,
    injector: &mut FaultInjector<'_, D>,
    progress: &mut ProgressDisplay,
    injected: &mut Vec<InjectedFault>,
    coverage: &mut BTreeMap<Nemesis, FaultCoverage>,
) -> anyhow::Result<()> {
    wait_for_first_write(&injector.record).await?;
    wait_for_first_upgrades(&injector.record, plan.scenario.heal_within).await;
    let begin = Instant::now();
    let end = begin + plan.run_for;
    let mut tick = interval(Duration::from_millis(BUCKET_MS));
    let steps = plan.schedule.iter().cloned().enumerate();
    let is_available = |step: &Step| {
        let counts = coverage.get(&step.nemesis);
        counts.is_none_or(|counts| counts.unavailable.is_none())
    };
    injector.steps = steps.filter(|(_, step)| is_available(step)).collect();
    // A step that overlaps gets here only if the one before it never began.
    while let Some((number, step)) = injector.steps.pop_front() {
        let at = begin + Duration::from_millis(step.at_ms);
        if at.max(Instant::now()) >= end {
            // No time is left for this fault, as earlier ones may have overrun. The phase still lasts until `end`.
            break;
        }
        let has_enough_kills = plan
            .kills
            .is_some_and(|kills| count_master_kills(injected) >= kills);
        if has_enough_kills {
            // The requested number of kills is reached, so the phase ends without waiting for `end`.
            return Ok(());
        }
        show_progress_during(sleep_until(at), progress, &mut tick).await;
        // Peak memory is lost when a process dies.
        record_memory(injector.driver, &injector.record);
        let outermost =
            show_progress_during(injector.inject(number, &step), progress, &mut tick).await;
        let n_before = injected.len();
        injected.append(&mut injector.overlapped);
        let result = outermost.map(|fault| injected.push(fault));
        for fault in &injected[n_before..] {
            progress.fault_ended(fault);
            coverage.entry(fault.nemesis).or_default().count(fault);
        }
        injected[n_before..].sort_by_key(|fault| fault.step);
        result?;
        record_memory(injector.driver, &injector.record);
        let crashes = injector.driver.crashes()?;
        for crash in &crashes {
            progress.print_line(&crash.to_string());
        }
        injector.record.add_crashes(&crashes);
    }
    show_progress_during(sleep_until(end), progress, &mut tick).await;
    Ok(())
}

/// Number of masters that were killed with `kill -9`.
pub(super) fn count_master_kills(injected: &[InjectedFault]) -> u64 {
    let kills = injected
        .iter()
        .filter(|fault| fault.nemesis.kills_masters());
    // `confirmed` counts the observed effects of a fault, which here are the killed processes.
    kills.map(|fault| fault.confirmed).sum()
}

/// Records the peak memory of masters since their start, if available.
fn record_memory<D: Driver>(driver: &D, record: &Recorder) {
    let at_us = record.now_us();
    for endpoint in driver.members() {
        let member = endpoint.member;
        let bytes = driver.pid(member).and_then(peak_bytes);
        if let (Kind::Master, Some(bytes)) = (member.kind, bytes) {
            let master = member.id;
            record.history().memory.push(MemorySample {
                at_us,
                master,
                bytes,
            });
        }
    }
}

/// Waits for the first successful write: a new cluster first agrees on its feature level.
async fn wait_for_first_write(record: &Recorder) -> anyhow::Result<()> {
    let deadline = Instant::now() + FIRST_WRITE_WITHIN;
    while !record.has_written_since(0) {
        anyhow::ensure!(
            Instant::now() < deadline,
            "no write succeeded within {FIRST_WRITE_WITHIN:?} after the start, before any fault"
        );
        sleep(Duration::from_millis(BUCKET_MS)).await;
    }
    Ok(())
}

/// Waits until each app has begun an upgrade, because on a slow machine all faults could be over before
/// that. A timeout is no error here: an app that does not get that far fails the recovery.
async fn wait_for_first_upgrades(record: &Recorder, limit: Duration) {
    let deadline = Instant::now() + limit;
    // The first deployment of an app creates it, so the second one is its first upgrade.
    let have_begun = || {
        record
            .history()
            .apps
            .iter()
            .all(|app| app.deployments.len() > 1)
    };
    while !have_begun() && Instant::now() < deadline {
        sleep(Duration::from_millis(BUCKET_MS)).await;
    }
}

async fn show_progress_during<T>(
    work: impl Future<Output = T>,
    progress: &mut ProgressDisplay,
    tick: &mut tokio::time::Interval,
) -> T {
    tokio::pin!(work);
    loop {
        tokio::select! {
            output = &mut work => return output,
            _ = tick.tick() => progress.tick(),
        }
    }
}

/// The coverage of the scenario's faults before any is injected.
pub(super) fn empty_coverage<D: Driver>(
    plan: &RunPlan,
    driver: &D,
) -> BTreeMap<Nemesis, FaultCoverage> {
    let mut coverage: BTreeMap<Nemesis, FaultCoverage> = BTreeMap::new();
    for fault in &plan.scenario.nemesis {
        coverage.insert(
            fault.kind,
            FaultCoverage {
                // A demanded fault must take effect at least once; otherwise the run is inconclusive.
                demanded: plan.scenario.demanded().contains(&fault.kind),
                unavailable: driver.unavailable(fault.kind),
                ..FaultCoverage::default()
            },
        );
    }
    coverage
}

/// Heals the links between masters and all disks, and restarts or resumes the members. Returns what failed.
pub(super) async fn undo_interrupted_fault<D: Driver>(
    driver: &mut D,
    record: &Recorder,
) -> Vec<anyhow::Error> {
    if let Some(links) = driver.links() {
        links.set_rules([]);
    }
    for endpoint in driver.members() {
        if let Some(disk) = driver.disk(endpoint.member) {
            disk.set(DiskFault::None);
        }
    }
    // `restore` may restart any master, after which that master's earlier reads say nothing about its later ones.
    for master in record.masters().into_keys() {
        record.count_restart(master);
    }
    driver.restore().await
}
