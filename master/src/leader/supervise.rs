//! The supervisor that starts the leader's duties when this master gains leadership, and stops them when it loses it.
//!
//! A *duty* is a task that runs for one term. The *gate* tells whether this master may serve as leader. A watchdog
//! closes it even if replication is stalled.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use regency_leader_core::decline_history::DeclineHistory;
use regency_raft_store::{Consensus, Leadership};
use regency_runtime::{Clock, TaskSet};
use regency_state::State;
use regency_telemetry::ClusterEvent;
use regency_types::{ClusterId, Term};
use tokio::sync::{mpsc, watch};

use super::load::LeaderLoad;
use super::{AllocationRequests, Attachments, Duty, FrameworkStreams, Leader, LeaderConfig};
use super::{
    allocation, effects, expiry, feature_level, frameworks, liveness, maintenance,
    member_addresses, outboxes, registry_gc, restore, secrets, state_hashes, takeover,
    update_retries, weights, write_probe,
};
use crate::batcher::Batcher;
use crate::metrics;

/// The time for which a master starts no duties after one has failed. It limits the rate of restarts and of leadership
/// transfers if the duty fails each time.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// The leader at this master, while there is one.
pub(crate) type LeaderWatch = watch::Receiver<Option<Arc<Leader>>>;

/// The duties that need nothing but the leader.
fn core_duties() -> Vec<Duty> {
    vec![
        Duty::essential("allocation", allocation::run),
        Duty::essential("awaited-frameworks", frameworks::await_resubscriptions),
        Duty::essential("heartbeats", frameworks::heartbeats),
        Duty::essential("liveness", liveness::run),
        Duty::essential("maintenance", maintenance::run),
        Duty::essential("member-addresses", member_addresses::run),
        Duty::essential("outboxes", outboxes::run),
        Duty::essential("registry", registry_gc::run),
        Duty::essential("restore", restore::run),
        Duty::essential("audit", state_hashes::run),
        Duty::essential("feature-level", feature_level::run),
        Duty::essential("initial-weights", weights::run),
        Duty::essential("secrets", secrets::run),
        Duty::essential("expiry", expiry::run),
        Duty::essential("commit-probe", write_probe::run),
        Duty::essential("update-retries", update_retries::run),
    ]
}

/// Follows leadership until this master stops, and runs the built-in frameworks beside the core duties.
/// Leadership that is lost and regained starts a new [`Leader`]; it never continues the old one.
pub(crate) async fn supervise(
    batcher: Batcher,
    clock: Arc<dyn Clock>,
    config: LeaderConfig,
    framework_duties: Vec<Duty>,
    current_leader: watch::Sender<Option<Arc<Leader>>>,
) {
    let consensus = batcher.consensus();
    let mut duties = core_duties();
    duties.extend(framework_duties);
    let mut leadership = consensus.leadership();
    let mut gate = consensus.gate();
    loop {
        let latest_leadership = leadership.borrow_and_update().clone();
        // Leadership alone may be outdated: the watchdog may have closed the gate while replication was stalled.
        tokio::select! {
            () = gate.opened(), if latest_leadership.is_leader() => {
                lead(&batcher, &clock, &config, &duties, &current_leader, &mut leadership, &latest_leadership).await;
            }
            changed = leadership.changed() => if changed.is_err() { return },
        }
    }
}

/// Publishes a leader in the [`LeaderWatch`] until it is dropped. Leader, engines and watch form a reference cycle:
/// without this guard, a cancelled supervisor would leak the leader and the lock of the data directory.
struct PublishedLeader<'a>(&'a watch::Sender<Option<Arc<Leader>>>);

impl<'a> PublishedLeader<'a> {
    fn new(current_leader: &'a watch::Sender<Option<Arc<Leader>>>, leader: &Arc<Leader>) -> Self {
        current_leader.send_replace(Some(Arc::clone(leader)));
        Self(current_leader)
    }
}

impl Drop for PublishedLeader<'_> {
    fn drop(&mut self) {
        self.0.send_replace(None);
    }
}

