//! Mutation testing in the model test: each mutant is enabled in turn, and must be detected.

use std::fmt::Write as _;
use std::time::Duration;

use regency_mutants::{Mutant, select};

use super::campaign::{self, Plan};
use super::run::FailingSeed;

/// The result for one mutant.
#[derive(Debug)]
pub struct MutantResult {
    /// The mutant.
    pub mutant: Mutant,
    /// The first seed that violated an invariant.
    pub found: Option<FailingSeed>,
    /// Histories that were run until then.
    pub n_seeds: u64,
    /// The duration of the run.
    pub took: Duration,
}

/// Runs histories with each of these mutants, within the limits of the plan.
#[must_use]
pub fn run(plan: Plan, mutants: impl Iterator<Item = Mutant>) -> Vec<MutantResult> {
    let hunts = mutants.map(|mutant| {
        select(Some(mutant));
        let report = campaign::run(plan);
        select(None);
        MutantResult {
            mutant,
            found: report.found,
            n_seeds: report.n_seeds,
            took: report.took,
        }
    });
    hunts.collect()
}

/// The shrunk history that found the defect.
#[must_use]
pub fn explain(hunt: &MutantResult) -> Option<String> {
    let found = hunt.found.as_ref()?;
    select(Some(hunt.mutant));
    let text = campaign::explain(found);
    select(None);
    Some(format!("{}: {text}", hunt.mutant.name()))
}

/// The table for people, as `docs/contributing/testing.md` has it.
#[must_use]
pub fn table(hunts: &[MutantResult]) -> String {
    let mut table = String::from("| defect | found by | histories | ms |\n|---|---|---|---|\n");
    for hunt in hunts {
        let by = hunt
            .found
            .as_ref()
            .map_or("NOT FOUND", |found| found.failure.invariant);
        // Writing to a string cannot fail.
        let _ = writeln!(
            table,
            "| {} ({}) | {by} | {} | {} |",
            hunt.mutant.name(),
            hunt.mutant.what().trim_end_matches('.'),
            hunt.n_seeds,
            hunt.took.as_millis(),
        );
    }
    table
}
