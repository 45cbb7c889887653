//! Configuration and start of the openraft core.

use std::sync::Arc;
use std::time::Duration;

use regency_log_engine::failpoint;
use tokio::sync::watch;

use super::error::StartError;
use crate::adaptive_timing::AdaptiveTiming;
use crate::config::{Config, LogConfig};
use crate::data_dir::identity::Identity;
use crate::log::LogStore;
use crate::log_bound::RetentionLimits;
use crate::network::{AppendPacer, PeerGate, PeerNetworks, Peers};
use crate::snapshot::OutgoingSnapshots;
use crate::state::{AppliedState, Raft, StateMachine};
use crate::timing::Timing;

pub(super) fn build_openraft_config(
    timing: &Timing,
    log: &LogConfig,
) -> Result<openraft::Config, StartError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    // openraft uses these only as timeouts: for an answer to a vote, and for its lease. When to send heartbeats
    // and when to campaign is decided by `ticker`. The timing may adapt at run time, so openraft gets the longest.
    let timing = timing.ceiling();
    openraft::Config {
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        cluster_name: "regency".to_owned(),
        heartbeat_interval: ms(timing.heartbeat),
        election_timeout_min: ms(timing.election_min),
        election_timeout_max: ms(timing.election_max),
        max_payload_entries: 1024,
        snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(log.snapshot_every_entries.max(1)),
        // What is in a snapshot is removed from the log by `LogPurger`.
        max_in_snapshot_log_to_keep: u64::MAX,
        quorum_loss_probe_interval: None,
        // A follower may vote before the leader's lease has expired (docs/adr/0012), so no read may rely on a lease.
        enable_local_lease_read: Some(false),
        enable_relaxed_read: Some(false),
        enable_pre_vote: Some(true),
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        backoff: Some("20ms 40ms ..500ms".to_owned()),
        ..openraft::Config::default()
    }
    .validate()
    .map_err(|error| StartError::Core(error.to_string()))
}

pub(super) fn retention_limits(log: &LogConfig) -> RetentionLimits {
    // Crash tests and the simulator need frequent purges.
    let purges_often = failpoint::small_limits_enabled() || regency_runtime::simulated();
    RetentionLimits {
        keep_entries: log.keep_entries,
        purge_entries_min: if purges_often { 16 } else { 256 },
        bytes_max: log.bytes_max,
    }
}

/// Builds the network through which the core reaches the other masters.
pub(super) fn networks(
    config: &Config,
    identity: &Arc<Identity>,
    states: watch::Receiver<Arc<AppliedState>>,
    outgoing: &Arc<OutgoingSnapshots>,
    timing: &Arc<AdaptiveTiming>,
) -> PeerNetworks {
    PeerNetworks {
        gate: Arc::new(PeerGate::new(Arc::clone(identity), states)),
        peers: Arc::new(Peers::new(&config.peers, config.listener.tls().clone())),
        timing: Arc::clone(timing),
        outgoing: Arc::clone(outgoing),
        pacer: Arc::new(AppendPacer::default()),
    }
}

/// Starts the core. Before it takes part in anything, it applies what it knows to be committed.
pub(super) async fn start(
    config: &Config,
    openraft_config: openraft::Config,
    networks: PeerNetworks,
    log: LogStore,
    machine: StateMachine,
) -> Result<Raft, StartError> {
    let pacer = Arc::clone(&networks.pacer);
    let raft = Raft::build(
        config.node.0,
        Arc::new(openraft_config),
        networks,
        log,
        machine,
    )
    .await
    .map_err(|error| StartError::Core(error.to_string()))?;
    pacer.set_metrics_source(raft.metrics());
    raft.run();
    Ok(raft)
}
