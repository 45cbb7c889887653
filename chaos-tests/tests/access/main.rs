//! Who gets in and what they may do, on real masters and agents with every check switched on.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod identities;
mod ports;
mod services;
mod views;
mod world;
mod writes;
