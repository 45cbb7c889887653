//! Prometheus metrics of replication: proposals, log, snapshots, elections, disk space, and the *autopilot*, with which
//! the leader watches the health of the members and changes the membership on its own.
//!
//! The catalogue declares the metrics. The rest of the crate calls the functions below it to record a value or to count
//! an event. A gauge whose value is unknown, or no longer applies, is set to NaN.

pub use regency_log_engine::metrics::METRICS as LOG_METRICS;

use std::collections::BTreeSet;
use std::time::Duration;

use metrics::{counter, gauge, histogram};
use regency_telemetry::RecentDurations;
use regency_types::NodeId;

use crate::quorum::decide::QuorumHealth;
use crate::quorum::member_problem::MemberProblem;

/// The newest times from a proposal to its result.
pub static LAST_COMMITS: RecentDurations = RecentDurations::new();

const OUTCOME: &str = "outcome";
const REASON: &str = "reason";
const DIRECTION: &str = "direction";
const EVENT: &str = "event";
const STEP: &str = "step";
/// The node id of another master.
const PEER: &str = "peer";
/// The node id of a member, this master included.
const NODE: &str = "node";

/// The reasons of a write outage.
const OUTAGES: [&str; 4] = ["no_room", "states_differ", "no_leader", "no_commits"];

