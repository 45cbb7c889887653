//! Prerequisites of tests beyond Rust and a C compiler: root, or a program.
//!
//! `cargo test --workspace` passes without them. A test that cannot run returns early and prints a line that begins
//! with `NOT CHECKED`; `.ci/run` lists these lines, and fails on them with `CI=true`.

use std::fmt::Display;
use std::io::Write as _;
use std::str::FromStr;

/// Reports that the current test, or a part of it, did not run.
pub fn not_checked(reason: impl Display) {
    let thread = std::thread::current();
    // The test harness names each thread after its test.
    let test = thread.name().unwrap_or("a test");
    // Not `eprintln!`, whose output the harness hides when a test passes.
    let line = format!("\nNOT CHECKED: {test}: {reason}\n");
    let written = std::io::stderr().write_all(line.as_bytes());
    written.expect("standard error is writable");
}

/// Whether the test runs as root. Reports it as not checked otherwise.
#[must_use]
pub fn has_root() -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        not_checked("needs root");
    }
    is_root
}

/// Whether all these programs are on `PATH`. Reports the test as not checked otherwise.
#[must_use]
pub fn has_programs(names: &[&str]) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let is_installed =
        |name: &str| std::env::split_paths(&path).any(|dir| dir.join(name).is_file());
    let missing: Vec<&str> = names
        .iter()
        .copied()
        .filter(|name| !is_installed(name))
        .collect();
    if !missing.is_empty() {
        not_checked(format_args!("needs {}", missing.join(", ")));
    }
    missing.is_empty()
}

/// The seed of a randomized test: `REGENCY_SEED` if it is set, else 0.
///
/// # Panics
/// When the variable is not a number.
#[must_use]
pub fn seed() -> u64 {
    setting("REGENCY_SEED", 0)
}

/// The value of a variable that lengthens a test or repeats one of its cases.
///
/// # Panics
/// When it is set to something else than a `T`.
#[must_use]
pub fn setting<T: FromStr<Err: Display>>(name: &str, default: T) -> T {
    let Some(text) = std::env::var_os(name) else {
        return default;
    };
    let text = text.to_string_lossy();
    text.parse()
        .unwrap_or_else(|error| panic!("{name} is '{text}': {error}"))
}
