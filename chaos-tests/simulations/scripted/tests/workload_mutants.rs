//! The program of this tree: its hunt for defects, and its time limit.

use std::process::Command;

#[test]
fn a_build_without_defects_refuses_the_hunt() {
    let output = Command::new(env!("CARGO_BIN_EXE_workloads"))
        .arg("--mutants")
        .output()
        .expect("it runs");
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("this build has no defects"));
}

#[test]
fn no_history_begins_after_the_time_limit() {
    let output = Command::new(env!("CARGO_BIN_EXE_workloads"))
        .args(["--from", "7", "--count", "3", "--seconds", "0"])
        .output()
        .expect("it runs");
    assert!(output.status.success());
    assert!(
        String::from_utf8_lossy(&output.stdout).starts_with("0 histories of mixed from seed 7")
    );
}