// An entry gives the metric's name, kind, scope and labels, with the values of a label if they are known in advance.
// Its doc comment is the published help text.
//
// A `Gauge` is absent until it is first set, whereas `FromZero` is a gauge that begins at 0. With the scope `Process`,
// each master reports its own value; with `Leader`, only the leader knows the value.
regency_telemetry::catalogue! {
    /// All of them, without [`LOG_METRICS`].
    pub const METRICS;

    /// The highest term this master knows.
    TERM = "regency_raft_term", Gauge, Process;
    /// How long ago this master applied the newest entry. An idle leader writes one every few seconds: above 20 on all
    /// masters, nothing can be written.
    NEWEST_ENTRY_AGE_SECONDS = "regency_raft_newest_entry_age_seconds", Gauge, Process;
    /// 1 while this master leads, serves and can commit.
    IS_LEADER = "regency_raft_is_leader", Gauge, Process;
    /// 1 while this master sees that nothing can be written, by reason: disks without room, states of masters that
    /// differ, no leader, or a leader that cannot commit.
    WRITE_OUTAGE = "regency_raft_write_outage", Gauge, Process, [REASON => OUTAGES];
    /// Entries that this member lacks.
    FOLLOWER_LAG = "regency_raft_follower_lag_entries", Gauge, Leader, [PEER];
    /// How long ago this member answered the leader.
    FOLLOWER_SILENCE_SECONDS = "regency_raft_follower_silence_seconds", Gauge, Leader, [PEER];
    /// Index of the last entry in the log.
    LAST_LOG_INDEX = "regency_raft_last_log_index", Gauge, Process;
    /// Index of the last applied entry.
    APPLIED_INDEX = "regency_raft_applied_index", Gauge, Process;
    /// Changes of leader that this master saw.
    LEADER_CHANGES = "regency_raft_leader_changes_total", Counter, Process;
    /// Elections for which this master began to campaign.
    ELECTIONS = "regency_raft_elections_total", Counter, Process;
    /// Time from proposing an entry to its result.
    COMMIT_SECONDS = "regency_raft_commit_seconds", Histogram, Process;
    /// Entries that one sync made durable.
    APPEND_BATCH_ENTRIES = "regency_raft_append_batch_entries", Histogram, Process;
    /// Proposals, by outcome: `accepted` ones were committed, `refused` ones were committed but changed nothing,
    /// `unknown` ones may have been committed, and all others were not.
    PROPOSALS = "regency_raft_proposals_total", Counter, Process, [OUTCOME => [
        "accepted", "refused", "not_leader", "unknown", "halted", "too_large", "busy", "no_room", "states_differ",
        "feature_level",
    ]];
    /// Calls of other masters that were refused, by what did not fit: the cluster, this master as their target, the
    /// sender, who may have been removed, or the message.
    REFUSED_PEERS = "regency_raft_refused_peers_total", Counter, Process,
        [REASON => ["cluster", "target", "sender", "removed", "malformed"]];
    /// Entries whose apply panicked and which were refused instead, on every master alike.
    POISON_ENTRIES = "regency_raft_poison_entries_total", Counter, Process;
    /// Entries that were not applied because an operator said so.
    SKIPPED_ENTRIES = "regency_raft_skipped_entries_total", Counter, Process;
    /// Time to write a snapshot.
    SNAPSHOT_SECONDS = "regency_raft_snapshot_seconds", Histogram, Process;
    /// Size of the newest snapshot.
    SNAPSHOT_BYTES = "regency_raft_snapshot_bytes", Gauge, Process;
    /// Transfers of snapshots between masters. A `resumed` one continues where an earlier one failed.
    SNAPSHOT_TRANSFERS = "regency_raft_snapshot_transfers_total", Counter, Process,
        [DIRECTION => ["send", "receive"]], [EVENT => ["started", "resumed", "finished", "failed"]];
    /// Bytes of snapshots sent to other masters.
    SNAPSHOT_SENT_BYTES = "regency_raft_snapshot_sent_bytes_total", Counter, Process;
    /// Bytes of snapshots received from other masters.
    SNAPSHOT_RECEIVED_BYTES = "regency_raft_snapshot_received_bytes_total", Counter, Process;
    /// Part of the snapshot for that member which is sent; not a number while none is being sent.
    SNAPSHOT_SENDING = "regency_raft_snapshot_sending_ratio", Gauge, Process, [PEER];
    /// Part of a snapshot which is received; not a number while none is being received.
    SNAPSHOT_RECEIVING = "regency_raft_snapshot_receiving_ratio", Gauge, Process;
    /// Campaigns because the leader's sockets broke: `false_alarm` if the leader was alive, `locked` if the campaign
    /// was skipped because of a recent false alarm.
    FAST_ELECTIONS = "regency_raft_fast_elections_total", Counter, Process,
        [OUTCOME => ["elected", "undecided", "false_alarm", "locked"]];
    /// Probes of a silent leader: `responded` if it answered the probe, `returned` if it came back during the campaign
    /// that followed, `replaced` if another master was elected.
    SILENT_LEADERS = "regency_raft_silent_leaders_total", Counter, Process,
        [OUTCOME => ["responded", "returned", "replaced", "undecided"]];
    /// Times that this master fell silent as leader, because a majority answered it but stored no entry.
    GAVE_WAY = "regency_raft_leader_gave_way_total", Counter, Process;
    /// 1 while that member runs with another timing than this master.
    TIMING_DIFFERS = "regency_raft_timing_differs", Gauge, Process, [PEER];
    /// The greatest election timeout in force; more than configured under overload.
    ELECTION_TIMEOUT_SECONDS = "regency_raft_election_timeout_seconds", Gauge, Process;
    /// Times that a leader's lease lapsed, so that it held its answers.
    DOUBTS = "regency_raft_leader_doubts_total", Counter, Process,
        [REASON => ["core_stalled", "disk_stalled", "quorum_lost"]];
    /// Times that a leader stepped down because it was unfit to serve for two election timeouts.
    GATE_CLOSED = "regency_raft_serving_gate_closed_total", Counter, Process,
        [REASON => ["core_stalled", "disk_stalled", "quorum_lost"]];
    /// How long ago the core of replication answered.
    CORE_SILENCE_SECONDS = "regency_raft_core_silence_seconds", Gauge, Process;
    /// How long the oldest write of the log waits for its sync.
    DISK_BUSY_SECONDS = "regency_raft_disk_busy_seconds", Gauge, Process;
    /// How long a step of this master's start took, or takes already.
    START_STEP_SECONDS = "regency_raft_start_step_seconds", Gauge, Process,
        [STEP => ["threads", "directory", "log", "snapshot", "peers", "core"]];
    /// How long this master's start makes no progress; 0 when it has started.
    START_STALLED_SECONDS = "regency_raft_start_stalled_seconds", Gauge, Process;
    /// Size of the log's files.
    LOG_DISK_BYTES = "regency_raft_log_disk_bytes", Gauge, Process;
    /// Size of the entries in the log that were not purged.
    LOG_LIVE_BYTES = "regency_raft_log_live_bytes", Gauge, Process;
    /// Size of the entries at which a snapshot is written and the oldest are purged.
    LOG_BYTES_MAX = "regency_raft_log_bytes_max", Gauge, Process;
    /// 1 when this master stopped because of a failure.
    HALTED = "regency_raft_halted", FromZero, Process;

    /// Bytes free for the data directory.
    DISK_FREE_BYTES = "regency_raft_disk_free_bytes", Gauge, Process;
    /// Bytes that should stay free; with less, writes of clients are refused.
    DISK_RESERVE_BYTES = "regency_raft_disk_reserve_bytes", Gauge, Process;
    /// 1 while less than the reserve is free.
    DISK_LOW = "regency_raft_disk_low", Gauge, Process;
    /// 1 while the disk is full, so that this master takes no entries from a leader either.
    DISK_FULL = "regency_raft_disk_full", Gauge, Process;
    /// Bytes of proposals in flight.
    IN_FLIGHT_BYTES = "regency_raft_in_flight_bytes", Gauge, Process;
    /// Bytes of proposals that may be in flight; further proposals wait.
    IN_FLIGHT_BYTES_MAX = "regency_raft_in_flight_bytes_max", Gauge, Process;
    /// Size of the largest proposal that is accepted.
    PROPOSAL_BYTES_MAX = "regency_raft_proposal_bytes_max", Gauge, Process;
    /// Bytes of entries in memory, those that are not durable yet included.
    LOG_CACHE_BYTES = "regency_raft_log_cache_bytes", Gauge, Process;
    /// Bytes of durable entries that are kept in memory.
    LOG_CACHE_BYTES_MAX = "regency_raft_log_cache_bytes_max", Gauge, Process;
    /// Writes that wait for the log writer.
    LOG_QUEUE = "regency_raft_log_queue_length", Gauge, Process;
    /// Writes that may wait for the log writer; then replication waits.
    LOG_QUEUE_MAX = "regency_raft_log_queue_length_max", Gauge, Process;
    /// Feature level of the cluster, as far as this master applied the log.
    FEATURE_LEVEL = "regency_raft_feature_level", Gauge, Process;
    /// Highest feature level that this master supports, or is held at.
    FEATURE_LEVEL_MAX = "regency_raft_feature_level_max", Gauge, Process;
    /// Applied entries whose effects, such as messages to frameworks and agents, the leader has yet to carry out.
    EFFECT_QUEUE = "regency_raft_effect_queue_length", Gauge, Process;
    /// Capacity of the effect queue; after an overflow, the leader resends what the state shows as outstanding.
    EFFECT_QUEUE_MAX = "regency_raft_effect_queue_length_max", Gauge, Process;
    /// Times the log was opened again because a write found no room.
    LOG_REOPENED = "regency_raft_log_reopened_total", Counter, Process;

    /// Time to digest the state for a comparison with other masters.
    STATE_DIGEST_SECONDS = "regency_raft_state_digest_seconds", Histogram, Process;
    /// Index of the last entry after which a majority had the same state as this master.
    STATE_AGREED_INDEX = "regency_raft_state_agreed_index", Gauge, Process;
    /// 1 while masters have different states and no majority agrees.
    STATE_DIFFERS = "regency_raft_state_differs", FromZero, Process;

    /// 1 while every member is healthy.
    AUTOPILOT_HEALTHY = "regency_autopilot_healthy", Gauge, Leader;
    /// Voters that may fail now without the loss of the majority.
    AUTOPILOT_FAILURE_TOLERANCE = "regency_autopilot_failure_tolerance", Gauge, Leader;
    /// 1 while that member is healthy.
    AUTOPILOT_MEMBER_HEALTHY = "regency_autopilot_member_healthy", Gauge, Leader, [NODE];
    /// 1 while this is why that member is not healthy.
    AUTOPILOT_MEMBER_PROBLEM = "regency_autopilot_member_problem", Gauge, Leader,
        [NODE], [REASON => MemberProblem::LABELS];
    /// Changes of the membership that the leader made on its own.
    AUTOPILOT_CHANGES = "regency_autopilot_changes_total", Counter, Process, [OUTCOME => ["made", "failed"]];
}

