//! The hunt for the defects that this simulation must find.

use std::ops::Range;

use regency_mutants::Mutant;

use super::profile::Profile;
use super::{generator, history};

/// Each seed is tried in these.
const PROFILES: [Profile; 9] = [
    Profile::Runs,
    Profile::Together,
    Profile::Mixed,
    Profile::Sickness,
    Profile::Applications,
    Profile::Discovery,
    Profile::Preemption,
    Profile::Lasting,
    Profile::ExternalVolumes,
];

/// The first history that breaks a rule with the defect and none without it, in words.
#[must_use]
pub fn hunt(mutant: Mutant, seeds: Range<u64>) -> Option<String> {
    let broken_rule = |mutant, profile, seed| {
        regency_mutants::select(mutant);
        let outcome = history::run(profile, seed, &generator::steps(profile, seed), false);
        outcome.violations.first().map(|it| it.invariant)
    };
    let mut histories = seeds.flat_map(|seed| PROFILES.map(|profile| (profile, seed)));
    let found = histories.find_map(|(profile, seed)| {
        let rule = broken_rule(Some(mutant), profile, seed)?;
        broken_rule(None, profile, seed)
            .is_none()
            .then(|| format!("seed {seed} of {profile} breaks '{rule}'"))
    });
    regency_mutants::select(None);
    found
}
