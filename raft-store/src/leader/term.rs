//! The task that begins and ends this master's terms as leader, and publishes leadership changes.
//!
//! It watches the Raft core. When this master is elected, it proposes `BeginTerm`. The master is published as leader
//! only after that entry is applied here, and only while a majority responds. That ends as soon as the core reports
//! that it was deposed, or when it has been in doubt for too long (`health`).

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

use super::peer_status::PeerStatuses;
use super::session::{Session, TermStart};
use super::takeover::{Observation, Takeover, TakeoverObserver};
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
    pub(crate) conditions: Arc<PeerStatuses>,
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
    /// It campaigns.
    campaigning: bool,
    /// The reason why this master could not serve as leader: no majority responded recently enough to rule out another
    /// election after a timeout, or its core or disk does not keep up.
    unfit: Option<UnfitReason>,
    leader: Option<u64>,
    membership: Arc<StoredMembership>,
}

/// Ends with the term begun, or with the reason why this master can begin none.
type BeginTermFuture = Pin<Box<dyn Future<Output = Result<TermStart, String>> + Send>>;

impl TermTask {
    /// Runs until the core stops.
    pub(crate) async fn run(self) {
        let mut server = self.server_changes.clone();
        // Between changes, leases run out and failures happen.
        let configured = self.timing.configured();
        let mut tick = tokio::time::interval(configured.poll_interval());
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
        let mut beginning: Option<(u64, BeginTermFuture)> = None;
        let mut begun: Option<TermStart> = None;
        let mut campaigned_in = 0;
        // The terms in which this leader found a successor for its stalled disk, and found none.
        let (mut relieved_in, mut stuck_in) = (0, 0);
        let mut next_try: Option<Instant> = None;
        let (settle, silence_min) = (configured.heartbeat, configured.election_min);
        let mut observer = TakeoverObserver::new(self.master.node, settle, silence_min);
        let (mut former, mut takeover) = (None, None);
        loop {
            let view = self.view();
            observer.observe(&self.observation(&view));
            if view.campaigning && view.term > campaigned_in {
                campaigned_in = view.term;
                metrics::campaigned();
            }
            if begun.is_some_and(|begun| !view.elected || begun.term != view.term) {
                begun = None;
            }
            if beginning
                .as_ref()
                .is_some_and(|(term, _)| !view.elected || *term != view.term)
            {
                beginning = None;
            }
            if view.elected && begun.is_none() && beginning.is_none() {
                former = self.former_leader(&view, &observer);
                beginning = Some((view.term, Box::pin(self.begin(view.term))));
            }
            if begun.is_some() {
                observer.serves(view.unfit);
            }
            self.publish(&view, begun, takeover.as_ref());
            let stalled = view.elected && self.vitals.disk_stall() > self.timing.disk_stall_max();
            let crowded = begun.is_some() && !self.conditions.has_room(self.master.node);
            if crowded && next_try.is_none_or(|at| Instant::now() >= at) {
                next_try = Some(Instant::now() + LOW_DISK_TRANSFER_INTERVAL);
                self.transfer_for_low_disk();
            }
            // Masters that share a disk stall together, and then a leader change does not help.
            let is_worse = || view.unfit.is_some() || has_follower_ahead(&self.raft);
            if stalled && relieved_in != view.term && is_worse() {
                if self.transfer_for_stalled_disk(stuck_in != view.term) {
                    relieved_in = view.term;
                } else {
                    stuck_in = view.term;
                }
            }

            tokio::select! {
                changed = server.changed() => if changed.is_err() { break },
                _ = tick.tick() => {
                    if let Some(why) = self.failure() {
                        self.halt(why);
                        break;
                    }
                    if let Some(forgotten) = self.peers.high_water.halt_reason() {
                        self.halt_and_stop_core(rolled_back(&forgotten)).await;
                        break;
                    }
                }
                ended = wait(&mut beginning) => {
                    // It must not be polled again.
                    beginning = None;
                    match ended {
                        Ok(now) => {
                            begun = Some(now);
                            takeover = observer.takeover(former.take(), Instant::now());
                        }
                        Err(why) => {
                            self.halt_and_stop_core(why).await;
                            break;
                        }
                    }
                }
            }
        }
        if let Some(why) = self.failure() {
            self.halt(why);
        }
        self.vitals.set_leading(false);
        self.gate.send_replace(false);
        self.session.send_replace(None);
        self.leadership.send_modify(|leadership| {
            leadership.role = Role::Candidate;
            leadership.leader = None;
        });
    }

    fn view(&self) -> CoreView {
        let (term, elected, campaigning, leader, membership) = {
            let server = self.raft.server_metrics();
            let server = server.borrow_watched();
            let vote = server.vote;
            let own = self.master.node.0;
            (
                vote.leader_id.term,
                server.state == ServerState::Leader
                    && vote.committed
                    && vote.leader_id.voted_for == own,
                server.state == ServerState::Candidate,
                server.current_leader,
                Arc::clone(&server.membership_config),
            )
        };
        // This task running does not prove that the core does; the core's own probe shows that.
        let acked = last_quorum_ack(&self.raft, self.master.node);
        self.vitals.quorum_answered(acked);
        if let Some(age) = acked {
            self.contact.led(age);
        }
        let unfit = self.vitals.unfit_reason(now());
        CoreView {
            term,
            elected,
            campaigning,
            unfit,
            leader,
            membership,
        }
    }

    fn observation(&self, view: &CoreView) -> Observation {
        Observation {
            now: Instant::now(),
            term: view.term,
            leader: view.leader.map(NodeId),
            campaigning: view.campaigning,
            elected: view.elected,
            heard: self.contact.last_contact(),
            loss: self.contact.loss(),
        }
    }