fn bit(yes: bool) -> f64 {
    f64::from(u8::from(yes))
}

/// Publishes the health of the members. Called on the leader.
pub(crate) fn autopilot_health(health: &QuorumHealth) {
    gauge!(AUTOPILOT_HEALTHY).set(bit(health.problems.is_empty()));
    gauge!(AUTOPILOT_FAILURE_TOLERANCE).set(health.tolerates as f64);
    for member in &health.members {
        let node = member.node.to_string();
        let problem = member.reason.map(MemberProblem::label);
        member_problem(&node, |label| bit(problem == Some(label)));
        gauge!(AUTOPILOT_MEMBER_HEALTHY, NODE => node).set(bit(problem.is_none()));
    }
}

fn member_problem(node: &str, value: impl Fn(&str) -> f64) {
    for label in MemberProblem::LABELS {
        gauge!(AUTOPILOT_MEMBER_PROBLEM, NODE => node.to_owned(), REASON => label)
            .set(value(label));
    }
}

/// Publishes how far a follower is behind, and how long ago it last responded. Called on the leader.
pub(crate) fn follower(node: NodeId, lag_entries: Option<u64>, silence: Option<Duration>) {
    let node = node.to_string();
    let lag_entries = lag_entries.map_or(f64::NAN, |entries| entries as f64);
    let silence = silence.map_or(f64::NAN, |silence| silence.as_secs_f64());
    gauge!(FOLLOWER_LAG, PEER => node.clone()).set(lag_entries);
    gauge!(FOLLOWER_SILENCE_SECONDS, PEER => node).set(silence);
}

