//! High-water marks of the members' votes and logs, which detect a data directory that was rolled back.
//!
//! A master whose disk was restored from an older copy has forgotten votes and acknowledged entries. It could vote
//! twice in one term, or elect a leader that lacks committed entries, and it cannot detect this alone. So leaders track
//! the committed entries that their followers acknowledged, each master reports the mark of its own disk, and all
//! masters pass the marks on and save them periodically. A master that returns with less is rejected like one that lost
//! its disk, and halts as soon as it learns of it.
//!
//! A member's *mark* is the highest term and the highest committed index that its disk is known to have held.
//!
//! Marks travel in the `Identify` call, with which masters periodically probe each other. The response has all marks
//! that the responding master knows. The request reports the sender's own rollback, if it has detected one.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::{ClusterId, NodeId};
use tokio::sync::watch;

use super::high_water_format::{mark_from_proto, mark_to_proto, read_marks, write_marks};
use crate::convert;
use crate::data_dir::identity::Identity;
use crate::log::{HighWater, LogGauge};
use crate::state::AppliedState;
use crate::types::{Member, Vote};

/// The rollback of a member that has less on its disk than it acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RolledBack {
    acknowledged: HighWater,
    on_disk: HighWater,
}

impl std::fmt::Display for RolledBack {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            acknowledged,
            on_disk,
        } = self;
        write!(
            f,
            "its log ends at entry {} and its votes at term {}, but it confirmed entry {} and took part in \
             term {}",
            on_disk.index, on_disk.term, acknowledged.index, acknowledged.term
        )
    }
}

/// The disk of this master.
pub(crate) struct OwnDisk {
    pub(crate) identity: Arc<Identity>,
    pub(crate) log: LogGauge,
    pub(crate) states: watch::Receiver<Arc<AppliedState>>,
    /// The file that persists the marks across restarts.
    pub(crate) file: PathBuf,
}

impl OwnDisk {
    fn high_water(&self) -> HighWater {
        let log = self.log.high_water();
        // A snapshot may be newer than the log, until that is purged.
        let index = log.index.max(self.states.borrow().index);
        HighWater { index, ..log }
    }
}

/// The marks of all members, as far as this master knows them.
#[derive(Default)]
pub(crate) struct HighWaterMarks {
    own: OnceLock<OwnDisk>,
    table: Mutex<MarkTable>,
    /// This master's own rollback, set once the other masters were informed.
    halt_reason: OnceLock<RolledBack>,
}

impl std::fmt::Debug for HighWaterMarks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("HighWaterMarks")
            .field(&self.table().marks)
            .finish()
    }
}

#[derive(Default)]
struct MarkTable {
    /// The mark of each member, merged from all sources. It never falls.
    marks: BTreeMap<Member, HighWater>,
    /// The positions that followers acknowledged to this master as leader. Unlike marks, they include uncommitted
    /// entries, so each is valid only within its term.
    follower_positions: BTreeMap<Member, HighWater>,
    rolled_back: BTreeMap<Member, RolledBack>,
    /// `marks` as last saved.
    saved: BTreeMap<Member, HighWater>,
    own_samples: DiskSamples,
}

/// The last two samples of what is durable on this master's disk. When a leader replaces entries, the new ones look
/// durable before their write completes. So a sample becomes this master's mark only two samples later, which gives
/// the write time to complete. Otherwise a crash during that write could be mistaken for a rollback.
#[derive(Default, Clone, Copy)]
struct DiskSamples {
    older: HighWater,
    newer: HighWater,
}

impl DiskSamples {
    /// Adds a sample, and returns the one from two calls ago.
    fn rotate(&mut self, sample: HighWater) -> HighWater {
        let settled = self.older;
        self.older = self.newer;
        self.newer = sample;
        settled
    }
}

impl HighWaterMarks {
    /// Attaches this master's disk and loads the saved marks. Blocks on the disk.
    pub(crate) fn attach_own_disk(&self, own: OwnDisk) -> std::io::Result<()> {
        if let Some(cluster) = own.identity.cluster()
            && let Some(saved) = read_marks(&own.file, cluster)?
        {
            let mut table = self.table();
            table.marks.clone_from(&saved);
            table.saved = saved;
        }
        let _ = self.own.set(own);
        Ok(())
    }

