//! The histories that once broke a rule, and their form in `failed-seeds.txt`.

use std::fmt;

use clap::ValueEnum;

use super::history;
use super::profile::Profile;
use super::step::Step;
use crate::Violation;

/// From the root of the repository.
pub(super) const PATH: &str = "chaos-tests/simulations/scripted/failed-seeds.txt";

/// A seed with the steps to which its history was shrunk. These still lead there after the generator has changed.
#[derive(Debug)]
pub struct FailedSeed {
    pub(super) profile: Profile,
    pub(super) seed: u64,
    pub(super) steps: Vec<Step>,
}

impl FailedSeed {
    /// Reads entries as they are displayed, between empty lines and comments. Steps borrow their names from `text`.
    ///
    /// # Errors
    /// The number of the first line that is malformed, and its fault.
    pub fn parse_all(text: &'static str) -> Result<Vec<Self>, String> {
        let mut all: Vec<Self> = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            if line.trim().is_empty() || line.starts_with('#') {
                continue;
            }
            match all.last_mut().filter(|_| line.starts_with(' ')) {
                Some(entry) => entry.steps.push(
                    serde_json::from_str(line)
                        .map_err(|error| format!("line {number} is not a step: {error}"))?,
                ),
                None => all.push(Self::parse_heading(line).ok_or_else(|| {
                    format!(
                        "line {number} is '{line}'; write a profile and a seed, such as 'mixed 7'"
                    )
                })?),
            }
        }
        Ok(all)
    }

    fn parse_heading(line: &str) -> Option<Self> {
        let (profile, seed) = line.split_once(' ')?;
        Some(Self {
            profile: Profile::from_str(profile, false).ok()?,
            seed: seed.parse().ok()?,
            steps: Vec::new(),
        })
    }

    /// Runs the saved steps. Returns their history in words, and the rules that it breaks.
    #[must_use]
    pub fn replay(&self) -> (String, Vec<Violation>) {
        let outcome = history::run(self.profile, self.seed, &self.steps, true);
        let lines = outcome.trace.unwrap_or_default().join("\n");
        let trace = format!("{} {}\n{lines}", self.profile, self.seed);
        (trace, outcome.violations)
    }
}

impl fmt::Display for FailedSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.profile, self.seed)?;
        for step in &self.steps {
            let json = serde_json::to_string(step).expect("steps have no maps");
            write!(f, "\n  {json}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::simulation::{Campaign, generator};

    fn saved() -> Vec<FailedSeed> {
        let all = FailedSeed::parse_all(include_str!("../../failed-seeds.txt")).unwrap();
        assert!(!all.is_empty());
        all
    }

    #[test]
    fn the_steps_that_once_failed_break_no_rule() {
        for failed in saved() {
            let (trace, violations) = failed.replay();
            assert!(violations.is_empty(), "{trace}");
        }
    }

    #[test]
    fn the_seeds_that_once_failed_break_no_rule() {
        for FailedSeed { profile, seed, .. } in saved() {
            let failures = Campaign::run(profile, seed..seed + 1).failures(1);
            assert!(failures.is_empty(), "{}", failures.join("\n\n"));
        }
    }

    #[test]
    fn the_steps_of_every_profile_are_read_as_they_were_written() {
        for &profile in Profile::value_variants() {
            for seed in 0..20 {
                let steps = generator::steps(profile, seed);
                let written = FailedSeed {
                    profile,
                    seed,
                    steps,
                };
                let read = FailedSeed::parse_all(written.to_string().leak()).unwrap();
                assert_eq!(format!("{read:?}"), format!("{:?}", [written]));
            }
        }
    }

    #[test]
    fn a_malformed_line_is_named() {
        let error = |text| FailedSeed::parse_all(text).unwrap_err();
        assert!(error("# cause\nmixes 7").starts_with("line 2 is 'mixes 7'"));
        assert!(error("  \"Inspect\"").starts_with("line 1 is '  \"Inspect\"'"));
        assert!(error("mixed 7\n\n  \"Sleep\"").starts_with("line 3 is not a step"));
    }
}
