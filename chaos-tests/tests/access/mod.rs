//! Tests of authentication and authorization, on real masters and agents with every check enabled.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod fixture;
mod identities;
mod interleavings;
mod memory;
mod ports;
mod proxy;
mod raw;
mod revocation;
mod sandboxes;
mod services;
mod teams;
mod terminals;
mod views;
mod writes;
