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
//! The task halts the master after a fatal error, if its data directory was rolled back to an older copy, or if an
//! outdated member keeps the cluster below the floor of feature levels.

mod disk_transfer;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use regency_runtime::Clock;
use regency_state::model::MasterName;
use regency_state::{FEATURE_LEVEL_FLOOR, MasterInfo};
use regency_telemetry::ClusterEvent;
use regency_types::{NodeId, Term};
use tokio::sync::watch;

use self::disk_transfer::DiskTransfers;
use super::begin_term::BeginTermError;
use super::peer_status::PeerStatuses;
use super::session::{Session, TermStart};
use super::takeover::{ElectionObservation, Takeover, TakeoverObserver};
use crate::adaptive_timing::AdaptiveTiming;
use crate::data_dir::identity::Identity;
use crate::feature_level::OutdatedMaster;
use crate::health::{UnfitReason, Vitals, last_quorum_ack};
use crate::leadership::{LeaderContact, Leadership, Role};
use crate::metrics;
use crate::network::{Peers, RolledBack};
use crate::server_changes::ServerChanges;
use crate::state::{AppliedState, Raft};
use crate::types::StoredMembership;
use crate::uptime::now;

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

/// Ends with the term begun, or with the reason why this master can begin none.
type BeginTermFuture = Pin<Box<dyn Future<Output = Result<TermStart, BeginTermError>> + Send>>;

/// The steps from an election of this master to the start of its term.
enum TermPhase {
    NotElected,
    /// `BeginTerm` is proposed, and not applied yet.
    Beginning {
        term: u64,
        applied: BeginTermFuture,
    },
    Begun(TermStart),
}

impl TermPhase {
    fn term(&self) -> Option<u64> {
        match self {
            Self::NotElected => None,
            Self::Beginning { term, .. } => Some(*term),
            Self::Begun(start) => Some(start.term),
        }
    }

    fn term_start(&self) -> Option<TermStart> {
        match self {
            Self::Begun(start) => Some(*start),
            Self::NotElected | Self::Beginning { .. } => None,
        }
    }

    async fn wait_for_begin_term(&mut self) -> Result<TermStart, BeginTermError> {
        match self {
            Self::Beginning { applied, .. } => applied.as_mut().await,
            Self::NotElected | Self::Begun(_) => std::future::pending().await,
        }
    }
}

/// This master's part in the latest election.
struct ElectionProgress {
    phase: TermPhase,
    /// The metrics count at most one campaign in each term.
    last_campaign_term: u64,
    observer: TakeoverObserver,
    /// Looked up at the election, because `BeginTerm` replaces it in the replicated state.
    former_leader: Option<MasterName>,
    /// Which master this one replaced, and why.
    takeover: Option<Takeover>,
}

impl ElectionProgress {
    fn new(own: NodeId, timing: &AdaptiveTiming) -> Self {
        let message_delay_max = timing.configured().heartbeat;
        let leader_silence_min = timing.configured().election_min;
        Self {
            phase: TermPhase::NotElected,
            last_campaign_term: 0,
            observer: TakeoverObserver::new(own, message_delay_max, leader_silence_min),
            former_leader: None,
            takeover: None,
        }
    }

    fn note_term_begun(&mut self, start: TermStart) {
        self.phase = TermPhase::Begun(start);
        self.takeover = self
            .observer
            .takeover(self.former_leader.take(), Instant::now());
    }
}

impl TermTask {
    /// Runs until the core stops or the master halts.
    pub(crate) async fn run(self) {
        let mut core_changes = self.server_changes.clone();
        // Leases expire and failures occur without a notification, so the task also polls.
        let mut tick = tokio::time::interval(self.timing.configured().poll_interval());
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);

        let mut election = ElectionProgress::new(self.master.node, &self.timing);
        let mut disk_transfers = DiskTransfers::default();
        loop {
            let view = self.sample_core();
            self.follow_election(&view, &mut election);
            let term_start = election.phase.term_start();
            self.publish(&view, term_start, election.takeover.as_ref());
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
                    if let Err(outdated) = self.check_floor() {
                        self.halt_and_stop_core(outdated.to_string()).await;
                        break;
                    }
                }
                result = election.phase.wait_for_begin_term() => match result {
                    Ok(start) => election.note_term_begun(start),
                    Err(error) => {
                        self.halt_and_stop_core(error.to_string()).await;
                        break;
                    }
                },
            }
        }
        if let Some(reason) = self.update_metrics_and_poll_fatal_error() {
            self.halt(reason);
        }
        self.publish_stop();
    }

    /// Brings `election` up to date with the core, and proposes `BeginTerm` if this master was just elected.
    fn follow_election(&self, view: &CoreView, election: &mut ElectionProgress) {
        election.observer.observe(&self.observation(view));
        if view.campaigning && view.term > election.last_campaign_term {
            election.last_campaign_term = view.term;
            metrics::campaigned();
        }
        if let Some(term) = election.phase.term()
            && !view.is_elected_in(term)
        {
            election.phase = TermPhase::NotElected;
        }
        match election.phase {
            TermPhase::NotElected if view.elected => {
                election.former_leader = self.former_leader(view, &election.observer);
                election.phase = TermPhase::Beginning {
                    term: view.term,
                    applied: Box::pin(self.propose_begin_term(view.term)),
                };
            }
            TermPhase::NotElected | TermPhase::Beginning { .. } => {}
            TermPhase::Begun(_) => election.observer.note_fitness(view.unfit_reason),
        }
    }

    /// Finds an outdated member that was down when this master started. Once the state has reached the floor, it is
    /// that member which halts.
    fn check_floor(&self) -> Result<(), OutdatedMaster> {
        if self.states.borrow().state.feature_level() >= FEATURE_LEVEL_FLOOR {
            return Ok(());
        }
        self.peer_statuses.check_floor()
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
            && !self.contact.has_leader_stepped_down(view.term)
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
