//! Opening a data directory and starting everything that replicates.

mod bootstrap;
mod error;
mod open;
mod plain_peers;
mod raft;
mod start;
mod storage;
mod tasks;
mod wrong_cluster;

pub use self::error::StartError;
