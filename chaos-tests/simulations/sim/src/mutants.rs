//! Mutation testing in the simulator: each mutant is enabled in turn, and must be detected.

use std::process::ExitCode;
use std::time::Instant;

use regency_mutants::{IN_THE_PRODUCT, Mutant, Suite};

use crate::world::{Options, WorldKind};
use crate::{Flags, liveness, run_seeds};

const NO_DEFECTS: &str =
    "this program has no defects; chaos-tests/simulations/mutants/run builds one that has";

/// The mutant with this name.
pub(crate) fn named(name: &str) -> Result<Mutant, String> {
    if !IN_THE_PRODUCT {
        return Err(NO_DEFECTS.to_owned());
    }
    Mutant::named(name).ok_or_else(|| "there is no such defect".to_owned())
}

/// Enables the mutant of these options for the rest of this process.
pub(crate) fn select(options: Options) {
    regency_mutants::select(options.mutant);
}

/// Runs until an invariant is violated. Returns the number of runs, and the invariant with a description.
fn first_violation(
    flags: &Flags,
    options: Options,
    begun: Instant,
) -> anyhow::Result<(u64, Option<(String, String)>)> {
    if options.kind == WorldKind::Liveness {
        return liveness::first_violation(flags, options, begun);
    }
    let report = run_seeds(flags, options, begun, || {});
    if let Some(trouble) = report.trouble {
        return Err(trouble);
    }
    let violation = report.found.and_then(|(_, outcome)| outcome.violation);
    Ok((report.n_seeds, violation))
}

/// Runs seeds with each mutant until an invariant is violated, and prints a table as in `docs/contributing/testing.md`. The limits
/// of the flags apply to each mutant.
pub(crate) fn hunt(flags: &Flags, options: Options) -> anyhow::Result<ExitCode> {
    anyhow::ensure!(IN_THE_PRODUCT, "{NO_DEFECTS}");
    let mut n = 0;
    let mut n_found = 0;
    println!("| defect | found by | seeds | s |\n|---|---|---|---|");
    let suite = match options.kind {
        WorldKind::Raft => Suite::Simulator,
        WorldKind::Cluster => Suite::Cluster,
        WorldKind::Liveness => Suite::Liveness,
    };
    for mutant in Mutant::for_suite(suite) {
        let options = Options {
            mutant: Some(mutant),
            ..options
        };
        let begun = Instant::now();
        let (n_runs, rule) = first_violation(flags, options, begun)?;
        if let Some((rule, message)) = &rule {
            anyhow::ensure!(
                rule != crate::run::TIME_LIMIT_RULE,
                "{} is undecided: {message}; use an optimized build on an idle machine",
                mutant.name()
            );
        }
        n += 1;
        n_found += usize::from(rule.is_some());
        println!(
            "| {} ({}) | {} | {} | {:.1} |",
            mutant.name(),
            mutant.what().trim_end_matches('.'),
            rule.map_or_else(|| "NOT FOUND".to_owned(), |(rule, _)| rule),
            n_runs,
            begun.elapsed().as_secs_f64(),
        );
    }
    anyhow::ensure!(n > 0, "no defect is listed under the suite {suite:?}");
    println!("{n_found} of {n} defects were found");
    Ok(if n_found == n {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