/// Clears the metrics of members that the leader reported before and no longer knows.
pub(crate) fn clear_member_metrics<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) {
    for node in nodes {
        follower(*node, None, None);
        let node = node.to_string();
        member_problem(&node, |_| f64::NAN);
        gauge!(AUTOPILOT_MEMBER_HEALTHY, NODE => node).set(f64::NAN);
    }
}

/// Clears the autopilot's metrics on a master that does not lead, where old values would pass for current ones.
pub(crate) fn clear_autopilot_metrics(nodes: &BTreeSet<NodeId>) {
    gauge!(AUTOPILOT_HEALTHY).set(f64::NAN);
    gauge!(AUTOPILOT_FAILURE_TOLERANCE).set(f64::NAN);
    clear_member_metrics(nodes);
}

pub(crate) fn autopilot_changed(outcome: &'static str) {
    counter!(AUTOPILOT_CHANGES, OUTCOME => outcome).increment(1);
}

pub(crate) fn appended(entries: usize) {
    histogram!(APPEND_BATCH_ENTRIES).record(entries as f64);
}

pub(crate) fn log_bytes(disk: u64, live: u64) {
    gauge!(LOG_DISK_BYTES).set(disk as f64);
    gauge!(LOG_LIVE_BYTES).set(live as f64);
}

pub(crate) fn proposal(outcome: &'static str, took: Duration) {
    counter!(PROPOSALS, OUTCOME => outcome).increment(1);
    let was_committed = matches!(outcome, "accepted" | "refused");
    if was_committed {
        histogram!(COMMIT_SECONDS).record(took);
        LAST_COMMITS.record(took);
    }
}

