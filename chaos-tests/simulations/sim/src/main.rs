//! The deterministic simulator: masters on a simulated clock, network and disk. See `docs/contributing/testing.md`.
//!
//! There are three worlds. In that of Raft replication, invariants are checked after every step; [`liveness`] puts the
//! same masters under faults that last; [`cluster`] has whole masters.
//!
//! The consensus library, the log with its segment files, the state machine, snapshots and the calls between masters
//! are the product's. One thread runs all of them. [`fault`] schedules faults, [`world`] injects them, [`master`] is a
//! host, [`checker`] checks the invariants, [`libc_overrides`] supplies clock and randomness, and [`run`] starts a
//! process for each seed. [`mutants`] checks that deliberate defects are detected.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "it is a program for people at a terminal"
)]

mod checker;
mod cluster;
mod coverage;
mod fault;
mod libc_overrides;
mod liveness;
mod master;
mod mutants;
mod run;
mod world;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use clap::Parser;
use regency_mutants::Mutant;
use regency_raft_store::simulation::IgnoredSyncs;
use regency_testkit::CampaignProgress;

use crate::coverage::Coverage;
use crate::run::Outcome;
use crate::world::{Options, WorldKind};

/// Runs masters through failures, on a simulated clock, network and disk.
#[derive(Debug, Parser)]
struct Flags {
    /// The system to simulate.
    #[arg(long, value_enum, default_value_t)]
    world: WorldKind,
    /// Number of seeds. In the check of liveness, each adds a random case to the enumerated ones.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Number of seeds to run in parallel.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Start no further seed after this many seconds. No limit by default.
    #[arg(long)]
    seconds_max: Option<u64>,
    /// Print the full trace of the first seed, or of --case.
    #[arg(long)]
    trace: bool,
    /// Omit the fault with this number, counted from 0, from each seed. May be repeated.
    #[arg(long)]
    without: Vec<usize>,
    /// Data that disks report as durable without making it so: log entries, as if a sync was missing, or everything.
    /// The run must detect this.
    #[arg(long)]
    lies: Option<UnsyncedData>,
    /// Enable this mutant. Like --mutants, it needs the build of `chaos-tests/simulations/mutants/run`.
    #[arg(long, value_parser = mutants::named)]
    mutant: Option<Mutant>,
    /// Enable in turn each mutant that this world must detect, and report what detected it within the limits of the
    /// other flags.
    #[arg(long)]
    mutants: bool,
    /// Do not shrink a failing seed to the faults that suffice to violate the invariant.
    #[arg(long)]
    no_shrink: bool,
    /// Print the outcome of the first seed in machine-readable form.
    #[arg(long, hide = true)]
    one: bool,
    #[command(flatten)]
    cases: liveness::Selection,
}

impl Flags {
    /// The time after which no further run starts.
    fn deadline(&self, begun: Instant) -> Option<Instant> {
        begun.checked_add(Duration::from_secs(self.seconds_max?))
    }
}

/// The data for which simulated disks ignore syncs.
#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum UnsyncedData {
    Entries,
    Everything,
}

fn main() -> anyhow::Result<ExitCode> {
    let flags = Flags::parse();
    let options = Options {
        ignored_syncs: match flags.lies {
            None => IgnoredSyncs::Nothing,
            Some(UnsyncedData::Entries) => IgnoredSyncs::Entries,
            Some(UnsyncedData::Everything) => IgnoredSyncs::Everything,
        },
        kind: flags.world,
        mutant: flags.mutant,
    };
    let checks_liveness = options.kind == WorldKind::Liveness;
    anyhow::ensure!(
        checks_liveness || flags.cases.is_everything(),
        "--case, --only and --quick need --world liveness"
    );
    if flags.one || flags.trace {
        if flags.trace {
            tracing_subscriber::fmt()
                .with_env_filter(tracing_subscriber::EnvFilter::from_default_env())
                .with_writer(std::io::stderr)
                .init();
        }
        let outcome = if checks_liveness {
            liveness::in_this_process(&flags.cases, options)?
        } else {
            run::in_this_process(flags.from, &flags.without, options)?
        };
        if flags.one {
            println!("{}", serde_json::to_string(&outcome)?);
        } else {
            println!("{}", outcome.trace.join("\n"));
            println!("fingerprint {:016x}", outcome.fingerprint);
        }
        return Ok(ExitCode::SUCCESS);
    }
    if flags.mutants {
        return mutants::hunt(&flags, options);
    }
    if checks_liveness {
        return liveness::campaign(&flags, options);
    }
    campaign(&flags, options)
}

