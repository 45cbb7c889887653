//! Tests of the simulator with whole clusters: a short run keeps the invariants and is deterministic, and disks that
//! ignore syncs are detected.

use std::process::{Child, Command, Stdio};

use serde_json::Value;

fn begin(flags: &[&str]) -> Child {
    Command::new(env!("CARGO_BIN_EXE_sim"))
        .args(["--world", "cluster"])
        .args(flags)
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit())
        .spawn()
        .expect("the program runs")
}

fn outcome(child: Child) -> Value {
    let output = child.wait_with_output().expect("the program ends");
    assert!(output.status.success());
    serde_json::from_slice(&output.stdout).expect("an outcome")
}

/// Runs one seed twice, and another one.
#[test]
#[ignore = "a campaign of .ci/run"]
fn a_cluster_keeps_every_promise_and_the_same_seed_gives_the_same_trace() {
    let runs = ["1", "1", "2"].map(|seed| begin(&["--one", "--from", seed]));
    let [first, again, other] = runs.map(outcome);
    for one in [&first, &other] {
        assert_eq!(one["violation"], Value::Null, "{one:#}");
        let trace = one["trace"].to_string();
        assert!(trace.contains("healed"), "{trace}");
        let seen = |what: &str| one["seen"][what].as_u64().unwrap_or_default();
        assert!(seen("a process was killed") > 0, "{one:#}");
        assert!(seen("facts that could break I1") > 0, "{one:#}");
        assert!(seen("facts that could break I10") > 0, "{one:#}");
    }
    assert_eq!(first, again);
    assert_ne!(first["fingerprint"], other["fingerprint"]);
}

#[test]
#[ignore = "a campaign of .ci/run"]
fn disks_that_make_nothing_durable_are_found() {
    let flags = [
        "--seeds",
        "6",
        "--lies",
        "everything",
        "--no-shrink",
        "--threads",
        "1",
    ];
    let output = begin(&flags).wait_with_output().expect("the program ends");
    assert!(!output.status.success());
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains(" breaks "), "{text}");
    let again = "--world cluster --from";
    assert!(text.contains(again), "{text}");
    assert!(text.contains("--lies everything"), "{text}");
}
