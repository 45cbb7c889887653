//! The task that begins and ends this master's terms as leader, and publishes leadership changes.
//!
//! The task watches openraft's *core*, the task that runs the Raft protocol. When this master is elected, it proposes
//! the log entry `BeginTerm`. The master is published as leader only after that entry is applied here. It stops being
//! published as soon as the core reports that it was deposed, or when the watchdog (in `health`) has found it *unfit*
//! for too long: no majority responds, or its core or disk does not keep up.
//!
//! Each uninterrupted period in which the master is published as leader is a *session*. A term can have several
//! sessions, if an unfit leader recovers before another master is elected.
//!
//! The task can also end a term itself, in two ways. It transfers leadership to another master when the leader's disk
//! is stalled or low on space. It halts the master after a fatal error, or if the data directory turns out to have been
//! rolled back to an older copy.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use regency_runtime::Clock;
use regency_state::MasterInfo;
use regency_state::model::MasterName;
use regency_telemetry::ClusterEvent;
use regency_types::{NodeId, Term};
use tokio::sync::watch;

use super::begin_term::BeginTermError;
use super::peer_status::PeerStatuses;
use super::session::{Session, TermStart};
use super::takeover::{ElectionObservation, Takeover, TakeoverObserver};
use super::transfer_target::{has_follower_ahead, transfer_target};
use crate::adaptive_timing::AdaptiveTiming;
use crate::data_dir::identity::Identity;
use crate::health::{UnfitReason, Vitals, last_quorum_ack};
use crate::leadership::{LeaderContact, Leadership, Role};
use crate::metrics;
use crate::network::{Peers, RolledBack};
use crate::server_changes::ServerChanges;
use crate::state::{AppliedState, Raft};
use crate::types::StoredMembership;
use crate::uptime::now;

/// Interval at which a leader that is low on disk space tries to transfer leadership.
const LOW_DISK_TRANSFER_INTERVAL: Duration = Duration::from_secs(2);

/// The task that follows the Raft core and publishes this master's leadership.
pub(crate) struct TermTask {
    pub(crate) raft: Raft,
    pub(crate) server_changes: ServerChanges,
    pub(crate) identity: Arc<Identity>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) contact: Arc<LeaderContact>,
    pub(crate) vitals: Arc<Vitals>,
    /// The serving gate that client handlers check; closed before the end of a term is published.
    pub(crate) gate: watch::Sender<bool>,
    pub(crate) peer_statuses: Arc<PeerStatuses>,
    pub(crate) states: watch::Receiver<Arc<AppliedState>>,
    pub(crate) master: MasterInfo,
    pub(crate) timing: Arc<AdaptiveTiming>,
    pub(crate) leadership: watch::Sender<Leadership>,
    pub(crate) session: watch::Sender<Option<Session>>,
    pub(crate) halted: watch::Sender<Option<String>>,
}

/// The state of the Raft core at one moment.
struct CoreView {
    term: u64,
    /// Whether this master was elected in `term`, and no other master since.
    elected: bool,
    /// Whether this master is a candidate.
    campaigning: bool,
    /// The reason why this master could not serve as leader: no majority responded recently enough to rule out another
    /// election after a timeout, or its core or disk does not keep up.
    unfit_reason: Option<UnfitReason>,
    leader: Option<u64>,
    membership: Arc<StoredMembership>,
}

impl CoreView {
    fn is_elected_in(&self, term: u64) -> bool {
        self.elected && self.term == term
    }
}

/// The past attempts to transfer leadership because of the disk, which limit further attempts and their log messages.
#[derive(Default)]
struct DiskTransfers {
    /// The last term in which a disk stall led to a transfer.
    transferred_term: u64,
    /// The last term in which a disk stall found no transfer target.
    no_target_term: u64,
    /// The earliest time for the next attempt because of low disk space.
    next_attempt_at: Option<Instant>,
}

impl DiskTransfers {
    fn is_attempt_due(&self) -> bool {
        self.next_attempt_at.is_none_or(|at| Instant::now() >= at)
    }
}

/// Ends with the term begun, or with the reason why this master can begin none.
type BeginTermFuture = Pin<Box<dyn Future<Output = Result<TermStart, BeginTermError>> + Send>>;

/// A proposal of `BeginTerm` that is not applied yet.
struct PendingBegin {
    term: u64,
    applied: BeginTermFuture,
}

