//! Startup of replication: opens the data directory, starts the Raft core and its tasks, and bootstraps the cluster.

mod bootstrap;
mod error;
mod open;
mod outdated_peers;
mod plain_peers;
mod raft;
mod start;
mod storage;
mod tasks;
mod wrong_cluster;

pub use self::error::StartError;
