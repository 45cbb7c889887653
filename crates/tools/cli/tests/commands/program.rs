//! Test helper that locates the `regency` binary under test.

use std::process::Command;

/// The program that `REGENCY_BINARY` names, or the one that was built with this test.
pub(crate) fn command() -> Command {
    let program = std::env::var_os("REGENCY_BINARY");
    Command::new(program.unwrap_or_else(|| env!("CARGO_BIN_EXE_regency").into()))
}
