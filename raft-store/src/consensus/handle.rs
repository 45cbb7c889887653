//! The [`Consensus`] handle and its accessors: leadership, applied state, timing, disk space.
//!
//! The *timing* is the set of Raft's intervals and timeouts. It is *stretched*, which means lengthened, while the
//! masters are too slow for it. A *fast election* starts as soon as the leader seems dead, ahead of the election timer.
//! *Effects* are what an applied entry asks the leader to do, such as to send an event.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use regency_runtime::Clock;
use regency_state::model::RestoreKind;
use regency_types::{ClusterId, ClusterTime, Incarnation, NodeId};
use tokio::sync::{Semaphore, watch};

use crate::adaptive_timing::{AdaptiveTiming, StretchCause};
use crate::config::Limits;
use crate::data_dir::identity::Identity;
use crate::disk::{DiskMonitor, DiskSpace};
use crate::health::{ServingGate, Watchdog, last_quorum_ack};
use crate::leader::{ConfigMismatches, PeerStatuses, ReadIndex, Session};
use crate::leadership::{LeaderContact, Leadership};
use crate::log::{LogGauge, WriterHandle};
use crate::network::{PeerNetworks, Peers};
use crate::quorum::autopilot::{AutopilotConfig, HealthHistory};
use crate::snapshot::{OutgoingSnapshots, SnapshotProgress, SnapshotStore};
use crate::state::{
    CommitAge, EffectReceiver, EffectSink, EntryReceiver, EntrySink, Raft, StateAudit, StateReader,
};
use crate::timing::Timing;
use crate::types::Member;

/// The handle of this master's Raft node. Cheap to clone; all clones are the same master. When the last one is dropped,
/// the master stops immediately, as in a crash; see [`Self::shutdown`] for a graceful stop.
#[derive(Clone)]
pub struct Consensus {
    pub(crate) inner: Arc<ConsensusInner>,
}

/// The components that all clones of [`Consensus`] share.
pub(crate) struct ConsensusInner {
    pub(crate) raft: Raft,
    pub(crate) identity: Arc<Identity>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) networks: PeerNetworks,
    pub(crate) read_index: ReadIndex,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) timing: Arc<AdaptiveTiming>,
    pub(crate) limits: Limits,
    /// Limits the bytes of proposals in flight.
    pub(crate) in_flight: Arc<Semaphore>,
    /// Number of proposals without a verdict yet.
    pub(crate) proposals: Arc<AtomicUsize>,
    pub(crate) log: LogGauge,
    /// Time taken to read the log and the newest snapshot.
    pub(crate) startup_read_time: Duration,
    pub(crate) leadership: watch::Receiver<Leadership>,
    /// The current period in which this master leads and serves, if there is one.
    pub(crate) session: watch::Receiver<Option<Session>>,
    /// The reason why this master stopped after a failure, once it has.
    pub(crate) halted: watch::Receiver<Option<String>>,
    pub(crate) states: StateReader,
    pub(crate) effects: EffectSink,
    /// Sends the state after each applied entry to the subscriber of [`Consensus::entries`].
    pub(crate) entries: EntrySink,
    /// When this master last had contact with the leader, and when it last had all committed entries.
    pub(crate) contact: Arc<LeaderContact>,
    /// When this master applied its newest entry.
    pub(crate) commit_age: Arc<CommitAge>,
    /// Compares this master's state digests with those of the other members.
    pub(crate) audit: Arc<StateAudit>,
    pub(crate) autopilot: AutopilotConfig,
    pub(crate) health_history: Mutex<HealthHistory>,
    pub(crate) mismatches: Arc<ConfigMismatches>,
    pub(crate) peer_statuses: Arc<PeerStatuses>,
    /// The newest snapshot, and the snapshots that are being sent to other masters.
    pub(crate) outgoing: Arc<OutgoingSnapshots>,
    pub(crate) snapshots: SnapshotStore,
    pub(crate) disk_monitor: Arc<DiskMonitor>,
    /// The handle with which to wait for the end of the thread that writes the log.
    pub(crate) writer: Arc<WriterHandle>,
    pub(crate) stop_server: watch::Sender<bool>,
    pub(crate) gate: ServingGate,
    /// Dropped before the runtime, or it would mistake the runtime's shutdown for a stall.
    pub(crate) watchdog: Mutex<Option<Watchdog>>,
    /// Everything of replication runs here, on threads of its own, so that no load of the rest of
    /// the program delays a heartbeat.
    pub(crate) runtime: Mutex<Option<tokio::runtime::Runtime>>,
}