impl TermTask {
    /// Runs until the core stops or the master halts.
    ///
    /// Each pass of the loop samples the core, proposes `BeginTerm` if this master was just elected, publishes the
    /// leadership and checks the disk. It then waits until the core changes, the timer ticks or `BeginTerm` is applied.
    pub(crate) async fn run(self) {
        let mut core_changes = self.server_changes.clone();
        // Leases expire and failures occur without a notification, so the task also polls.
        let configured = self.timing.configured();
        let mut tick = tokio::time::interval(configured.poll_interval());
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);

        // An election sets `pending_begin`. Once its entry is applied, `term_start` is set instead.
        let mut pending_begin: Option<PendingBegin> = None;
        let mut term_start: Option<TermStart> = None;
        // The metrics count at most one campaign in each term.
        let mut last_campaign_term = 0;
        let mut disk_transfers = DiskTransfers::default();

        // A new leader publishes a *takeover*: which master it replaced, and why. The observer follows each election to
        // find that out. It assumes that a leader's messages can still arrive for one heartbeat interval after its
        // connection broke, and regards a leader as silent after the shortest election timeout.
        let message_delay_max = configured.heartbeat;
        let leader_silence_min = configured.election_min;
        let mut observer =
            TakeoverObserver::new(self.master.node, message_delay_max, leader_silence_min);
        // The former leader is looked up at the election, because `BeginTerm` replaces it in the replicated state. It
        // becomes part of the takeover once that entry is applied.
        let mut former_leader = None;
        let mut takeover = None;
        loop {
            let view = self.sample_core();
            observer.observe(&self.observation(&view));
            if view.campaigning && view.term > last_campaign_term {
                last_campaign_term = view.term;
                metrics::campaigned();
            }
            // Forget a term in which this master is no longer the elected leader.
            term_start = term_start.filter(|start| view.is_elected_in(start.term));
            pending_begin = pending_begin.filter(|pending| view.is_elected_in(pending.term));
            let is_newly_elected = view.elected && term_start.is_none() && pending_begin.is_none();
            if is_newly_elected {
                former_leader = self.former_leader(&view, &observer);
                pending_begin = Some(PendingBegin {
                    term: view.term,
                    applied: Box::pin(self.propose_begin_term(view.term)),
                });
            }
            if term_start.is_some() {
                observer.note_fitness(view.unfit_reason);
            }
            self.publish(&view, term_start, takeover.as_ref());
            self.transfer_if_disk_is_unfit(&view, term_start, &mut disk_transfers);

            tokio::select! {
                changed = core_changes.changed() => if changed.is_err() { break },
                _ = tick.tick() => {
                    if let Some(reason) = self.update_metrics_and_poll_fatal_error() {
                        self.halt(reason);
                        break;
                    }
                    // A peer remembers a later vote or entry of this master than its disk now has.
                    if let Some(rollback) = self.peers.high_water.halt_reason() {
                        self.halt_and_stop_core(rollback_message(&rollback)).await;
                        break;
                    }
                }
                result = wait_for_begin_term(&mut pending_begin) => {
                    // A completed future must not be polled again.
                    pending_begin = None;
                    match result {
                        Ok(start) => {
                            term_start = Some(start);
                            takeover = observer.takeover(former_leader.take(), Instant::now());
                        }
                        Err(error) => {
                            self.halt_and_stop_core(error.to_string()).await;
                            break;
                        }
                    }
                }
            }
        }
        if let Some(reason) = self.update_metrics_and_poll_fatal_error() {
            self.halt(reason);
        }
        self.publish_stop();
    }

    fn publish_stop(&self) {
        self.vitals.set_leading(false);
        self.gate.send_replace(false);
        self.session.send_replace(None);
        self.leadership.send_modify(|leadership| {
            leadership.role = Role::Candidate;
            leadership.leader = None;
        });
    }

    /// Samples the core, and records the age of the last quorum acknowledgement in the health signals.
    fn sample_core(&self) -> CoreView {
        let server = self.raft.server_metrics().borrow_watched().clone();
        let vote = server.vote;
        let ack_age = last_quorum_ack(&self.raft, self.master.node);
        self.vitals.note_quorum_ack(ack_age);
        if let Some(age) = ack_age {
            self.contact.note_quorum_ack(age);
        }
        let unfit_reason = self.vitals.unfit_reason(now());
        CoreView {
            term: vote.leader_id.term,
            elected: server.state == ServerState::Leader
                && vote.committed
                && vote.leader_id.voted_for == self.master.node.0,
            campaigning: server.state == ServerState::Candidate,
            unfit_reason,
            leader: server.current_leader,
            membership: server.membership_config,
        }
    }

    fn observation(&self, view: &CoreView) -> ElectionObservation {
        ElectionObservation {
            now: Instant::now(),
            term: view.term,
            leader: view.leader.map(NodeId),
            campaigning: view.campaigning,
            elected: view.elected,
            last_contact: self.contact.last_contact(),
            loss: self.contact.loss(),
        }
    }

    /// Returns the previous leader: the last one that this master followed, unless the state records a later one.
    fn former_leader(&self, view: &CoreView, observer: &TakeoverObserver) -> Option<MasterName> {
        let recorded = self.states.borrow().state.term().cloned();
        let observed = observer.previous_leader().filter(|observed| {
            let recorded = recorded.as_ref();
            recorded.is_none_or(|recorded| recorded.term < observed.term)
        });
        if let Some(observed) = observed {
            let info = view.membership.membership().get_node(&observed.node.0);
            return Some(MasterName {
                node: observed.node,
                hostname: info.map_or_else(String::new, |info| info.hostname.clone()),
            });
        }
        recorded.map(|recorded| MasterName {
            node: recorded.master.node,
            hostname: recorded.master.hostname,
        })
    }

    /// Derives this master's role from `view`, and publishes it to the serving gate, the leadership and the session.
    fn publish(&self, view: &CoreView, term_start: Option<TermStart>, takeover: Option<&Takeover>) {
        let own = self.master.node;
        let is_fit = self.may_hold_session(view);
        let serving = term_start.filter(|_| view.elected && is_fit);
        let (role, leader_node) = if serving.is_some() {
            (Role::Leader, Some(own))
        } else if let Some(node) = view.leader.map(NodeId)
            && node != own
            && self.has_recent_leader_contact()
        {
            (Role::Follower, Some(node))
        } else {
            // This includes a follower whose leader has been silent for an election timeout, and may no longer lead.
            (Role::Candidate, None)
        };
        let leader = leader_node.and_then(|node| {
            let info = view.membership.membership().get_node(&node.0);
            self.peers.master_address(node, info)
        });
        if self.vitals.is_leading() != serving.is_some() {
            self.vitals.set_leading(serving.is_some());
            self.gate.send_replace(serving.is_some());
        }
        // The session's number follows from the leadership that was published last. The closure has that value, so it
        // also builds the session, which is published on its own channel afterwards.
        let mut session = None;
        self.leadership.send_if_modified(|current| {
            let term = Term(view.term);
            let starts_session =
                role == Role::Leader && (current.role != role || current.term != term);
            let next = Leadership {
                term,
                role,
                session: current.session + u64::from(starts_session),
                leader,
                takeover: takeover.filter(|_| role == Role::Leader).cloned(),
            };
            session = serving.map(|term_start| Session {
                term,
                number: next.session,
                term_start,
            });
            if *current == next {
                return false;
            }
            self.report_change(current, &next);
            *current = next;
            true
        });
        self.session.send_if_modified(|current| {
            let changed = *current != session;
            *current = session;
            changed
        });
    }

    /// A session begins only on a fit master. It survives a short time of unfitness, and ends when the watchdog makes
    /// the master step down.
    fn may_hold_session(&self, view: &CoreView) -> bool {
        let is_published_as_leader = self.vitals.is_leading();
        if is_published_as_leader {
            // This stays true until the watchdog makes the master step down.
            self.vitals.has_session()
        } else {
            view.unfit_reason.is_none()
        }
    }

    fn has_recent_leader_contact(&self) -> bool {
        self.contact
            .time_since_last()
            .is_some_and(|age| age <= self.timing.in_force().leader_silence_max())
    }

    /// Logs a change of the leadership, and updates its metrics.
    fn report_change(&self, current: &Leadership, next: &Leadership) {
        let leader_changed = current.leader.as_ref().map(|leader| leader.node)
            != next.leader.as_ref().map(|leader| leader.node);
        if leader_changed && next.leader.is_some() {
            metrics::leader_changed();
        }
        if next.leader.is_none()
            && let Some(silent_leader) = current.leader_other_than(self.master.node)
            && let Some(age) = self.contact.time_since_last()
            && age >= self.timing.configured().election_min
        {
            ClusterEvent::LeaderSilent {
                leader: silent_leader.0,
                term: current.term.0,
                silent_ms: u64::try_from(age.as_millis()).unwrap_or(u64::MAX),
            }
            .log();
        }
        tracing::info!(
            term = next.term.0,
            role = %next.role,
            leader = next.leader.as_ref().map_or(0, |leader| leader.node.0),
            session = next.session,
            "leadership changed"
        );
        metrics::leadership(next.term.0, next.is_leader());
    }

    /// Tries to transfer leadership if this leader's disk is low on space or stalled.
    fn transfer_if_disk_is_unfit(
        &self,
        view: &CoreView,
        term_start: Option<TermStart>,
        transfers: &mut DiskTransfers,
    ) {
        let is_disk_stalled =
            view.elected && self.vitals.disk_stall() > self.timing.disk_stall_max();
        let is_disk_low =
            term_start.is_some() && !self.peer_statuses.has_disk_space(self.master.node);
        if is_disk_low && transfers.is_attempt_due() {
            transfers.next_attempt_at = Some(Instant::now() + LOW_DISK_TRANSFER_INTERVAL);
            self.transfer_for_low_disk();
        }
        // Masters that share a disk stall together. So a leader that can still serve hands over only if a follower has
        // written more of the log than it has.
        let would_transfer_help = || view.unfit_reason.is_some() || has_follower_ahead(&self.raft);
        let has_transferred_in_term = transfers.transferred_term == view.term;
        if is_disk_stalled && !has_transferred_in_term && would_transfer_help() {
            let is_new_stall = transfers.no_target_term != view.term;
            let has_found_target = self.transfer_for_stalled_disk(is_new_stall);
            if has_found_target {
                transfers.transferred_term = view.term;
            } else {
                transfers.no_target_term = view.term;
            }
        }
    }

    /// Transfers leadership because the disk is stalled. Returns `false` if there is currently no transfer target.
    /// `is_new_stall`: the stall has not been logged yet.
    fn transfer_for_stalled_disk(&self, is_new_stall: bool) -> bool {
        let target = transfer_target(&self.raft, &self.peer_statuses, &self.timing.in_force());
        if is_new_stall || target.is_some() {
            tracing::error!(
                busy_ms = u64::try_from(self.vitals.disk_stall().as_millis()).unwrap_or(u64::MAX),
                heir = target.map_or(0, |target| target.0),
                "leader disk stalled; transferring leadership"
            );
        }
        if let Some(target) = target {
            self.hand_over(target);
        }
        target.is_some()
    }

    /// Transfers leadership to a voter with enough disk space, if there is one.
    fn transfer_for_low_disk(&self) {
        let target = transfer_target(&self.raft, &self.peer_statuses, &self.timing.in_force());
        let Some(target) = target.filter(|target| self.peer_statuses.has_disk_space(*target))
        else {
            return;
        };
        let disk_space = self.peer_statuses.disk_space(self.master.node);
        tracing::warn!(
            heir = target.0,
            missing_bytes = disk_space.map_or(0, |disk_space| disk_space.missing_bytes()),
            "leader disk full; transferring leadership"
        );
        self.hand_over(target);
    }

    /// Starts a leadership transfer with the disk as its reason.
    fn hand_over(&self, target: NodeId) {
        self.peers.set_leaves_because_of_disk(true);
        let raft = self.raft.clone();
        // The core itself may be blocked on the disk, so nothing else may wait for the core.
        regency_runtime::spawn(async move {
            let _ = raft.trigger().transfer_leader(target.0).await;
        });
    }

    /// Updates the metrics of the log indexes, and returns the fatal error of the core, if any. openraft reports both
    /// in the same value.
    fn update_metrics_and_poll_fatal_error(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics::indexes(
            metrics.last_log_index,
            metrics.last_applied.map(|at| at.index),
        );
        match &metrics.running_state {
            Ok(()) | Err(Fatal::Stopped) => None,
            Err(fatal) => Some(fatal.to_string()),
        }
    }

    /// Halts and stops the core: as long as the core leads, no other master is elected.
    async fn halt_and_stop_core(&self, reason: String) {
        self.halt(reason);
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "Raft core failed during shutdown");
        }
    }

    fn halt(&self, reason: String) {
        metrics::halted();
        ClusterEvent::MasterHalted {
            node: self.master.node.0,
            reason: reason.clone(),
        }
        .log();
        self.halted.send_replace(Some(reason));
    }
}

fn rollback_message(rollback: &RolledBack) -> String {
    format!(
        "its data directory was rolled back to an older copy: {rollback}; put the newer one back, or replace \
         this master by a new one"
    )
}

async fn wait_for_begin_term(
    pending_begin: &mut Option<PendingBegin>,
) -> Result<TermStart, BeginTermError> {
    match pending_begin {
        Some(pending) => pending.applied.as_mut().await,
        None => std::future::pending().await,
    }
}