    /// Returns the previous leader: the last one that this master followed, unless the state records a later one.
    fn former_leader(&self, view: &CoreView, observer: &TakeoverObserver) -> Option<MasterName> {
        let recorded = self.states.borrow().state.term().cloned();
        let seen = observer.former().filter(|seen| {
            let recorded = recorded.as_ref();
            recorded.is_none_or(|recorded| recorded.term < seen.term)
        });
        if let Some(seen) = seen {
            let known = view.membership.membership().get_node(&seen.node.0);
            return Some(MasterName {
                node: seen.node,
                hostname: known.map_or_else(String::new, |known| known.hostname.clone()),
            });
        }
        recorded.map(|recorded| MasterName {
            node: recorded.master.node,
            hostname: recorded.master.hostname,
        })
    }

    fn publish(&self, view: &CoreView, begun: Option<TermStart>, takeover: Option<&Takeover>) {
        let own = self.master.node;
        let is_fit = match self.vitals.is_leading() {
            true => self.vitals.has_session(),
            false => view.unfit.is_none(),
        };
        let serving = begun.filter(|_| view.elected && is_fit);
        let node = view.leader.map(NodeId);
        let (role, leader) = match (serving, node) {
            (Some(_), _) => (Role::Leader, Some(own)),
            // A leader that has been silent for an election timeout may no longer lead.
            (None, Some(node))
                if node != own
                    && self
                        .contact
                        .age()
                        .is_some_and(|age| age <= self.timing.in_force().leader_silence_max()) =>
            {
                (Role::Follower, Some(node))
            }
            (None, _) => (Role::Candidate, None),
        };
        let leader = leader.and_then(|node| {
            let known = view.membership.membership().get_node(&node.0);
            self.peers.master_address(node, known)
        });
        if self.vitals.is_leading() != serving.is_some() {
            self.vitals.set_leading(serving.is_some());
            self.gate.send_replace(serving.is_some());
        }
        let mut serve = None;
        self.leadership.send_if_modified(|now| {
            let term = Term(view.term);
            let starts = role == Role::Leader && (now.role != role || now.term != term);
            let next = Leadership {
                term,
                role,
                session: now.session + u64::from(starts),
                leader,
                takeover: takeover.filter(|_| role == Role::Leader).cloned(),
            };
            serve = serving.map(|begun| Session {
                term,
                number: next.session,
                begun,
            });
            if *now == next {
                return false;
            }
            let leader_changed =
                now.leader.as_ref().map(|l| l.node) != next.leader.as_ref().map(|l| l.node);
            if leader_changed && next.leader.is_some() {
                metrics::leader_changed();
            }
            if next.leader.is_none()
                && let Some(silent) = now.leader_other_than(own)
                && let Some(age) = self.contact.age()
                && age >= self.timing.configured().election_min
            {
                ClusterEvent::LeaderSilent {
                    leader: silent.0,
                    term: now.term.0,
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
            *now = next;
            true
        });
        self.session.send_if_modified(|now| {
            let changed = *now != serve;
            *now = serve;
            changed
        });
    }

    /// Transfers leadership because the disk is stalled. Returns `false` if there is currently no transfer target.
    /// `news`: the stall has not been logged yet.
    fn transfer_for_stalled_disk(&self, news: bool) -> bool {
        let heir = transfer_target(&self.raft, &self.conditions, &self.timing.in_force());
        if news || heir.is_some() {
            tracing::error!(
                busy_ms = u64::try_from(self.vitals.disk_stall().as_millis()).unwrap_or(u64::MAX),
                heir = heir.map_or(0, |heir| heir.0),
                "leader disk stalled; transferring leadership"
            );
        }
        if let Some(heir) = heir {
            self.hand_over(heir);
        }
        heir.is_some()
    }

    /// Hands leadership to a voter with room on its disk, if there is one.
    fn transfer_for_low_disk(&self) {
        let heir = transfer_target(&self.raft, &self.conditions, &self.timing.in_force());
        let Some(heir) = heir.filter(|heir| self.conditions.has_room(*heir)) else {
            return;
        };
        let room = self.conditions.room(self.master.node);
        tracing::warn!(
            heir = heir.0,
            missing_bytes = room.map_or(0, |room| room.missing_bytes()),
            "leader disk full; transferring leadership"
        );
        self.hand_over(heir);
    }

    /// Because of the disk.
    fn hand_over(&self, heir: NodeId) {
        self.peers.set_transfer_reason(true);
        let raft = self.raft.clone();
        // The core itself may be blocked on the disk, so nothing else may wait for the core.
        regency_runtime::spawn(async move {
            let _ = raft.trigger().transfer_leader(heir.0).await;
        });
    }

    fn failure(&self) -> Option<String> {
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
    async fn halt_and_stop_core(&self, why: String) {
        self.halt(why);
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(%error, "Raft core failed during shutdown");
        }
    }

    fn halt(&self, why: String) {
        metrics::halted();
        ClusterEvent::MasterHalted {
            node: self.master.node.0,
            reason: why.clone(),
        }
        .log();
        self.halted.send_replace(Some(why));
    }
}

fn rolled_back(forgotten: &RolledBack) -> String {
    format!(
        "its data directory was rolled back to an older copy: {forgotten}; put the newer one back, or replace \
         this master by a new one"
    )
}

async fn wait(beginning: &mut Option<(u64, BeginTermFuture)>) -> Result<TermStart, String> {
    match beginning {
        Some((_, beginning)) => beginning.await,
        None => std::future::pending().await,
    }
}