impl ConsensusInner {
    pub(super) fn take_watchdog(&self) -> Option<Watchdog> {
        self.watchdog
            .lock()
            .unwrap_or_else(|e| e.into_inner())
            .take()
    }
}

impl Drop for ConsensusInner {
    fn drop(&mut self) {
        drop(self.take_watchdog());
        self.disk_monitor.close();
        let runtime = self.runtime.get_mut().unwrap_or_else(|e| e.into_inner());
        if let Some(runtime) = runtime.take() {
            // May be called on a runtime's thread, where waiting is forbidden.
            runtime.shutdown_background();
        }
    }
}

impl std::fmt::Debug for Consensus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consensus")
            .field("member", &self.inner.identity.member())
            .finish_non_exhaustive()
    }
}

impl Consensus {
    pub(super) fn halt_reason(&self) -> String {
        let halted = self.inner.halted.borrow();
        halted
            .clone()
            .unwrap_or_else(|| "it was shut down".to_owned())
    }

    /// Returns a receiver of the current leadership and every change to it.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Whether this master holds a connection to the leader that breaks if the leader dies. False briefly after an
    /// election or a start, and always without fast elections: then only silence reveals a dead leader.
    #[must_use]
    pub fn watches_leader_connection(&self) -> bool {
        self.inner.contact.is_connection_watched()
    }

    /// The gate to check before each response that only a leader may send.
    #[must_use]
    pub fn gate(&self) -> ServingGate {
        self.inner.gate.clone()
    }

    /// The applied state.
    #[must_use]
    pub fn state(&self) -> StateReader {
        self.inner.states.clone()
    }

    /// Subscribes to the effects of entries applied from now on. Call it when a leader session begins, before scanning
    /// the state.
    #[must_use]
    pub fn effects(&self) -> EffectReceiver {
        self.inner.effects.subscribe()
    }

    /// Subscribes to the state after each entry applied from now on, with a queue of `waiting_max`. A new subscription
    /// replaces the previous one.
    #[must_use]
    pub fn entries(&self, waiting_max: usize) -> EntryReceiver {
        self.inner.entries.subscribe(waiting_max)
    }

