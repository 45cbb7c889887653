//! The model test with services and with jobs: random histories of failures keep their invariants.
//!
//! `REGENCY_MODEL_SEEDS` and `REGENCY_MODEL_FROM` set the number of histories and the first seed.

use std::ops::Range;

use regency_chaos_tests::model::jobs::{self, JobCoverage};
use regency_chaos_tests::model::services::run_seed;

fn seeds(n_seeds: u64) -> Range<u64> {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let from = setting("REGENCY_MODEL_FROM", 0);
    from..from + setting("REGENCY_MODEL_SEEDS", n_seeds)
}

#[test]
#[ignore = "a campaign of .ci/run"]
fn histories_of_failures_keep_the_capacity_rule_and_forget_no_app() {
    let seeds = seeds(200);
    let n_seeds = seeds.end - seeds.start;
    let mut n_takeovers = 0;
    let mut n_at_minimum = 0;
    let mut n_failures = 0;
    for seed in seeds {
        let ended = std::panic::catch_unwind(|| run_seed(seed).unwrap());
        let tried = ended.unwrap_or_else(|_| panic!("seed {seed}"));
        n_takeovers += tried.n_takeovers;
        n_failures += tried.n_failures;
        n_at_minimum += tried.n_at_minimum;
    }
    assert!(
        n_takeovers >= n_seeds / 2 && n_at_minimum >= n_seeds / 2 && n_failures >= n_seeds / 2,
        "too little was tried: {n_takeovers}, {n_at_minimum} and {n_failures}"
    );
}

#[test]
#[ignore = "a campaign of .ci/run"]
fn jobs_start_nothing_twice_and_all_runs_end() {
    let seeds = seeds(120);
    let mut tried = JobCoverage::new();
    for seed in seeds.clone() {
        let ended = std::panic::catch_unwind(|| jobs::run_seed(seed).unwrap());
        for (situation, n) in ended.unwrap_or_else(|_| panic!("seed {seed}")) {
            *tried.entry(situation).or_default() += n;
        }
    }
    let is_frequent = |n: &&u64| **n >= (seeds.end - seeds.start) / 20;
    assert_eq!(
        tried.values().filter(is_frequent).count(),
        7,
        "too little was tried: {tried:?}"
    );
}
