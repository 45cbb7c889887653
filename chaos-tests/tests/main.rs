//! The tests of this package, in one program so that their waits overlap. Only `mutants.rs` has its own, because it
//! switches defects on for the whole process.

mod access;
mod containers;
mod disk_full;
mod documents;
mod model;
mod package;
mod processes;
mod released;
mod services;
mod tls;