pub(crate) fn refused_peer(reason: &'static str) {
    counter!(REFUSED_PEERS, REASON => reason).increment(1);
}

pub(crate) fn disk(free_bytes: u64, reserve_bytes: u64, is_low: bool, is_full: bool) {
    gauge!(DISK_FREE_BYTES).set(free_bytes as f64);
    gauge!(DISK_RESERVE_BYTES).set(reserve_bytes as f64);
    gauge!(DISK_LOW).set(bit(is_low));
    gauge!(DISK_FULL).set(bit(is_full));
}

pub(crate) fn effect_queue(batches: usize) {
    gauge!(EFFECT_QUEUE).set(batches as f64);
}

pub(crate) fn effect_queue_max(batches: usize) {
    gauge!(EFFECT_QUEUE_MAX).set(batches as f64);
}

pub(crate) fn publish_limits(proposal: usize, in_flight: usize, cache: usize, queue: usize) {
    gauge!(PROPOSAL_BYTES_MAX).set(proposal as f64);
    gauge!(IN_FLIGHT_BYTES_MAX).set(in_flight as f64);
    gauge!(LOG_CACHE_BYTES_MAX).set(cache as f64);
    gauge!(LOG_QUEUE_MAX).set(queue as f64);
}

pub(crate) fn log_bytes_max(bytes: u64) {
    gauge!(LOG_BYTES_MAX).set(bytes as f64);
}

pub(crate) fn in_flight(bytes: usize) {
    gauge!(IN_FLIGHT_BYTES).set(bytes as f64);
}

pub(crate) fn log_in_memory(cached_bytes: usize, queued: usize) {
    gauge!(LOG_CACHE_BYTES).set(cached_bytes as f64);
    gauge!(LOG_QUEUE).set(queued as f64);
}

pub(crate) fn feature_level(level: u32) {
    gauge!(FEATURE_LEVEL).set(f64::from(level));
}

pub(crate) fn feature_level_max(level: u32) {
    gauge!(FEATURE_LEVEL_MAX).set(f64::from(level));
}

pub(crate) fn log_reopened() {
    counter!(LOG_REOPENED).increment(1);
}

/// Counts a log entry that was refused because applying it panicked.
pub(crate) fn poison() {
    counter!(POISON_ENTRIES).increment(1);
}

/// Counts a log entry that was skipped on an operator's instruction.
pub(crate) fn skipped() {
    counter!(SKIPPED_ENTRIES).increment(1);
}

pub(crate) fn snapshot_written(took: Duration, bytes: u64) {
    histogram!(SNAPSHOT_SECONDS).record(took);
    gauge!(SNAPSHOT_BYTES).set(bytes as f64);
}

/// The direction of a snapshot transfer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Direction {
    Send,
    Receive,
}

/// An event in a snapshot transfer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum TransferEvent {
    Started,
    Resumed,
    Finished,
    Failed,
}

impl TransferEvent {
    /// A transfer that begins at `offset`.
    pub(crate) const fn begun(offset: u64) -> Self {
        if offset == 0 {
            Self::Started
        } else {
            Self::Resumed
        }
    }
}

pub(crate) fn snapshot_transfer(direction: Direction, event: TransferEvent) {
    let direction = match direction {
        Direction::Send => "send",
        Direction::Receive => "receive",
    };
    let event = match event {
        TransferEvent::Started => "started",
        TransferEvent::Resumed => "resumed",
        TransferEvent::Finished => "finished",
        TransferEvent::Failed => "failed",
    };
    counter!(SNAPSHOT_TRANSFERS, DIRECTION => direction, EVENT => event).increment(1);
}

pub(crate) fn snapshot_sent(bytes: u64) {
    counter!(SNAPSHOT_SENT_BYTES).increment(bytes);
}

