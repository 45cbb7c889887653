//! `model`: the command line of the model test, a fast randomized test without processes. See `docs/contributing/testing.md`.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "it is a program for people at a terminal"
)]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use regency_chaos_tests::model::campaign::{self, Plan};
use regency_chaos_tests::model::{history, mutants, run_seed, trace_of};
use regency_mutants::{IN_THE_PRODUCT, Mutant, Suite};
use regency_testkit::CampaignProgress;

/// Runs random histories of failures through the replicated state, the allocator, the leader's decisions and the
/// agents' state machines.
#[derive(Debug, Parser)]
struct Flags {
    /// Number of histories, one per seed.
    #[arg(long, default_value_t = 10_000)]
    seeds: u64,
    /// First seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Number of threads.
    #[arg(long, default_value_t = 2)]
    threads: usize,
    /// Stop after this many seconds, however many histories have run. No limit by default.
    #[arg(long)]
    seconds_max: Option<u64>,
    /// Print the full trace of the first seed; with --mutants, the shrunk history that detected each mutant.
    #[arg(long)]
    trace: bool,
    /// Enable each mutant in turn, and report what detected it. Needs the build of `chaos-tests/simulations/mutants/run`.
    #[arg(long)]
    mutants: bool,
    /// Enable only the mutants whose name contains this text.
    #[arg(long, default_value = "")]
    only: String,
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    let plan = Plan {
        from: flags.from,
        n_seeds: flags.seeds,
        n_threads: flags.threads,
        time_max: flags.seconds_max.map_or(Duration::MAX, Duration::from_secs),
    };
    if flags.mutants {
        return try_mutants(plan, &flags.only, flags.trace);
    }
    if flags.trace {
        let ops = history(flags.from, regency_chaos_tests::model::N_STEPS_MAX);
        println!("{}", trace_of(flags.from, &ops).join("\n"));
        return ExitCode::SUCCESS;
    }
    run(plan)
}

fn run(plan: Plan) -> ExitCode {
    let progress = CampaignProgress::new(plan.n_seeds, "histories", Instant::now());
    let report = campaign::run_with(plan, |seed| {
        let outcome = run_seed(seed);
        if let Some(line) = progress.advance(Instant::now()) {
            eprintln!("{line}");
        }
        outcome
    });
    if let Some(found) = &report.found {
        println!("{}", campaign::explain(found));
        return ExitCode::FAILURE;
    }
    print!("{}", report.coverage);
    let seconds = report.took.as_secs_f64();
    println!(
        "{} histories with {} entries in {seconds:.1} s, {:.0} histories per second on {} threads; \
         no rule was broken",
        report.n_seeds,
        report.n_entries,
        report.n_seeds as f64 / seconds,
        plan.n_threads,
    );
    let missing = report.coverage.missing();
    if missing.is_empty() {
        return ExitCode::SUCCESS;
    }
    println!("but this never happened, so that the run is void:");
    for fault in missing {
        println!("  {}", fault.what());
    }
    ExitCode::FAILURE
}

fn try_mutants(plan: Plan, only: &str, traced: bool) -> ExitCode {
    if !IN_THE_PRODUCT {
        println!(
            "this program has no defects; chaos-tests/simulations/mutants/run builds one that has"
        );
        return ExitCode::FAILURE;
    }
    let all = [Suite::Model, Suite::ModelItself]
        .into_iter()
        .flat_map(Mutant::for_suite);
    let results = mutants::run(plan, all.filter(|mutant| mutant.name().contains(only)));
    if traced {
        for text in results.iter().filter_map(mutants::explain) {
            println!("{text}\n");
        }
    }
    print!("{}", mutants::table(&results));
    let missed = results.iter().filter(|r| r.found.is_none()).count();
    println!(
        "{} of {} defects were found",
        results.len() - missed,
        results.len()
    );
    if missed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
