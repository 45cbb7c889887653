//! End-to-end tests of TLS with real processes: migration, rotation, expiry, and authenticated and unknown clients.

mod bad_input;
mod commands;
mod common;
mod expiry;
mod load;
mod ports;
mod rotation;
mod switch;