/// The combined outcome of many runs.
#[derive(Default)]
struct Report {
    n_seeds: u64,
    simulated_ms: u64,
    answered: u64,
    coverage: Coverage,
    seen: BTreeMap<String, u64>,
    found: Option<(u64, Outcome)>,
    trouble: Option<anyhow::Error>,
}

fn campaign(flags: &Flags, options: Options) -> anyhow::Result<ExitCode> {
    let begun = Instant::now();
    let progress = CampaignProgress::new(flags.seeds, "seeds", begun);
    let report = run_seeds(flags, options, begun, || {
        if let Some(line) = progress.advance(Instant::now()) {
            eprintln!("{line}");
        }
    });
    if let Some(trouble) = report.trouble {
        return Err(trouble);
    }
    if let Some((seed, outcome)) = report.found {
        explain(seed, &outcome, flags, options)?;
        return Ok(ExitCode::FAILURE);
    }
    match options.kind {
        WorldKind::Raft | WorldKind::Liveness => print!("{}", report.coverage),
        WorldKind::Cluster => {
            for (what, n) in &report.seen {
                println!("{n:>12}  {what}");
            }
        }
    }
    println!(
        "{} seeds, {:.0} simulated seconds, {} writes were answered, in {:.1} s; no rule was broken",
        report.n_seeds,
        report.simulated_ms as f64 / 1000.0,
        report.answered,
        begun.elapsed().as_secs_f64(),
    );
    let missing = match options.kind {
        WorldKind::Raft | WorldKind::Liveness => report.coverage.missing(),
        WorldKind::Cluster => {
            let never = report.seen.iter().filter(|(_, n)| **n == 0);
            never.map(|(what, _)| what.as_str()).collect()
        }
    };
    if missing.is_empty() {
        return Ok(ExitCode::SUCCESS);
    }
    println!("but this never happened, so that the run is void:");
    missing.iter().for_each(|what| println!("  {what}"));
    Ok(ExitCode::FAILURE)
}

/// Runs the seeds of the flags until one violates an invariant. Calls `on_seed_end` after each.
fn run_seeds(
    flags: &Flags,
    options: Options,
    begun: Instant,
    on_seed_end: impl Fn() + Sync,
) -> Report {
    let seeds = flags.from..flags.from.saturating_add(flags.seeds);
    let report = Mutex::new(Report::default());
    run::in_parallel(seeds, flags.threads, flags.deadline(begun), |seed| {
        let outcome = run::in_child_process(seed, &flags.without, options);
        on_seed_end();
        let mut report = report.lock().unwrap_or_else(|e| e.into_inner());
        let outcome = match outcome {
            Ok(outcome) => outcome,
            Err(trouble) => {
                report.trouble.get_or_insert(trouble);
                return ControlFlow::Break(());
            }
        };
        report.n_seeds += 1;
        report.simulated_ms += outcome.simulated_ms;
        report.answered += outcome.answered;
        report.coverage.join(&outcome.coverage());
        for (what, n) in &outcome.seen {
            *report.seen.entry(what.clone()).or_default() += n;
        }
        if outcome.violation.is_none() {
            return ControlFlow::Continue(());
        }
        if report.found.as_ref().is_none_or(|(found, _)| seed < *found) {
            report.found = Some((seed, outcome));
        }
        ControlFlow::Break(())
    });
    report.into_inner().unwrap_or_else(|e| e.into_inner())
}

/// Prints a violation, the command that reproduces it, and the faults that suffice for it.
fn explain(seed: u64, outcome: &Outcome, flags: &Flags, options: Options) -> anyhow::Result<()> {
    let Some((rule, what)) = &outcome.violation else {
        return Ok(());
    };
    let lie = run::lies_flag_value(options.ignored_syncs)
        .map_or_else(String::new, |lies| format!(" --lies {lies}"));
    let mutant = options
        .mutant
        .map_or_else(String::new, |mutant| format!(" --mutant {}", mutant.name()));
    println!("seed {seed} breaks {rule}: {what}\n");
    let world = match options.kind {
        WorldKind::Raft => String::new(),
        other => format!(" --world {}", other.name()),
    };
    println!("again: cargo run -p regency-sim --{world} --from {seed} --seeds 1{lie}{mutant}\n");
    if flags.no_shrink {
        return Ok(());
    }
    let without = run::shrink(seed, rule, options)?;
    let kept = run::describe_steps(seed, &without, options)?;
    println!(
        "{} of its {} faults are enough:",
        kept.len(),
        kept.len() + without.len()
    );
    kept.iter().for_each(|step| println!("{step}"));
    println!();
    println!(
        "{}",
        run::in_child_process(seed, &without, options)?
            .trace
            .join("\n")
    );
    Ok(())
}
