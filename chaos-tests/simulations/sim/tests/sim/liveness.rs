//! Tests of the check of liveness: it is deterministic and sees an outage, and the masters pass its quick cases.

use serde_json::Value;

use crate::masters::{sim, text};

fn outcome(case: &str) -> Value {
    let output = sim(&["--world", "liveness", "--one", "--case", case]);
    assert!(output.status.success(), "{}", text(&output));
    serde_json::from_slice(&output.stdout).expect("an outcome")
}

#[test]
fn the_same_case_gives_the_same_failover() {
    let case = "masters=3 drop=2>1,3>1";
    let first = outcome(case);
    assert_eq!(first["violation"], Value::Null, "{first:#}");
    assert_ne!(first["recovery"]["leader_changes"], 0, "{first:#}");
    assert_eq!(first, outcome(case));
}

#[test]
fn no_write_is_seen_where_no_master_can_commit() {
    let outcome = outcome("masters=3 large=1>2,2>1 disk=3");
    assert_eq!(outcome["violation"], Value::Null, "{outcome:#}");
    let resumed = outcome["recovery"].get("resumed_ms");
    assert_eq!(resumed, Some(&Value::Null), "{outcome:#}");
}

#[test]
#[ignore = "a campaign of .ci/run"]
fn a_sound_majority_writes_under_faults_that_last() {
    let output = sim(&["--world", "liveness", "--quick"]);
    assert!(output.status.success(), "{}", text(&output));
}
