//! Long runs of `regency chaos`: mixed faults, deployments, leaders that crash between a commit and the message about it,
//! and clock jumps. `cargo test --workspace --test commands -- --ignored` runs them.

use std::process::Command;

use regency_chaos::report::{Report, RunResult};

use super::{chaos, lock_cluster, read, text};

/// Long enough for all faults that the scenario `mixed` requires, with a margin.
const MIXED_FOR: &str = "40s";

/// Runs a scenario in which every fault must take effect and every invariant hold. Returns the number of
/// faults.
fn passes(scenario: &str, run_for: &str) -> usize {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let json = dir.path().join("report.json");
    let output = Command::new(env!("CARGO_BIN_EXE_regency"))
        .args(["chaos", "run", "--scenario", scenario, "--for", run_for])
        .arg(format!("--seed={}", regency_testkit::prerequisites::seed()))
        .arg("--json")
        .arg(&json)
        .output()
        .expect("the binary runs");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{stdout}{errors}");
    let report = std::fs::read_to_string(json).expect("a report");
    let report = Report::parse(&report).expect("a report");
    assert_eq!(report.result, RunResult::Passed);
    for (nemesis, coverage) in &report.coverage {
        assert!(nemesis.needs_test_build());
        assert!(coverage.struck > 0, "{}: {stdout}", nemesis.name());
    }
    report.coverage.len()
}

#[test]
#[ignore = "a campaign of .ci/soak"]
fn leaders_crash_between_each_kind_of_commit_and_its_message() {
    assert_eq!(passes("untold", "1m"), 6);
}

#[test]
#[ignore = "a campaign of .ci/soak"]
fn clocks_jump_by_an_hour() {
    assert_eq!(passes("clock-jump", "15s"), 1);
}

#[test]
#[ignore = "a campaign of .ci/soak"]
fn a_mixed_run_kills_real_processes_and_violates_no_invariant() {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let json = dir.path().join("1.json");
    let page = dir.path().join("1.html");
    let args = [
        "run",
        "--scenario=mixed",
        "--seed=5",
        "--for",
        MIXED_FOR,
        "--json",
        &json.to_string_lossy(),
        "--report",
        &page.to_string_lossy(),
    ];
    let output = chaos(&args);
    let printed_text = format!("{}{}", text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{printed_text}");
    let report = read(&json);
    assert_eq!(report.result, RunResult::Passed);
    let kills: u64 = report
        .strikes
        .iter()
        .filter(|strike| strike.evidence.contains("is gone"))
        .map(|strike| strike.confirmed)
        .sum();
    assert!(kills >= 5, "{kills} processes were killed: {printed_text}");
    for nemesis in report.scenario.demanded() {
        assert!(report.coverage[&nemesis].struck > 0, "{}", nemesis.name());
    }
    assert!(report.verdicts.iter().all(|v| v.n_violations == 0));
    let page = std::fs::read_to_string(&page).expect("a page");
    assert!(page.contains("<svg") && page.contains("every tested invariant held"));
}

#[test]
#[ignore = "a campaign of .ci/soak"]
fn deployments_keep_their_rules_while_leaders_die() {
    let _turn = lock_cluster();
    let dir = tempfile::tempdir().expect("a directory");
    let json = dir.path().join("report.json");
    let output = chaos(&[
        "run",
        "--scenario=services",
        "--seed=1",
        "--for=5m",
        "--kills=10",
        "--json",
        &json.to_string_lossy(),
    ]);
    let printed_text = format!("{}{}", text(&output.stdout), text(&output.stderr));
    assert_eq!(output.status.code(), Some(0), "{printed_text}");
    let verdicts = read(&json).verdicts;
    for id in ["S1", "S2", "S3", "S4", "S5", "S6"] {
        assert!(
            verdicts.iter().any(|it| it.id == id && it.holds()),
            "{id}: {printed_text}"
        );
    }
}
