//! The record of a former cluster that this state was restored from.
//!
//! A backup may contain outdated orders, such as the drain of an agent. After a restore the leader suspends such an
//! order until an operator decides on it; this suspension is a *hold*.

use regency_types::{ClusterId, WallTime};

/// A cluster that this state was restored from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ancestor {
    /// The id of the former cluster.
    pub cluster: ClusterId,
    /// The log index of the former cluster's last known entry.
    pub index: u64,
    /// The time at which the state got a new cluster id, for display.
    pub wall: WallTime,
    /// The count of framework numbers that the former cluster had issued, as far as this state knows. A framework with
    /// a higher number came later, and may subscribe here.
    pub n_frameworks: u64,
    /// Whether the id changed at `FEATURE_LEVEL_ORPHANS` or above. Only then does a
    /// leader place holds; reaching that level by a later upgrade places none.
    pub allows_holds: bool,
}

/// The command by which an operator continued a state under a new cluster id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreKind {
    /// `regency snapshot restore`.
    Restore,
    /// `regency snapshot restore --no-hold`.
    RestoreWithoutHold,
    /// `regency recover`.
    Recover,
}
