//! A short run of the model test. `REGENCY_MODEL_SEEDS` and `REGENCY_MODEL_FROM` set the number of histories and the
//! first seed; the program `model` has more options.

use std::time::Duration;

use regency_chaos_tests::model::{N_STEPS_MAX, campaign, history, trace_of};
use regency_testkit::prerequisites::setting;

fn assert_rules_hold(n_seeds: u64) -> campaign::Report {
    let report = campaign::run(campaign::Plan {
        from: setting::<u64>("REGENCY_MODEL_FROM", 0),
        n_seeds: setting::<u64>("REGENCY_MODEL_SEEDS", n_seeds),
        n_threads: std::thread::available_parallelism().map_or(1, |n| n.get()),
        time_max: Duration::MAX,
    });
    if let Some(found) = &report.found {
        panic!("{}", campaign::explain(found));
    }
    report
}

#[test]
fn histories_of_failures_keep_every_rule_and_heal() {
    assert_rules_hold(300);
}

#[test]
#[ignore = "a campaign of .ci/run"]
fn the_rules_hold_in_histories_that_reach_every_fault() {
    let missing = assert_rules_hold(5_000).coverage.missing();
    assert!(missing.is_empty(), "never happened: {missing:?}");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..20 {
        let ops = history(seed, N_STEPS_MAX);
        let trace = trace_of(seed, &ops);
        assert!(trace.len() > ops.len());
        assert_eq!(trace, trace_of(seed, &history(seed, N_STEPS_MAX)));
    }
}
