//! Smoke tests of the power-loss program. They also make `cargo test --workspace` build it, for `.ci/run`.

use std::process::{Command, Output};

fn power_loss(flags: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_power-loss"))
        .args(flags)
        .output()
        .expect("it starts")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[test]
fn a_sector_of_a_strange_size_is_refused() {
    let output = power_loss(&["--tear", "1000"]);
    assert!(!output.status.success());
    let error = text(&output.stderr);
    assert!(
        error.contains("--tear") && error.contains("512 or 4096"),
        "{error}"
    );
}

#[test]
fn disabled_syncs_are_detected_or_the_missing_prerequisite_is_reported() {
    let flags = "--model fuse --engine segment --rounds 2 --seed 1 --without file-sync";
    let output = power_loss(&flags.split(' ').collect::<Vec<_>>());
    // It fails in both cases; without root or /dev/fuse it names them.
    assert!(!output.status.success());
    let out = text(&output.stdout);
    let error = text(&output.stderr);
    assert!(
        error.contains("cannot run here; missing: ") || out.contains(", life "),
        "{out}{error}"
    );
}
