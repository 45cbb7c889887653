//! A short run of the model test. `REGENCY_MODEL_SEEDS` and `REGENCY_MODEL_FROM` set the number of histories and the
//! first seed; the program `model` has more options.

use std::time::Duration;

use regency_chaos_tests::model::{N_STEPS_MAX, campaign, history, trace_of};
use regency_testkit::prerequisites::setting;

fn plan(n_seeds: u64, seconds_max: u64) -> campaign::Plan {
    campaign::Plan {
        from: setting::<u64>("REGENCY_MODEL_FROM", 0),
        n_seeds: setting::<u64>("REGENCY_MODEL_SEEDS", n_seeds),
        n_threads: std::thread::available_parallelism().map_or(1, |n| n.get()),
        time_max: Duration::from_secs(seconds_max),
    }
}

#[test]
fn histories_of_failures_keep_every_rule_and_heal() {
    // Enough for every fault to occur; takes a few seconds.
    let report = campaign::run(plan(5_000, u64::MAX));
    if let Some(found) = &report.found {
        panic!("{}", campaign::explain(found));
    }
    let missing = report.coverage.missing();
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