    fn table(&self) -> MutexGuard<'_, MarkTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cluster(&self) -> Option<ClusterId> {
        self.own.get()?.identity.cluster()
    }

    fn is_own_cluster(&self, cluster: &[u8]) -> bool {
        let cluster = convert::cluster_from_proto(cluster).ok();
        cluster.is_some() && cluster == self.cluster()
    }

    /// Builds this master's identify request, which reports its own rollback, if any.
    pub(crate) fn identify_request(
        &self,
        sender: Member,
        raft_address: String,
    ) -> proto::IdentifyRequest {
        let cluster = self.cluster();
        let rollback = self.own_rollback();
        proto::IdentifyRequest {
            sender: Some(convert::member_to_proto(sender)),
            cluster_id: cluster.map(convert::cluster_to_proto).unwrap_or_default(),
            raft_address,
            holds: rollback.map(|rollback| mark_to_proto(sender, rollback.on_disk)),
        }
    }

    /// Returns the marks that this master reports to others.
    pub(crate) fn to_proto(&self) -> Vec<proto::HighWater> {
        let table = self.table();
        let marks = table.marks.iter();
        marks
            .map(|(member, mark)| mark_to_proto(*member, *mark))
            .collect()
    }

    /// Samples this master's own disk. Call it periodically.
    pub(crate) fn sample_own_disk(&self) {
        let Some(own) = self.own.get() else { return };
        let sample = own.log.stable_high_water();
        let mut table = self.table();
        let settled = table.own_samples.rotate(sample);
        table.raise_mark(own.identity.member(), settled);
    }

    /// Merges the marks in another master's response.
    pub(crate) fn merge_marks_from(&self, response: &proto::IdentifyResponse) {
        if !self.is_own_cluster(&response.cluster_id) {
            return;
        }
        let mut table = self.table();
        for (member, mark) in response.high_water.iter().filter_map(mark_from_proto) {
            table.raise_mark(member, mark);
        }
    }

    /// Records whether the sender of a request reports its own rollback.
    pub(crate) fn note_request(&self, request: &proto::IdentifyRequest) {
        let sender = request.sender.as_ref().map(convert::member_from_proto);
        let Some(Ok(sender)) = sender else {
            return;
        };
        if !self.is_own_cluster(&request.cluster_id) {
            return;
        }
        let mut table = self.table();
        // A sender reports what its disk holds only if it has detected that this is less than its mark.
        match request.holds.as_ref().and_then(mark_from_proto) {
            Some((member, on_disk)) if member == sender => {
                let acknowledged = table.marks.get(&member).copied().unwrap_or_default();
                table.note_rollback(
                    member,
                    RolledBack {
                        acknowledged,
                        on_disk,
                    },
                );
            }
            _ => {
                table.rolled_back.remove(&sender);
            }
        }
    }

    /// The last committed entry that a member is known to have confirmed.
    pub(crate) fn confirmed_index(&self, node: NodeId) -> Option<u64> {
        let table = self.table();
        let mut marks = table.marks.iter();
        marks
            .find(|(member, _)| member.node == node)
            .map(|(_, mark)| mark.index)
    }

    /// Returns this master's rollback, if one was detected.
    pub(crate) fn own_rollback(&self) -> Option<RolledBack> {
        let own = self.own.get()?;
        // Read the mark first: the disk only advances, so this order cannot report a false rollback.
        let acknowledged = *self.table().marks.get(&own.identity.member())?;
        let on_disk = own.high_water();
        (!acknowledged.is_reached_by(on_disk)).then_some(RolledBack {
            acknowledged,
            on_disk,
        })
    }

    /// Sets the halt reason if this master was rolled back.
    pub(crate) fn halt_if_rolled_back(&self) {
        if let Some(rollback) = self.own_rollback() {
            let _ = self.halt_reason.set(rollback);
        }
    }

    /// Returns why this master must halt, if it must.
    pub(crate) fn halt_reason(&self) -> Option<RolledBack> {
        self.halt_reason.get().copied()
    }

    /// Returns a member's rollback, if one was detected.
    pub(crate) fn rollback_of(&self, member: Member) -> Option<RolledBack> {
        self.table().rolled_back.get(&member).copied()
    }

    /// Whether a log that ends at `last` lacks entries that its member acknowledged. Such a member's vote must elect no
    /// leader.
    pub(crate) fn lacks_acknowledged_entries(
        &self,
        member: Member,
        last: Option<&proto::LogId>,
    ) -> bool {
        let index = last.map_or(0, |last| last.index);
        let table = self.table();
        let acknowledged = table.marks.get(&member);
        acknowledged.is_some_and(|acknowledged| acknowledged.index > index)
    }

    /// Records that a follower acknowledged entries up to `index` to this master, the leader of `vote`.
    pub(crate) fn note_acknowledged(&self, member: Member, vote: &Vote, index: u64) {
        let term = vote.leader_id.term;
        let position = HighWater { term, index };
        let committed = self.own.get().and_then(|own| own.log.committed_in(term));
        let mut table = self.table();
        if let Some(committed) = committed {
            // A later leader may truncate uncommitted entries, which must not look like a rollback.
            let index = index.min(committed);
            table.raise_mark(member, HighWater { term, index });
        }
        table.advance_follower(member, position);
        // A member that acknowledges entries again no longer counts as rolled back: its proper disk may have been put
        // back. Normally the map is empty, and there is nothing to look up.
        if !table.rolled_back.is_empty() {
            table.rolled_back.remove(&member);
        }
    }

    /// Handles a follower's report, to this master as leader of a term, that it lacks an entry. Returns whether it had
    /// acknowledged that entry in the same term, which proves a rollback.
    pub(crate) fn note_conflict(&self, member: Member, vote: &Vote, index: u64) -> bool {
        let term = vote.leader_id.term;
        let mut table = self.table();
        let confirmed = table.follower_positions.get(&member).copied();
        let Some(acknowledged) = confirmed.filter(|at| at.term == term && at.index >= index) else {
            return false;
        };
        let on_disk = HighWater {
            term,
            index: index.saturating_sub(1),
        };
        table.note_rollback(
            member,
            RolledBack {
                acknowledged,
                on_disk,
            },
        );
        true
    }

    /// Forgets the masters that are no longer members. Returns whether the marks now differ from the saved ones, for
    /// this or any other reason, so that the caller knows whether to call [`Self::save`].
    pub(crate) fn retain(&self, is_member: impl Fn(&Member) -> bool) -> bool {
        let mut table = self.table();
        table.marks.retain(|member, _| is_member(member));
        table
            .follower_positions
            .retain(|member, _| is_member(member));
        table.rolled_back.retain(|member, _| is_member(member));
        table.marks != table.saved
    }

    /// Saves the marks without a sync: losing them only weakens the detection. Blocks on the disk.
    pub(crate) fn save(&self) {
        let (Some(own), Some(cluster)) = (self.own.get(), self.cluster()) else {
            return;
        };
        let marks = self.table().marks.clone();
        match write_marks(&own.file, cluster, &marks) {
            Ok(()) => self.table().saved = marks,
            // The disk may be full, which is reported elsewhere.
            Err(error) => {
                tracing::debug!(%error, "cannot save the high-water marks of other masters");
            }
        }
    }
}

