//! Clusters with TLS, as real processes: switched to it, rotated, expired, and used by people and strangers.

mod bad_input;
mod commands;
mod common;
mod expiry;
mod load;
mod ports;
mod rotation;
mod switch;
