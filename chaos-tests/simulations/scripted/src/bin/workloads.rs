//! `workloads`: the command line of the simulation of workloads. See `docs/contributing/testing-workloads.md`.

#![allow(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "it is a program for people at a terminal"
)]

use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use clap::builder::ArgPredicate;
use regency_mutants::{Mutant, Suite};
use regency_scripted::simulation::{Campaign, FailedSeed, Profile, hunt, trace};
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
    #[arg(
        long,
        default_value_t = 1_000,
        default_value_if("seconds", ArgPredicate::IsPresent, "100000000")
    )]
    count: u64,
    /// Begin no further history after this time. `--count` then has the default 100,000,000.
    #[arg(long, conflicts_with_all = ["trace", "mutants"])]
    seconds: Option<u64>,
    /// Number of histories to run in parallel.
    #[arg(long, default_value = "2")]
    threads: NonZeroUsize,
    /// Number of histories that are shrunk and printed for each broken rule.
    #[arg(long, default_value_t = 1)]
    examples: usize,
    /// Print the whole history of the first seed.
    #[arg(long)]
    trace: bool,
    /// Print the histories of the steps in a file that has the form of `failed-seeds.txt`.
    #[arg(long, value_name = "FILE", exclusive = true)]
    replay: Option<PathBuf>,
    /// Hunt each defect of this suite with those seeds. Only in the copy of the tree that `mutants/run` builds.
    #[arg(long, conflicts_with = "trace")]
    mutants: bool,
    /// Run the histories with this defect. Only in that copy.
    #[arg(long, conflicts_with = "mutants", value_parser = mutant_named)]
    mutant: Option<Mutant>,
}

fn mutant_named(name: &str) -> Result<Mutant, &'static str> {
    Mutant::named(name).ok_or("no defect has this name")
}

fn hunt_all(seeds: &Range<u64>) -> ExitCode {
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

fn replay(path: &Path) -> ExitCode {
    let read = std::fs::read_to_string(path).map_err(|error| error.to_string());
    let failed_seeds = match read.and_then(|text| FailedSeed::parse_all(text.leak())) {
        Ok(failed_seeds) => failed_seeds,
        Err(error) => {
            eprintln!("{}: {error}", path.display());
            return ExitCode::FAILURE;
        }
    };
    let mut n_broken = 0;
    for failed in &failed_seeds {
        let (trace, violations) = failed.replay();
        println!("{trace}\n");
        n_broken += usize::from(!violations.is_empty());
    }
    println!(
        "{n_broken} of {} histories break a rule",
        failed_seeds.len()
    );
    ExitCode::from(u8::from(n_broken > 0))
}

fn main() -> ExitCode {
    let flags = Flags::parse();
    if (flags.mutants || flags.mutant.is_some()) && !regency_mutants::IN_THE_PRODUCT {
        eprintln!("this build has no defects; run chaos-tests/simulations/mutants/run workloads");
        return ExitCode::FAILURE;
    }
    regency_mutants::select(flags.mutant);
    if let Some(path) = &flags.replay {
        return replay(path);
    }
    if flags.trace {
        println!("{}", trace(flags.profile, flags.from));
        return ExitCode::SUCCESS;
    }
    let began = Instant::now();
    let seeds = flags.from..flags.from.saturating_add(flags.count);
    if flags.mutants {
        return hunt_all(&seeds);
    }
    let limit = flags.seconds.map_or(Duration::MAX, Duration::from_secs);
    let seeds = seeds.take_while(|_| began.elapsed() < limit);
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
        "{} histories of {} from seed {} in {seconds:.1} s; no rule was broken",
        campaign.n_histories(),
        flags.profile,
        flags.from
    );
    ExitCode::SUCCESS
}