impl MarkTable {
    fn raise_mark(&mut self, member: Member, mark: HighWater) {
        let stored_mark = self.marks.entry(member).or_default();
        *stored_mark = stored_mark.merged_with(mark);
    }

    fn advance_follower(&mut self, member: Member, position: HighWater) {
        let confirmed = self.follower_positions.entry(member).or_insert(position);
        // Acknowledgements of another term do not count: uncommitted entries may have been truncated since.
        if confirmed.term != position.term {
            *confirmed = position;
        }
        *confirmed = confirmed.merged_with(position);
    }

    fn note_rollback(&mut self, member: Member, rollback: RolledBack) {
        if self.rolled_back.insert(member, rollback).is_none() {
            tracing::error!(
                peer = %member.node,
                "the data directory of a member was rolled back, and it counts as lost: {rollback}; replace it"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_types::Incarnation;

    use super::*;

    const TWO: Member = Member {
        node: NodeId(2),
        incarnation: Incarnation(22),
    };

    fn at(term: u64, index: u64) -> HighWater {
        HighWater { term, index }
    }

    #[test]
    fn a_mark_is_of_votes_and_of_entries() {
        assert!(at(3, 9).is_reached_by(at(3, 9)));
        assert!(at(3, 9).is_reached_by(at(4, 10)));
        assert!(!at(3, 9).is_reached_by(at(2, 10)));
        assert!(!at(3, 9).is_reached_by(at(4, 8)));
        assert_eq!(at(3, 9).merged_with(at(4, 8)), at(4, 9));
    }

    #[test]
    fn a_member_that_lacks_what_it_confirmed_in_the_same_term_is_rolled_back() {
        let marks = HighWaterMarks::default();
        let vote = |term| Vote::new_committed(term, 1);
        marks.note_acknowledged(TWO, &vote(3), 9);
        marks.note_acknowledged(TWO, &vote(3), 7);
        assert!(!marks.note_conflict(TWO, &vote(3), 10), "it never had that");
        assert!(
            !marks.note_conflict(TWO, &vote(4), 9),
            "a later leader may take it away"
        );
        assert_eq!(marks.rollback_of(TWO), None);
        assert!(marks.note_conflict(TWO, &vote(3), 9));
        let rollback = marks.rollback_of(TWO).expect("noted").to_string();
        assert!(
            rollback.contains("entry 8") && rollback.contains("entry 9"),
            "{rollback}"
        );
        // The right disk was put back.
        marks.note_acknowledged(TWO, &vote(3), 9);
        assert_eq!(marks.rollback_of(TWO), None);
    }
}