pub(crate) fn snapshot_received(bytes: u64) {
    counter!(SNAPSHOT_RECEIVED_BYTES).increment(bytes);
}

/// The part that is sent; `None` when nothing is any more.
pub(crate) fn snapshot_sending(node: NodeId, done: Option<f64>) {
    gauge!(SNAPSHOT_SENDING, PEER => node.to_string()).set(done.unwrap_or(f64::NAN));
}

/// The part that is received; `None` when nothing is any more.
pub(crate) fn snapshot_receiving(done: Option<f64>) {
    gauge!(SNAPSHOT_RECEIVING).set(done.unwrap_or(f64::NAN));
}

pub(crate) fn state_digested(took: Duration) {
    histogram!(STATE_DIGEST_SECONDS).record(took);
}

pub(crate) fn state_agreed(index: u64) {
    gauge!(STATE_AGREED_INDEX).set(index as f64);
}

pub(crate) fn states_differ(differs: bool) {
    gauge!(STATE_DIFFERS).set(bit(differs));
}

pub(crate) fn indexes(last_log: Option<u64>, applied: Option<u64>) {
    gauge!(LAST_LOG_INDEX).set(last_log.unwrap_or(0) as f64);
    gauge!(APPLIED_INDEX).set(applied.unwrap_or(0) as f64);
}

pub(crate) fn leadership(term: u64, is_leader: bool) {
    gauge!(TERM).set(term as f64);
    gauge!(IS_LEADER).set(bit(is_leader));
}

/// Publishes the reason for a write outage, if there is one.
pub(crate) fn write_outage(reason: Option<&str>) {
    for label in OUTAGES {
        gauge!(WRITE_OUTAGE, REASON => label).set(bit(reason == Some(label)));
    }
}

pub(crate) fn newest_entry(age: Duration) {
    gauge!(NEWEST_ENTRY_AGE_SECONDS).set(age.as_secs_f64());
}

pub(crate) fn leader_changed() {
    counter!(LEADER_CHANGES).increment(1);
}

pub(crate) fn campaigned() {
    counter!(ELECTIONS).increment(1);
}

pub(crate) fn timing_differs(peer: NodeId, differs: bool) {
    gauge!(TIMING_DIFFERS, PEER => peer.to_string()).set(bit(differs));
}

pub(crate) fn election_timeout(in_force: Duration) {
    gauge!(ELECTION_TIMEOUT_SECONDS).set(in_force.as_secs_f64());
}

/// Counts a lapse of the leader's lease.
pub(crate) fn doubt(reason: &'static str) {
    counter!(DOUBTS, REASON => reason).increment(1);
}

/// Counts a leader that stepped down because it was unfit to serve.
pub(crate) fn gate_closed(reason: &'static str) {
    counter!(GATE_CLOSED, REASON => reason).increment(1);
}

pub(crate) fn stalls(core: Duration, disk: Duration) {
    gauge!(CORE_SILENCE_SECONDS).set(core.as_secs_f64());
    gauge!(DISK_BUSY_SECONDS).set(disk.as_secs_f64());
}

pub(crate) fn starting(step: &'static str, in_step: Duration, stalled_for: Duration) {
    gauge!(START_STEP_SECONDS, STEP => step).set(in_step.as_secs_f64());
    gauge!(START_STALLED_SECONDS).set(stalled_for.as_secs_f64());
}

/// Records that the start of this master has ended.
pub(crate) fn start_finished() {
    gauge!(START_STALLED_SECONDS).set(0.0);
}

pub(crate) fn halted() {
    gauge!(HALTED).set(1.0);
}

pub(crate) fn fast_election(outcome: &'static str) {
    counter!(FAST_ELECTIONS, OUTCOME => outcome).increment(1);
}

pub(crate) fn gave_way() {
    counter!(GAVE_WAY).increment(1);
}

pub(crate) fn silent_leader(outcome: &'static str) {
    counter!(SILENT_LEADERS, OUTCOME => outcome).increment(1);
}
