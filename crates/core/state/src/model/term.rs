//! The record of the current Raft term and of the master that leads it.

use regency_types::{ClusterTime, Incarnation, NodeId, Term, WallTime};

/// The identity and addresses of the leading master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterInfo {
    /// Its number in the membership.
    pub node: NodeId,
    /// The identity of the master's data directory.
    pub incarnation: Incarnation,
    /// Identity of this run of its process, minted at every start.
    pub process: u128,
    /// Advertised host name.
    pub hostname: String,
    /// Advertised `host:port` for clients, the host as an IP address where the master knows its own.
    pub http: String,
    /// Advertised `host:port` for agents.
    pub address_for_agents: String,
    /// Version of its program.
    pub version: String,
}

/// The newest `BeginTerm`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermRecord {
    /// The term.
    pub term: Term,
    /// Its leader.
    pub master: MasterInfo,
    /// Cluster time at its beginning.
    pub began: ClusterTime,
    /// The leader's wall clock then, for display.
    pub wall: WallTime,
}
