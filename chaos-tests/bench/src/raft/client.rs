//! A common client for the systems of the Raft benchmark: Regency and etcd.

use bytes::Bytes;

use super::etcd::Etcd;
use super::pipe::ConnectionClosed;
use super::regency::{LeaderClient, RegencyClient};

/// The reason why a write was not acknowledged.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClientError {
    /// It was not written: this member does not lead.
    #[error("this member does not lead")]
    NotLeader,
    /// It may have been written.
    #[error(transparent)]
    Broken(#[from] ConnectionClosed),
    /// The member returned an error.
    #[error("{0}")]
    Failed(String),
}

/// A connection, kept open for many concurrent requests.
#[derive(Debug)]
pub(crate) enum Client {
    /// To one Regency member. Only the leader takes writes.
    Regency(RegencyClient),
    /// To all Regency members; follows the leader.
    LeaderFollowing(LeaderClient),
    /// To one member of etcd; any of them takes writes.
    Etcd(Etcd),
}

impl Client {
    /// Replaces the value of a key, and returns when that is committed.
    pub(crate) async fn put(&self, key: u32, value: Bytes) -> Result<(), ClientError> {
        match self {
            Self::Regency(ours) => ours.put(key, value).await,
            Self::LeaderFollowing(all) => all.put(key, value).await,
            Self::Etcd(etcd) => etcd.put(key, value).await,
        }
    }

    /// A read that is confirmed with a majority: this member serves.
    pub(crate) async fn read(&self) -> Result<(), ClientError> {
        match self {
            Self::Regency(ours) => ours.barrier().await,
            Self::LeaderFollowing(all) => all.current().barrier().await,
            Self::Etcd(etcd) => etcd.read().await,
        }
    }

    /// The Raft term that this member is in.
    pub(crate) async fn term(&self) -> Result<u64, ClientError> {
        match self {
            Self::Regency(ours) => Ok(ours.status().await?.term),
            Self::LeaderFollowing(all) => Ok(all.current().status().await?.term),
            Self::Etcd(etcd) => Ok(etcd.header().await?.raft_term),
        }
    }

    /// Whether this member leads.
    pub(crate) async fn leads(&self) -> Result<bool, ClientError> {
        match self {
            Self::Regency(ours) => Ok(ours.status().await?.is_leader),
            Self::LeaderFollowing(all) => Ok(all.current().status().await?.is_leader),
            Self::Etcd(etcd) => etcd.leads().await,
        }
    }
}
