//! Tests of the program's commands, in one program so that their waits overlap.
//!
//! They also make cargo build the binary next to the tests of all packages, where tests with real processes look for
//! it.

mod chaos;
mod clusters;
mod failures;
mod help;
mod input;
mod metrics;
mod program;
mod snapshot;
mod systemd_units;
