//! Configuration of replication: node id, peers, timing, log and snapshot settings, limits.

pub use regency_log_engine::EngineKind;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use regency_rpc::Listener;
use regency_types::NodeId;

use crate::quorum::autopilot::AutopilotConfig;
use crate::timing::{Timing, TimingError};

/// Default number of snapshots kept on disk.
pub(crate) const SNAPSHOTS_KEPT: usize = 2;

/// Everything [`crate::Consensus::start`] needs.
#[derive(Debug)]
pub struct Config {
    /// Health thresholds of members, and the automatic changes that a leader may make.
    pub autopilot: AutopilotConfig,
    /// The node id of this master. It must match the data directory, and must never be reused for another directory
    /// once it was a member of a cluster.
    pub node: NodeId,
    /// Directory for log, snapshots and identity. Made when it is missing.
    pub data_dir: PathBuf,
    /// The open port for other masters.
    pub listener: Listener,
    /// Advertised host name of this master.
    pub hostname: String,
    /// This master's address for clients that need an IP address instead of the host in `peers`; `None` if unknown.
    pub ip: Option<IpAddr>,
    /// All masters of the cluster, this one included. These addresses are tried first, then those in the membership and
    /// those that the masters advertise.
    pub peers: Vec<PeerSpec>,
    /// The ports on which this master listens for clients and agents. `None` if unknown; other masters are then only
    /// ever contacted at their addresses in `peers`.
    pub listens: Option<ListenPorts>,
    /// Whether the masters in `peers` may form a new cluster. Has no effect once this directory
    /// belongs to a cluster, or when any of them does.
    pub bootstrap: bool,
    /// A unique id of this run of the process, generated at startup.
    pub process: u128,
    /// The version of Regency, for display.
    pub version: String,
    /// Timeouts for failure detection.
    pub timing: Timing,
    /// The log and its snapshots.
    pub log: LogConfig,
    /// Bounds that keep memory finite.
    pub limits: Limits,
    /// Threads that serve nothing but replication. At least 1.
    pub threads: usize,
}

/// Ports on which a master listens.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ListenPorts {
    /// For clients.
    pub http: u16,
    /// For agents.
    pub agent: u16,
}

/// One master as listed in `--peers`. All addresses are the advertised `host:port`, which need not be what the master
/// binds to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerSpec {
    /// Its node id.
    pub id: NodeId,
    /// Address for other masters.
    pub raft: String,
    /// Address for clients.
    pub http: String,
    /// Address for agents.
    pub agent: String,
}

/// The log and its snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogConfig {
    /// The engine that stores the log on disk.
    pub engine: EngineKind,
    /// Bytes of recent entries kept in memory, so that followers are served without the disk.
    pub cache_bytes_max: usize,
    /// A snapshot is written after this many entries; a large one only when the log has also grown by its size.
    pub snapshot_every_entries: u64,
    /// Entries kept before a snapshot, so that a follower that was briefly down catches up from the log.
    pub keep_entries: u64,
    /// Maximum bytes of entries in the log. Above it, a snapshot is written and the oldest entries are purged,
    /// regardless of `keep_entries`.
    pub bytes_max: u64,
    /// Most bytes of entries in one message to a follower.
    pub append_bytes_max: usize,
    /// Masters compare their states after each entry whose index is a multiple of this. The same
    /// on all of them, or they have nothing to compare.
    pub state_hash_every_entries: u64,
    /// The database of the engine `sled` is rebuilt while it is in use when its file has more than
    /// this many times the bytes of the entries in it; 0 for never.
    pub rebuild_factor: u64,
    /// Minimum file size for such a rebuild.
    pub rebuild_bytes_min: u64,
    /// Bytes that should stay free on the disk: with less, writes of clients are refused, so that
    /// votes, purges and snapshots can still be written. 0 turns that off; a disk that is really full
    /// is survived all the same.
    pub disk_reserve_bytes: u64,
    /// The highest feature level whose entries this master takes; lower than what the program supports
    /// to go through an upgrade in stages.
    pub feature_level_max: u32,
    /// Snapshots kept on disk, the newest included. At least 1; with 1, a master whose snapshot is damaged must be
    /// replaced.
    pub snapshots_kept: usize,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            engine: EngineKind::default(),
            cache_bytes_max: 32 * 1024 * 1024,
            snapshot_every_entries: 10_000,
            keep_entries: 10_000,
            bytes_max: 1024 * 1024 * 1024,
            append_bytes_max: 1024 * 1024,
            state_hash_every_entries: 1_000,
            rebuild_factor: 4,
            rebuild_bytes_min: 64 * 1024 * 1024,
            disk_reserve_bytes: 256 * 1024 * 1024,
            feature_level_max: regency_state::FEATURE_LEVEL,
            snapshots_kept: SNAPSHOTS_KEPT,
        }
    }
}

/// Bounds that keep memory finite, and times that keep callers from waiting for ever.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Largest encoded proposal in bytes.
    pub proposal_bytes_max: usize,
    /// Maximum bytes of proposals in flight; further proposals wait.
    pub in_flight_bytes_max: usize,
    /// Maximum wait for a proposal's verdict before its outcome is reported as unknown.
    pub propose_timeout: Duration,
    /// Maximum time that a proposal waits for a master that is about to lead.
    pub lease_wait: Duration,
    /// Maximum time that a read waits to be confirmed and applied.
    pub read_timeout: Duration,
    /// Maximum batches of effects buffered for a slow leader runtime before it must resync from the state.
    pub effect_batches_max: usize,
    /// Time that one group of log writes may take before a leader tries to transfer leadership. After twice that it
    /// stops serving even without a successor.
    pub disk_stall_max: Duration,
    /// Time that replication or one log write may stall before the process is aborted; `None` for no limit.
    pub stall_abort_after: Option<Duration>,
    /// Time that startup may make no progress before the process is aborted; `None` for no limit.
    pub start_abort_after: Option<Duration>,
    /// Nice value of the threads of replication, where the system permits it; one above that of the
    /// process changes nothing.
    pub raft_nice: i32,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            proposal_bytes_max: 4 * 1024 * 1024,
            in_flight_bytes_max: 64 * 1024 * 1024,
            propose_timeout: Duration::from_secs(10),
            lease_wait: Duration::from_millis(500),
            read_timeout: Duration::from_secs(5),
            effect_batches_max: 16 * 1024,
            disk_stall_max: Duration::from_secs(1),
            stall_abort_after: Some(Duration::from_secs(30)),
            start_abort_after: Some(Duration::from_secs(600)),
            raft_nice: -10,
        }
    }
}

