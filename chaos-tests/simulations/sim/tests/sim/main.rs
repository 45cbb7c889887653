//! Tests of the simulator's program, with masters alone, under faults that last, and with whole clusters.

mod cluster;
mod liveness;
mod masters;
