//! A campaign of the model test: many seeds, run on several threads.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::coverage::Coverage;
use super::op::history;
use super::run::{FailingSeed, N_STEPS_MAX, Outcome, run_seed, trace_of};
use super::shrink::shrink;

/// The seeds and limits of a campaign.
#[derive(Debug, Clone, Copy)]
pub struct Plan {
    /// The first seed.
    pub from: u64,
    /// The number of seeds.
    pub n_seeds: u64,
    /// The number of threads.
    pub n_threads: usize,
    /// The time limit.
    pub time_max: Duration,
}

/// The result of a campaign.
#[derive(Debug)]
pub struct Report {
    /// Histories that were run.
    pub n_seeds: u64,
    /// Entries that were committed in them.
    pub n_entries: u64,
    /// The number of times that each fault occurred.
    pub coverage: Coverage,
    /// The first seed that failed.
    pub found: Option<FailingSeed>,
    /// The duration of the campaign.
    pub took: Duration,
}

/// Runs histories until one fails or the plan is done.
#[must_use]
pub fn run(plan: Plan) -> Report {
    run_with(plan, run_seed)
}

/// Like [`run`], with the caller's function for the history of a seed.
#[must_use]
pub fn run_with(plan: Plan, run_seed: impl Fn(u64) -> Outcome + Sync) -> Report {
    let started = Instant::now();
    let next = AtomicU64::new(plan.from);
    let end = plan.from.saturating_add(plan.n_seeds);
    let report = Mutex::new(Report {
        n_seeds: 0,
        n_entries: 0,
        coverage: Coverage::default(),
        found: None,
        took: Duration::ZERO,
    });
    std::thread::scope(|scope| {
        for _ in 0..plan.n_threads.max(1) {
            scope.spawn(|| work(&run_seed, &next, end, plan.time_max, started, &report));
        }
    });
    let mut report = report.into_inner().expect("no thread panicked");
    report.took = started.elapsed();
    report
}

fn work(
    run_seed: impl Fn(u64) -> Outcome,
    next: &AtomicU64,
    end: u64,
    time_max: Duration,
    started: Instant,
    report: &Mutex<Report>,
) {
    let mut n_seeds = 0;
    let mut n_entries = 0;
    let mut coverage = Coverage::default();
    while started.elapsed() < time_max {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= end {
            break;
        }
        let outcome = run_seed(seed);
        n_seeds += 1;
        n_entries += outcome.n_entries;
        coverage.add(&outcome.coverage);
        if let Some(failure) = outcome.failure {
            // The others stop, too.
            next.store(end, Ordering::Relaxed);
            let mut report = report.lock().expect("no thread panicked");
            if report.found.as_ref().is_none_or(|found| seed < found.seed) {
                report.found = Some(FailingSeed { seed, failure });
            }
            break;
        }
    }
    let mut report = report.lock().expect("no thread panicked");
    report.n_seeds += n_seeds;
    report.n_entries += n_entries;
    report.coverage.add(&coverage);
}

/// A report on a failing seed: the command that reproduces it, and a shrunk trace.
#[must_use]
pub fn explain(found: &FailingSeed) -> String {
    let ops = history(found.seed, N_STEPS_MAX);
    let kept = shrink(found.seed, &ops, found.failure.invariant);
    let trace = trace_of(found.seed, &kept).join("\n");
    format!(
        "seed {} breaks {}: {}\n\nagain: cargo run -p regency-chaos-tests --bin model -- --from {} \
         --seeds 1\n\n{} of its {} steps are enough:\n{trace}",
        found.seed,
        found.failure.invariant,
        found.failure.what,
        found.seed,
        kept.len(),
        ops.len(),
    )
}
