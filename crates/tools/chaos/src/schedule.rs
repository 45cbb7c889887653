//! The schedule of a run, drawn from the seed before anything runs.

use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};

use crate::scenario::{DurationRange, FaultSpec, Nemesis, Scenario};

/// The probability that a fault overlaps those before it, where it can.
const OVERLAP_PROBABILITY: f64 = 0.75;

/// One scheduled fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// Start time in milliseconds since the start of the run. A fault waits for the previous one.
    pub at_ms: u64,
    /// The kind of fault.
    pub nemesis: Nemesis,
    /// Its duration.
    pub lasts_ms: u64,
    /// A random number for its other choices, such as the victim.
    #[serde(rename = "pick")]
    pub random_bits: u64,
    /// Whether the previous fault, after its own duration, stays in force until this one has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub overlaps: bool,
}

/// Draws all steps of a run from the seed.
#[must_use]
pub fn random_schedule(scenario: &Scenario, seed: u64, run_for: Duration) -> Vec<Step> {
    let mut rng = StdRng::seed_from_u64(seed);
    // First each fault once in random order, then by weight. The demanded faults, which must take effect for the run
    // to pass, come before the others.
    let (mut required, mut optional): (Vec<_>, Vec<_>) = {
        let demanded = scenario.demanded();
        let faults = scenario.nemesis.iter();
        faults.partition(|fault| demanded.contains(&fault.kind))
    };
    required.shuffle(&mut rng);
    optional.shuffle(&mut rng);
    let mut first_round = required.into_iter().chain(optional);
    let total_weight: u32 = scenario.nemesis.iter().map(|fault| fault.weight).sum();
    let mut steps = Vec::new();
    let mut previous_end = Duration::ZERO;
    let mut pause = scenario.first_after;
    let mut in_force: Vec<Nemesis> = Vec::new();
    loop {
        let fault = match first_round.next() {
            Some(fault) => fault,
            None => fault_with_ticket(&scenario.nemesis, rng.random_range(0..total_weight)),
        };
        let lasts = random_duration(fault.lasts, &mut rng);
        let random_bits = rng.random();
        let can_overlap = (1..scenario.overlap).contains(&in_force.len())
            && in_force
                .iter()
                .all(|kind| kind.can_overlap_with(fault.kind));
        let overlaps = can_overlap && rng.random_bool(OVERLAP_PROBABILITY);
        let mut at = previous_end;
        if !overlaps {
            at += pause;
            in_force.clear();
        }
        in_force.push(fault.kind);
        if at + lasts > run_for {
            return steps;
        }
        steps.push(Step {
            at_ms: ms(at),
            nemesis: fault.kind,
            lasts_ms: ms(lasts),
            random_bits,
            overlaps,
        });
        previous_end = at + lasts;
        // Never 0, so that the loop ends.
        pause = random_duration(scenario.between, &mut rng) + Duration::from_millis(1);
    }
}

/// A weighted choice: each fault owns as many consecutive tickets as its weight.
fn fault_with_ticket(faults: &[FaultSpec], mut ticket: u32) -> &FaultSpec {
    for fault in faults {
        if ticket < fault.weight {
            return fault;
        }
        ticket -= fault.weight;
    }
    &faults[0]
}

fn random_duration(range: DurationRange, rng: &mut StdRng) -> Duration {
    Duration::from_millis(rng.random_range(ms(range.min)..=ms(range.max)))
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_steps_and_another_one_others() {
        let mixed = Scenario::find("mixed").expect("a scenario");
        let minutes = Duration::from_secs(300);
        assert_eq!(
            random_schedule(&mixed, 1, minutes),
            random_schedule(&mixed, 1, minutes)
        );
        assert_ne!(
            random_schedule(&mixed, 1, minutes),
            random_schedule(&mixed, 2, minutes)
        );
    }

    #[test]
    fn faults_overlap_only_as_far_as_the_scenario_allows() {
        for scenario in Scenario::embedded().expect("scenarios") {
            let steps = random_schedule(&scenario, 7, Duration::from_secs(600));
            let groups: Vec<&[Step]> = steps.chunk_by(|_, next| next.overlaps).collect();
            let largest = groups.iter().map(|group| group.len()).max();
            assert_eq!(largest, Some(scenario.overlap), "{}", scenario.name);
            for group in groups {
                let partitions = group.iter().filter(|step| step.nemesis.cuts_links());
                assert!(partitions.count() <= 1, "{group:?}");
            }
        }
    }

    #[test]
    fn demanded_faults_come_first_and_all_steps_end_in_time() {
        for scenario in Scenario::embedded().expect("scenarios") {
            let run_for = Duration::from_secs(600);
            let steps = random_schedule(&scenario, 7, run_for);
            let demanded = scenario.demanded();
            let mut required: Vec<_> = steps[..demanded.len()].iter().map(|s| s.nemesis).collect();
            required.sort();
            let mut expected = demanded.clone();
            expected.sort();
            assert_eq!(required, expected, "{}", scenario.name);
            let ends = steps.iter().map(|step| step.at_ms + step.lasts_ms);
            assert!(ends.max() <= Some(600_000), "{}", scenario.name);
            assert!(steps.is_sorted_by_key(|step| step.at_ms));
        }
    }
}