/// Runs one term: creates the [`Leader`], starts its duties, and stops them when leadership is lost or a duty fails.
async fn lead(
    batcher: &Batcher,
    clock: &Arc<dyn Clock>,
    config: &LeaderConfig,
    duties: &[Duty],
    current_leader: &watch::Sender<Option<Arc<Leader>>>,
    leadership: &mut watch::Receiver<Leadership>,
    initial_leadership: &Leadership,
) {
    let consensus = batcher.consensus();
    // After a restore from a backup, outdated apps and jobs must be put on hold before any duty acts on them. Without a
    // restore this does nothing. After a failure, `supervise` calls this function again.
    if let Err(error) = restore::prepare(consensus).await {
        tracing::warn!(%error, "cannot prepare restored cluster; retrying");
        tokio::time::sleep(restore::PERIOD).await;
        return;
    }
    let applied_effects = consensus.effects();
    let state = consensus.state().get();
    let Some(cluster) = state.state.cluster() else {
        tracing::error!("leading without a cluster id in the state");
        let _ = leadership.changed().await;
        return;
    };
    // Unbounded, because the sender is a destructor, which cannot wait. The queue stays short: the stream of
    // a framework ends once, and the receiving duty never waits for anything else.
    let (stream_ends, stream_end_receiver) = mpsc::unbounded_channel();
    let streams = FrameworkStreams::new(stream_ends);
    let term = initial_leadership.term;
    let leader = new_leader(batcher, clock, config, &state.state, cluster, term, streams);
    // Otherwise this version of the state would stay in memory for the whole term.
    drop(state);

    // Three duties are started separately from `duties`, because each consumes a value that belongs to this term:
    // `applied_effects`, `stream_end_receiver` and `takeover`.
    let mut tasks = TaskSet::new();
    tasks.spawn_infallible(
        "effects",
        effects::run(Arc::clone(&leader), applied_effects),
    );
    tasks.spawn_infallible(
        "departures",
        frameworks::handle_stream_ends(Arc::clone(&leader), stream_end_receiver),
    );
    for duty in duties {
        duty.spawn(&leader, &mut tasks);
    }
    if let Some(takeover) = initial_leadership.takeover.clone() {
        tasks.spawn_infallible(
            "leader-change",
            takeover::run(Arc::clone(&leader), takeover),
        );
    }
    ::metrics::counter!(metrics::TERMS_LED).increment(1);
    ClusterEvent::LeaderElected {
        node: consensus.node().0,
        term: initial_leadership.term.0,
        cluster_id: cluster.to_string(),
    }
    .log();
    leader.allocation_requests.request_full_round();
    let publication = PublishedLeader::new(current_leader, &leader);

    let end = wait_for_term_end(consensus, leadership, initial_leadership, &mut tasks).await;

    // The leader is withdrawn first, so that no new request finds it while its duties stop.
    drop(publication);
    let served_seconds = leader.serving_ms() / 1000;
    leader.close();
    tasks.stop().await;
    log_step_down(consensus, initial_leadership, end, served_seconds);
    if end == TermEnd::DutyFailed {
        if let Err(error) = consensus.resign().await {
            tracing::warn!(%error, "cannot transfer leadership after a failed duty");
        }
        tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
    }
}

fn new_leader(
    batcher: &Batcher,
    clock: &Arc<dyn Clock>,
    config: &LeaderConfig,
    state: &State,
    cluster: ClusterId,
    term: Term,
    streams: FrameworkStreams,
) -> Arc<Leader> {
    let consensus = batcher.consensus();
    let began_ms = clock.monotonic_ms();
    Arc::new(Leader {
        term,
        cluster,
        consensus: consensus.clone(),
        clock: Arc::clone(clock),
        config: config.clone(),
        began_ms,
        streams,
        attachments: Attachments::default(),
        member_addresses: watch::Sender::new(member_addresses::current(consensus)),
        refused_agents: Mutex::default(),
        outboxes: Mutex::default(),
        reachable_master: watch::Sender::new(None),
        load: LeaderLoad::new(config.admission, state.n_agents(), began_ms),
        batcher: batcher.clone(),
        calls: super::call_queue::CallQueue::default(),
        held_offers: Mutex::default(),
        decline_history: Mutex::new(DeclineHistory::new(config.remembered_declines_max)),
        allocation_requests: AllocationRequests::default(),
        planner: watch::Sender::default(),
        failover: takeover::FailoverProgress::new(state, began_ms),
        has_ended: watch::Sender::new(false),
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TermEnd {
    LeadershipLost,
    DutyFailed,
}

async fn wait_for_term_end(
    consensus: &Consensus,
    leadership: &mut watch::Receiver<Leadership>,
    initial_leadership: &Leadership,
    tasks: &mut TaskSet,
) -> TermEnd {
    let mut gate = consensus.gate();
    loop {
        tokio::select! {
            // The watchdog detects this even when replication is stalled and cannot report it.
            () = gate.closed() => break,
            changed = leadership.changed() => {
                let latest_leadership = leadership.borrow_and_update().clone();
                // This master may have lost and regained leadership since the last look. `session` then differs,
                // because it counts the times that this master began to lead.
                let is_same_session = latest_leadership.session == initial_leadership.session;
                let still_leads = latest_leadership.is_leader() && is_same_session;
                if changed.is_err() || !still_leads {
                    break;
                }
            }
            Some(ended) = tasks.next_ended() => {
                // A duty never returns: this is a bug, and without its duty a leader is worse
                // than none.
                tracing::error!(%ended, "leader task ended unexpectedly; stepping down");
                return TermEnd::DutyFailed;
            }
        }
    }
    TermEnd::LeadershipLost
}

fn log_step_down(
    consensus: &Consensus,
    initial_leadership: &Leadership,
    end: TermEnd,
    served_seconds: u64,
) {
    let latest_leadership = consensus.leadership().borrow().clone();
    let has_successor = latest_leadership
        .leader
        .is_some_and(|leader| leader.node != consensus.node());
    let was_replaced = has_successor || latest_leadership.term > initial_leadership.term;
    let reason = if end == TermEnd::DutyFailed {
        "failed"
    } else if was_replaced {
        "replaced"
    } else {
        // No majority responded, or this master's disk or replication stalled.
        "unfit"
    };
    ClusterEvent::LeaderSteppedDown {
        node: consensus.node().0,
        term: initial_leadership.term.0,
        reason: reason.to_owned(),
        served_seconds,
    }
    .log();
}
