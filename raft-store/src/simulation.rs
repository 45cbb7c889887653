//! The simulator's view of its masters: their disks, their votes, their timing, and the state of their Raft cores.

pub use regency_log_engine::simulation::{
    DiskBehavior, DiskCounts, IgnoredSyncs, add_disk, cut_power, disk_counts, set_disk_behavior,
};

use std::cell::{Cell, RefCell};

use openraft::async_runtime::watch::WatchReceiver as _;

use crate::Consensus;
use crate::state::Raft;
use crate::types::Vote;

thread_local! {
    static BALLOTS: RefCell<Vec<Ballot>> = const { RefCell::new(Vec::new()) };
    static SENT_IN_DOUBT: Cell<Option<&'static str>> = const { Cell::new(None) };
}

/// The kind of message that a leader sent while in doubt since the last call, if any. A leader is in doubt while no
/// majority has confirmed it recently, or its Raft core or disk is stalled. It must hold back its responses then.
#[must_use]
pub fn take_sent_in_doubt() -> Option<&'static str> {
    SENT_IN_DOUBT.take()
}

pub(crate) fn sent_in_doubt(what: &'static str) {
    SENT_IN_DOUBT.set(Some(what));
}

/// Reports a delay of the replication thread that needs this stretch level. The timing follows if that is repeated, as
/// on an overloaded machine.
pub fn note_late_wake_up(master: &Consensus, level: u32) {
    let timing = &master.inner.timing;
    timing.note_late_wake_up(timing.tolerated_delay() * (1 << level));
}

/// The number of times that a master has doubled the timeouts that detect a failed leader.
#[must_use]
pub fn stretch_level(master: &Consensus) -> u32 {
    master.inner.timing.level()
}

/// The highest stretch level of the default timing.
#[must_use]
pub fn stretch_level_max() -> u32 {
    crate::Timing::default().level_max()
}

/// A vote that another master knows of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ballot {
    /// The node that votes.
    pub voter: u64,
    /// The term in which it does.
    pub term: u64,
    /// The node it votes for.
    pub candidate: u64,
}

/// All votes since the last call.
#[must_use]
pub fn take_ballots() -> Vec<Ballot> {
    BALLOTS.take()
}

/// Records a vote request from a candidate, which votes for itself, and whether this master grants it.
pub(crate) fn note_vote_request(raft: &Raft, vote: &Vote, granted: bool) {
    if !regency_runtime::simulated() {
        return;
    }
    let own = raft.server_metrics().borrow_watched().id;
    let candidate = vote.leader_id.voted_for;
    let voters = [Some(candidate), granted.then_some(own)];
    let ballots = voters.into_iter().flatten().map(|voter| Ballot {
        voter,
        term: vote.leader_id.term,
        candidate,
    });
    BALLOTS.with_borrow_mut(|all| all.extend(ballots));
}

/// Term and index of an entry.
pub type EntryPosition = (u64, u64);

/// The vote and the log positions of a master's Raft core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoreState {
    /// The term of its vote, the node voted for, and whether that node is known to lead.
    pub vote: (u64, u64, bool),
    /// Whether it leads itself.
    pub leads: bool,
    /// Index of its last entry.
    pub last_log: Option<u64>,
    /// The last entry it knows to be committed.
    pub committed: Option<EntryPosition>,
    /// The last entry it applied.
    pub applied: Option<EntryPosition>,
    /// The last entry in its newest snapshot.
    pub snapshot: Option<EntryPosition>,
    /// The last entry it removed from its log.
    pub purged: Option<EntryPosition>,
}

/// Waits for the delay of the simulated disk of `dir`.
pub(crate) async fn wait_for_disk(dir: &std::path::Path) {
    let delay = regency_log_engine::simulation::disk_behavior(dir).delay;
    if !delay.is_zero() {
        tokio::time::sleep(delay).await;
    }
}
