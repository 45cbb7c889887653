//! Tests of container isolation, also across crashes of the processes that supervise containers.
//!
//! They need root and cgroups, and those in `docker` also an engine ([`regency_chaos_tests::docker`]), so they run only
//! on request: `cargo test --workspace --test end_to_end containers:: -- --ignored`.

mod docker;
mod fixture;
mod forks;
mod memory;
mod refusals;
mod shares;
