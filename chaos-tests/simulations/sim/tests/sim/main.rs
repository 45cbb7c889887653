//! Tests of the simulator's program, with masters alone and with whole clusters.

mod cluster;
mod masters;
