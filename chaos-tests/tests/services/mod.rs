//! Tests of services: the Marathon API (`/v2`) with real processes. Tests with third-party clients are in
//! `chaos-tests/clients/marathon`.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

mod access;
mod api;
mod application;
mod checks;
mod cli;
pub(crate) mod client;
mod jobs;
mod monitoring;
