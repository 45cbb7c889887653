//! The hunt for defects, as the program of this tree offers it.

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