    /// This master's node id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.inner.identity.member().node
    }

    /// The identity of this master's data directory.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.inner.identity.member().incarnation
    }

    /// The cluster this master belongs to, once it does.
    #[must_use]
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.inner.identity.cluster()
    }

    /// How this master's data directory was made, if it was restored or recovered.
    #[must_use]
    pub fn restore_kind(&self) -> RestoreKind {
        self.inner.identity.restore_kind
    }

    /// As serving leader: the time a proposal would be stamped with now.
    #[must_use]
    pub fn cluster_time(&self) -> Option<ClusterTime> {
        let session = *self.inner.session.borrow();
        session.map(|session| session.now(self.inner.clock.as_ref()))
    }

    /// As leader: the age of the newest message that a majority acknowledged. `None` on other masters, and before the
    /// first acknowledgement. Grows without bound on a partitioned leader.
    #[must_use]
    pub fn last_quorum_ack(&self) -> Option<Duration> {
        last_quorum_ack(&self.inner.raft, self.node())
    }

    /// Returns the maximum age of the applied state: it contains everything committed anywhere before then. On a
    /// leader, the time since a majority last confirmed it; on other masters, the time since they last had everything
    /// that their leader knew to be committed. `None` until that has happened once since startup.
    ///
    /// A leader cut off from the majority is followed until it steps down. The state of a master that hears only that
    /// leader may be older than reported by that much time.
    #[must_use]
    pub fn staleness(&self) -> Option<Duration> {
        let since_caught_up = || self.inner.contact.staleness(self.state().get().index);
        self.last_quorum_ack().or_else(since_caught_up)
    }

    /// Returns the time since the last contact with a leader; `None` if there was none since this process started.
    #[must_use]
    pub fn last_leader_contact(&self) -> Option<Duration> {
        self.inner.contact.time_since_last()
    }

    /// Waits until this master halts because of a failure, and returns the reason. Never completes otherwise.
    pub async fn halted(&self) -> String {
        let mut halted = self.inner.halted.clone();
        match halted.wait_for(Option::is_some).await {
            Ok(reason) => reason.clone().unwrap_or_default(),
            // Shut down, not halted.
            Err(_) => std::future::pending().await,
        }
    }

    /// The configured timing.
    #[must_use]
    pub fn timing(&self) -> Timing {
        self.inner.timing.configured()
    }

    /// The current timing: the configured one, possibly stretched.
    #[must_use]
    pub fn timing_in_force(&self) -> Timing {
        self.inner.timing.in_force()
    }

    /// Returns why the timing in force is stretched, if it is.
    #[must_use]
    pub fn stretch_cause(&self) -> Option<StretchCause> {
        self.inner.timing.cause()
    }

    /// Returns the silence after which this master starts a fast election; `None` if only the election timer applies.
    #[must_use]
    pub fn silence_timeout(&self) -> Option<Duration> {
        self.inner.timing.silence_timeout()
    }

    /// Returns the timing of waits that include a sync of the log, such as those for votes.
    #[must_use]
    pub fn vote_timing(&self) -> Timing {
        self.inner.timing.for_log_syncs()
    }

    /// Returns why [`Self::vote_timing`] is stretched, if it is.
    #[must_use]
    pub fn vote_stretch_cause(&self) -> Option<StretchCause> {
        self.inner.timing.vote_cause()
    }

    /// Returns the members whose last reported timing differs from this master's. All should have the same.
    #[must_use]
    pub fn timing_disagreements(&self) -> BTreeMap<NodeId, Timing> {
        self.inner.mismatches.timing.get()
    }

    /// The members whose `--state-hash-every-entries` differs from this master's, with their values. Their states are
    /// rarely or never compared.
    #[must_use]
    pub fn state_hash_disagreements(&self) -> BTreeMap<NodeId, u64> {
        self.inner.mismatches.state_hash_every_entries.get()
    }

    /// Triggers a snapshot regardless of the policy. Returns immediately.
    pub async fn snapshot(&self) {
        // The snapshot of a large state would otherwise be deferred until the log has grown enough.
        self.inner.outgoing.schedule.forbid_next_deferral();
        // An error means that the core stopped, which `halted` reports.
        let _ = self.inner.raft.trigger().snapshot().await;
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.inner.raft
    }

    /// Returns a member's disk space. The leader knows it for all members that report it, other masters only for
    /// themselves.
    #[must_use]
    pub fn disk_space(&self, node: NodeId) -> Option<DiskSpace> {
        self.inner.peer_statuses.disk_space(node)
    }

    pub(crate) fn peer_statuses(&self) -> &PeerStatuses {
        &self.inner.peer_statuses
    }

    /// As leader: the progress of the snapshot transfer to a member.
    #[must_use]
    pub fn snapshot_sending(&self, node: NodeId) -> Option<SnapshotProgress> {
        self.inner.outgoing.progress(node)
    }

    pub(crate) fn outgoing(&self) -> &OutgoingSnapshots {
        &self.inner.outgoing
    }

    pub(crate) fn commit_age(&self) -> &CommitAge {
        &self.inner.commit_age
    }

    pub(crate) fn audit(&self) -> &StateAudit {
        &self.inner.audit
    }

    pub(crate) fn autopilot_config(&self) -> &AutopilotConfig {
        &self.inner.autopilot
    }

    pub(crate) fn health_history(&self) -> MutexGuard<'_, HealthHistory> {
        self.inner
            .health_history
            .lock()
            .unwrap_or_else(|e| e.into_inner())
    }

    pub(crate) fn networks(&self) -> &PeerNetworks {
        &self.inner.networks
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.inner.peers
    }

    pub(crate) fn member(&self) -> Member {
        self.inner.identity.member()
    }
}