/// An invalid or contradictory configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// This master is missing from the list of peers.
    #[error("node {0} is not in the list of peers")]
    SelfMissing(NodeId),
    /// A number is used twice in the list of peers.
    #[error("node {0} is in the list of peers more than once")]
    Duplicate(NodeId),
    /// Node ids start at 1: 0 means "no node" in messages.
    #[error("0 is not a node id")]
    Zero,
    /// Healthy masters would be considered dead.
    #[error(
        "--autopilot-last-contact-threshold {threshold:?} is not longer than two heartbeats of \
         {heartbeat:?}, and masters that are well would count as dead; make it longer"
    )]
    LastContact {
        /// As configured.
        threshold: Duration,
        /// As configured.
        heartbeat: Duration,
    },
    /// Heartbeats and election timeouts contradict each other.
    #[error(transparent)]
    Timing(#[from] TimingError),
    /// There must be at least one thread.
    #[error("replication needs at least one thread")]
    NoThreads,
    /// Without a snapshot the beginning of the log could not be purged.
    #[error("--snapshots-kept is 0; at least one snapshot has to be kept")]
    NoSnapshots,
}

impl Config {
    /// Checks what can be checked without touching disk or network.
    ///
    /// # Errors
    /// When the parts contradict each other.
    pub fn check(&self) -> Result<(), ConfigError> {
        let mut node_ids = std::collections::BTreeSet::new();
        for peer in &self.peers {
            if peer.id.0 == 0 {
                return Err(ConfigError::Zero);
            }
            if !node_ids.insert(peer.id) {
                return Err(ConfigError::Duplicate(peer.id));
            }
        }
        if !node_ids.contains(&self.node) {
            return Err(ConfigError::SelfMissing(self.node));
        }
        self.timing.check()?;
        let heartbeat = self.timing.heartbeat;
        if let Some(threshold) = self.autopilot.last_contact_threshold
            && threshold <= heartbeat * 2
        {
            return Err(ConfigError::LastContact {
                threshold,
                heartbeat,
            });
        }
        if self.threads == 0 {
            return Err(ConfigError::NoThreads);
        }
        if self.log.snapshots_kept == 0 {
            return Err(ConfigError::NoSnapshots);
        }
        Ok(())
    }

    /// Whether this master listens on the ports that it advertises.
    pub(crate) fn listens_on_advertised_ports(&self) -> bool {
        let port = |address: &str| address.rsplit_once(':')?.1.parse().ok();
        let (Some(own), Some(listens)) = (self.own(), self.listens) else {
            return false;
        };
        port(&own.http) == Some(listens.http) && port(&own.agent) == Some(listens.agent)
    }

    /// This master's own line in the list of peers; `None` when [`Self::check`] would fail.
    #[must_use]
    pub fn own(&self) -> Option<&PeerSpec> {
        self.peers.iter().find(|peer| peer.id == self.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(ids: &[u64]) -> Config {
        Config {
            node: NodeId(1),
            data_dir: PathBuf::from("unused"),
            listener: Listener::bind(([127, 0, 0, 1], 0).into()).expect("loopback"),
            hostname: "h".into(),
            ip: None,
            listens: None,
            peers: ids
                .iter()
                .map(|id| PeerSpec {
                    id: NodeId(*id),
                    raft: "h:1".into(),
                    http: "h:2".into(),
                    agent: "h:3".into(),
                })
                .collect(),
            bootstrap: false,
            process: 0,
            version: "0".into(),
            timing: Timing::default(),
            log: LogConfig::default(),
            limits: Limits::default(),
            autopilot: AutopilotConfig::default(),
            threads: 1,
        }
    }

    #[test]
    fn contradictions_are_refused() {
        assert_eq!(config(&[1, 2, 3]).check(), Ok(()));
        assert_eq!(
            config(&[2, 3]).check(),
            Err(ConfigError::SelfMissing(NodeId(1)))
        );
        assert_eq!(
            config(&[1, 2, 2]).check(),
            Err(ConfigError::Duplicate(NodeId(2)))
        );
        assert_eq!(config(&[1, 0]).check(), Err(ConfigError::Zero));
        let mut slow = config(&[1]);
        slow.timing.heartbeat = slow.timing.election_min;
        assert!(matches!(slow.check(), Err(ConfigError::Timing(_))));
        let mut hasty = config(&[1]);
        hasty.autopilot.last_contact_threshold = Some(hasty.timing.heartbeat * 2);
        let error = hasty.check().expect_err("too short");
        assert!(
            error.to_string().contains("--autopilot-last-contact"),
            "{error}"
        );
        let mut idle = config(&[1]);
        idle.threads = 0;
        assert_eq!(idle.check(), Err(ConfigError::NoThreads));
        let mut bare = config(&[1]);
        bare.log.snapshots_kept = 0;
        assert_eq!(bare.check(), Err(ConfigError::NoSnapshots));
    }
}
