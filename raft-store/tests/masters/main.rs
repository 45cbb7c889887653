//! Integration tests of replication, with real sockets and disks. They share one program because linking is slow.

mod addresses;
mod audit;
mod autopilot;
mod cluster;
mod common;
mod fast_election;
mod feature_level;
mod foreign_callers;
mod lost_files;
mod membership;
mod offline;
mod openraft_pitfalls;
mod partial_failures;
mod partition;
mod released_logs;
mod removed_members;
mod restore;
mod rolled_back;
mod saved_snapshots;
mod segments;
mod slow_links;
mod snapshot_transfer;
mod stored_directories;
mod takeover;
mod timing;
mod write_outage;
