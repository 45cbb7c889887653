//! `workloads`: the command line of the simulation of workloads. See `docs/contributing/testing-workloads.md`.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "it is a program for people at a terminal"
)]

use std::num::NonZeroUsize;
use std::ops::Range;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use regency_mutants::{Mutant, Suite};
use regency_scripted::simulation::{Campaign, Profile, hunt, trace};
use regency_testkit::CampaignProgress;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs random histories of apps, jobs, pools, agent groups, faults and restores.
#[derive(Parser)]
struct Flags {
    /// Family of the histories.
    #[arg(long, default_value_t = Profile::Mixed)]
    profile: Profile,
    /// First seed.
    #[arg(long, default_value_t = 0)]
    from: u64,
    /// Number of histories, one per seed.
    #[arg(long, default_value_t = 1_000)]
    count: u64,
    /// Number of histories to run in parallel.
    #[arg(long, default_value = "2")]
    threads: NonZeroUsize,
    /// Number of histories that are shrunk and printed for each broken rule.
    #[arg(long, default_value_t = 1)]
    examples: usize,
    /// Print the whole history of the first seed.
    #[arg(long)]
    trace: bool,
    /// Hunt each defect of this suite with those seeds. Only in the copy of the tree that `mutants/run` builds.
    #[arg(long, conflicts_with = "trace")]
    mutants: bool,
}

fn hunt_all(seeds: &Range<u64>) -> ExitCode {
    if !regency_mutants::IN_THE_PRODUCT {
        eprintln!("this build has no defects; run chaos-tests/simulations/mutants/run workloads");
        return ExitCode::FAILURE;
    }
    let mutants: Vec<_> = Mutant::for_suite(Suite::Workloads).collect();
    let mut n_found = 0;
    for mutant in &mutants {
        let found = hunt(*mutant, seeds.clone());
        n_found += usize::from(found.is_some());
        println!(
            "{}: {}",
            mutant.name(),
            found.as_deref().unwrap_or("SURVIVES")
        );
    }
    println!("{n_found} of {} defects were found", mutants.len());
    ExitCode::from(u8::from(n_found < mutants.len()))
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    if flags.trace {
        println!("{}", trace(flags.profile, flags.from));
        return ExitCode::SUCCESS;
    }
    let began = Instant::now();
    let seeds = flags.from..flags.from.saturating_add(flags.count);
    if flags.mutants {
        return hunt_all(&seeds);
    }
    let progress = CampaignProgress::new(flags.count, "histories", began);
    let campaign = Campaign::run_parallel(flags.profile, seeds, flags.threads, |campaign| {
        if let Some(progress_line) = progress.advance(Instant::now()) {
            eprintln!("{progress_line}");
            for line in campaign.broken_rules() {
                eprintln!("  {line}");
            }
        }
    });
    let seconds = began.elapsed().as_secs_f64();
    print!("{}", campaign.coverage());
    let failures = campaign.failures(flags.examples);
    if !failures.is_empty() {
        println!("\n{}\nfailed after {seconds:.1} s", failures.join("\n\n"));
        return ExitCode::FAILURE;
    }
    println!(
        "{} histories in {seconds:.1} s; no rule was broken",
        flags.count
    );
    ExitCode::SUCCESS
}
