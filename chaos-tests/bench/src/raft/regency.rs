//! Regency in the Raft benchmark: the command line of its members, and clients of their port.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use regency_raft_store::Profile;

use super::client::ClientError;
use super::cluster::{MemberLayout, SnapshotPolicy};
use super::fill::StateSize;
use super::member::{MemberConfig, MemberStatus, SnapshotStats, op, verdict};
use super::pipe::Pipe;
use super::process::CommandLine;

/// Replication threads in each member, as in a master.
const THREADS: usize = 1;

/// The command line of a member.
pub(crate) fn program(
    layout: MemberLayout<'_>,
    engine: &str,
    timing: Profile,
    policy: SnapshotPolicy,
) -> anyhow::Result<CommandLine> {
    let MemberLayout {
        i,
        clients,
        peers,
        home,
        certificate,
    } = layout;
    let config = MemberConfig {
        node: i as u64 + 1,
        data_dir: home.join("data"),
        raft: peers.iter().map(SocketAddr::to_string).collect(),
        client: clients[i].to_string(),
        engine: engine.to_owned(),
        timing: timing.name().to_owned(),
        snapshot_every_entries: policy.snapshot_every_entries,
        keep_entries: policy.keep_entries,
        threads: THREADS,
        certificate: certificate.cloned(),
    };
    Ok(CommandLine {
        file: std::env::current_exe()?,
        args: vec![
            "raft".to_owned(),
            "member".to_owned(),
            "--config".to_owned(),
            serde_json::to_string(&config)?,
        ],
        log: home.join("log"),
    })
}

/// A connection to one Regency member.
#[derive(Debug)]
pub(crate) struct RegencyClient(Pipe);

impl RegencyClient {
    pub(crate) async fn connect(address: SocketAddr) -> std::io::Result<Self> {
        Ok(Self(Pipe::connect(address).await?))
    }

    async fn call(&self, body: &[&[u8]]) -> Result<Bytes, ClientError> {
        let mut answer = self.0.call(body).await?;
        let body = answer.split_off(answer.len().min(1));
        match answer.first() {
            Some(&verdict::DONE) => Ok(body),
            Some(&verdict::NOT_LEADER) => Err(ClientError::NotLeader),
            _ => Err(ClientError::Failed(
                String::from_utf8_lossy(&body).into_owned(),
            )),
        }
    }

    pub(crate) async fn put(&self, key: u32, value: Bytes) -> Result<(), ClientError> {
        let request = [&[op::PUT][..], &key.to_be_bytes(), &value];
        self.call(&request).await.map(drop)
    }

    /// Waits until everything committed is applied there.
    pub(crate) async fn barrier(&self) -> Result<(), ClientError> {
        self.call(&[&[op::BARRIER]]).await.map(drop)
    }

    /// The Raft status of the member.
    pub(crate) async fn status(&self) -> Result<MemberStatus, ClientError> {
        parse(&self.call(&[&[op::STATUS]]).await?)
    }

    /// Asks the leader to transfer leadership to another member.
    pub(crate) async fn transfer(&self, to: u64) -> Result<(), ClientError> {
        let request = [&[op::TRANSFER][..], &to.to_be_bytes()];
        self.call(&request).await.map(drop)
    }

    /// Has a snapshot written.
    pub(crate) async fn snapshot(&self) -> Result<SnapshotStats, ClientError> {
        parse(&self.call(&[&[op::SNAPSHOT]]).await?)
    }

    /// Has the leader make a large state.
    pub(crate) async fn fill(&self, size: StateSize) -> Result<(), ClientError> {
        let size =
            serde_json::to_vec(&size).map_err(|error| ClientError::Failed(error.to_string()))?;
        self.call(&[&[op::FILL], &size]).await.map(drop)
    }
}

fn parse<'a, T: serde::Deserialize<'a>>(json: &'a [u8]) -> Result<T, ClientError> {
    serde_json::from_slice(json).map_err(|error| ClientError::Failed(error.to_string()))
}

/// Connections to all Regency members. Writes go to the one that leads.
#[derive(Debug)]
pub(crate) struct LeaderClient {
    members: Vec<RegencyClient>,
    /// The leader as of the last attempt.
    leader: AtomicUsize,
}

/// The number of rounds over all members before a write counts as failed, and the pause after each. An election takes
/// far less time.
const ROUNDS: usize = 2_000;
const PAUSE: Duration = Duration::from_millis(2);

impl LeaderClient {
    pub(crate) fn new(members: Vec<RegencyClient>, leader: usize) -> Self {
        Self {
            members,
            leader: AtomicUsize::new(leader),
        }
    }

    /// The member in use.
    pub(crate) fn current(&self) -> &RegencyClient {
        &self.members[self.leader.load(Ordering::Relaxed)]
    }

    /// Writes a value, and moves to the next member when one is not the leader, which is safe. When a connection
    /// breaks, the outcome is unknown, and the caller must handle that.
    pub(crate) async fn put(&self, key: u32, value: Bytes) -> Result<(), ClientError> {
        for _ in 0..ROUNDS {
            for _ in 0..self.members.len() {
                let at = self.leader.load(Ordering::Relaxed);
                match self.members[at].put(key, value.clone()).await {
                    Err(ClientError::NotLeader) => self.advance_from(at),
                    Err(ClientError::Broken(broken)) => {
                        // This connection is lost permanently: later writes go to the other members.
                        self.advance_from(at);
                        return Err(broken.into());
                    }
                    other => return other,
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(ClientError::NotLeader)
    }

    fn advance_from(&self, at: usize) {
        let next = (at + 1) % self.members.len();
        // Another write may have gone on already.
        let _ = self
            .leader
            .compare_exchange(at, next, Ordering::Relaxed, Ordering::Relaxed);
    }
}
