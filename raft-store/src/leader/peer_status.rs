//! The last reported status of each member (disk space, version, process report), which a leader checks before it
//! accepts writes or raises the feature level. `peer_probe` keeps it up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant};

use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::NodeId;

use super::quorum_disk_full::QuorumDiskFull;
use crate::convert;
use crate::disk::{DiskMonitor, DiskSpace, DiskSpaceLevel};
use crate::feature_level::{BuildVersion, OutdatedMaster};
use crate::health::Vitals;
use crate::network::{MemberReport, MisconfiguredPeer, ProcessReport};

/// A status older than this counts as unknown.
const STATUS_TTL: Duration = Duration::from_secs(5);
/// A member that has not responded for this long is not counted towards a quorum.
const UNRESPONSIVE_MAX: Duration = Duration::from_secs(1);

/// The status that a member reported about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PeerStatus {
    pub(crate) disk_space: Option<DiskSpace>,
    pub(crate) build_version: BuildVersion,
    /// Members that this member does not reach at the address in its `--peers`.
    pub(crate) wrong_peers: Vec<MisconfiguredPeer>,
    report: Option<ProcessReport>,
    member_report: Option<MemberReport>,
    /// Whether it leads and serves.
    serves: bool,
    pub(crate) received_at: Instant,
}

impl PeerStatus {
    /// The status in a response that has just arrived.
    pub(crate) fn from_response(response: &proto::IdentifyResponse) -> Self {
        Self {
            disk_space: response
                .disk_room
                .as_ref()
                .and_then(convert::disk_space_from_proto),
            build_version: BuildVersion::from_response(response),
            wrong_peers: response
                .wrong_peers
                .iter()
                .map(MisconfiguredPeer::from_proto)
                .collect(),
            report: ProcessReport::from_response(response),
            member_report: response
                .member_report
                .as_ref()
                .map(MemberReport::from_proto),
            serves: response.serves == Some(true),
            received_at: Instant::now(),
        }
    }
}

/// The newest [`PeerStatus`] of each member. This master's own version and disk space are always known.
pub(crate) struct PeerStatuses {
    own: NodeId,
    build_version: BuildVersion,
    disk_monitor: Arc<DiskMonitor>,
    others: RwLock<BTreeMap<NodeId, PeerStatus>>,
    /// The time of the first unanswered probe, for each member that does not respond.
    missed: RwLock<BTreeMap<NodeId, Instant>>,
}

impl PeerStatuses {
    pub(crate) fn new(
        own: NodeId,
        build_version: BuildVersion,
        disk_monitor: Arc<DiskMonitor>,
    ) -> Arc<Self> {
        Arc::new(Self {
            own,
            build_version,
            disk_monitor,
            others: RwLock::default(),
            missed: RwLock::default(),
        })
    }

    /// This master.
    pub(crate) fn own(&self) -> NodeId {
        self.own
    }

    /// Returns a member's disk space, if known.
    pub(crate) fn disk_space(&self, node: NodeId) -> Option<DiskSpace> {
        if node == self.own {
            return Some(self.disk_monitor.disk_space());
        }
        self.recent_status(node)
            .and_then(|status| status.disk_space)
    }

    /// Returns a member's build version, if known.
    pub(crate) fn build_version(&self, node: NodeId) -> Option<BuildVersion> {
        if node == self.own {
            return Some(self.build_version.clone());
        }
        self.recent_status(node).map(|status| status.build_version)
    }

    /// Returns this master's build version.
    pub(crate) fn own_build_version(&self) -> &BuildVersion {
        &self.build_version
    }

    /// The highest feature level that all `members` support; `None` while the version of one is not known.
    pub(crate) fn common_feature_level(
        &self,
        members: impl Iterator<Item = NodeId>,
    ) -> Option<u32> {
        let levels = members.map(|node| Some(self.build_version(node)?.feature_level_max));
        // `None` is less than any level.
        levels.min().flatten()
    }

    /// Checks that no other member has last reported a level below the floor.
    pub(crate) fn check_floor(&self) -> Result<(), OutdatedMaster> {
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner);
        others
            .iter()
            .try_for_each(|(node, status)| status.build_version.clone().check_floor(*node))
    }

    fn recent_status(&self, node: NodeId) -> Option<PeerStatus> {
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner);
        let status = others.get(&node);
        status
            .filter(|status| status.received_at.elapsed() <= STATUS_TTL)
            .cloned()
    }

    /// Whether a member is known to have enough disk space.
    pub(crate) fn has_disk_space(&self, node: NodeId) -> bool {
        self.disk_space(node)
            .is_some_and(|disk_space| disk_space.level == DiskSpaceLevel::Enough)
    }

    /// Whether a member rejects entries because its disk is full.
    pub(crate) fn is_disk_full(&self, node: NodeId) -> bool {
        self.disk_space(node)
            .is_some_and(|disk_space| disk_space.level == DiskSpaceLevel::Full)
    }

    /// Returns another member's process report, with its clock advanced to now.
    pub(crate) fn process_report(&self, node: NodeId) -> Option<ProcessReport> {
        let status = self.recent_status(node)?;
        Some(
            status
                .report?
                .with_clock_advanced(status.received_at.elapsed()),
        )
    }

    /// Returns another member's recent report.
    pub(crate) fn member_report(&self, node: NodeId) -> Option<MemberReport> {
        self.recent_status(node)?.member_report
    }

    /// Returns this master's report.
    pub(crate) fn own_member_report(&self, vitals: &Vitals) -> MemberReport {
        let missed = self.missed.read().unwrap_or_else(PoisonError::into_inner);
        MemberReport {
            unreached: missed.keys().copied().collect(),
            round_trips: vitals.timing().round_trips(),
            log_write: vitals.disk_stall(),
            lacks_descriptors: regency_runtime::sockets::lacks_descriptors(),
        }
    }

    /// Whether another member reports that it accepts no connections.
    pub(crate) fn lacks_descriptors(&self, node: NodeId) -> bool {
        self.member_report(node)
            .is_some_and(|it| it.lacks_descriptors)
    }

    /// Whether another member reports that it leads and serves, and still responds.
    pub(crate) fn serves(&self, node: NodeId) -> bool {
        self.recent_status(node).is_some_and(|status| status.serves)
            && self.unresponsive_for(node).is_zero()
    }

    /// For how long a member has answered nothing.
    pub(crate) fn unresponsive_for(&self, node: NodeId) -> Duration {
        let missed = self.missed.read().unwrap_or_else(PoisonError::into_inner);
        missed.get(&node).map_or(Duration::ZERO, Instant::elapsed)
    }

    /// Returns the wrong `--peers` entries that each member reports about itself.
    pub(crate) fn wrong_peers(&self) -> Vec<(NodeId, MisconfiguredPeer)> {
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner);
        let mut wrong_peers = Vec::new();
        for (node, status) in others.iter() {
            if status.received_at.elapsed() <= STATUS_TTL {
                for peer in &status.wrong_peers {
                    wrong_peers.push((*node, peer.clone()));
                }
            }
        }
        wrong_peers
    }

    /// Returns why client writes must be rejected for lack of disk space, if they must. They are rejected if:
    ///
    /// - the leader's disk is full, or is low and no other voter is known to have space for taking over;
    /// - the voters that are not low or full are no majority; or
    /// - a disk is full, and the voters that are neither full nor silent are no majority.
    ///
    /// `voters` has two sets during a membership change, and each needs a majority. A voter of unknown disk status is
    /// neither low nor full.
    pub(crate) fn quorum_disk_full(&self, voters: &[BTreeSet<u64>]) -> Option<QuorumDiskFull> {
        let own = self.disk_monitor.disk_space();
        let voter_ids: BTreeSet<NodeId> = voters.iter().flatten().copied().map(NodeId).collect();
        let other_voters = || voter_ids.iter().copied().filter(|node| *node != self.own);
        let lacking = self.short_of_disk_space(other_voters().chain([self.own]));
        let is_leader_blocked = match own.level {
            DiskSpaceLevel::Enough => false,
            DiskSpaceLevel::Low => !other_voters().any(|node| self.has_disk_space(node)),
            DiskSpaceLevel::Full => true,
        };
        let silent: BTreeSet<NodeId> = other_voters()
            .filter(|node| self.unresponsive_for(*node) >= UNRESPONSIVE_MAX)
            .collect();
        if is_leader_blocked || !has_majority_without(voters, |node| lacking.contains_key(&node)) {
            return Some(QuorumDiskFull { lacking, silent });
        }
        let is_any_disk_full = lacking.keys().any(|node| self.is_disk_full(*node));
        let cannot_append = |node| self.is_disk_full(node) || silent.contains(&node);
        let is_blocked = is_any_disk_full && !has_majority_without(voters, cannot_append);
        is_blocked.then_some(QuorumDiskFull { lacking, silent })
    }

    /// Those of `nodes` whose disks are known to be low or full.
    fn short_of_disk_space(
        &self,
        nodes: impl Iterator<Item = NodeId>,
    ) -> BTreeMap<NodeId, DiskSpace> {
        nodes
            .filter_map(|node| Some((node, self.disk_space(node)?)))
            .filter(|(_, disk_space)| disk_space.level != DiskSpaceLevel::Enough)
            .collect()
    }

    /// Whether no member is known to lack disk space, which is nearly always the case.
    pub(crate) fn all_have_disk_space(&self) -> bool {
        let is_short = |disk_space: DiskSpace| disk_space.level != DiskSpaceLevel::Enough;
        let others = self.others.read().unwrap_or_else(PoisonError::into_inner);
        !is_short(self.disk_monitor.disk_space())
            && !others
                .values()
                .any(|other| other.disk_space.is_some_and(is_short))
    }

    /// Records the status that a member just reported.
    pub(crate) fn note_status(&self, node: NodeId, status: PeerStatus) {
        let mut others = self.others.write().unwrap_or_else(PoisonError::into_inner);
        others.insert(node, status);
        drop(others);
        let mut missed = self.missed.write().unwrap_or_else(PoisonError::into_inner);
        missed.remove(&node);
    }

    /// Records that a member did not respond to a probe.
    pub(crate) fn note_missed_probe(&self, node: NodeId) {
        let mut missed = self.missed.write().unwrap_or_else(PoisonError::into_inner);
        missed.entry(node).or_insert_with(Instant::now);
    }

    /// Drops the data of nodes that are no longer members.
    pub(crate) fn retain(&self, is_member: impl Fn(&NodeId) -> bool) {
        let mut others = self.others.write().unwrap_or_else(PoisonError::into_inner);
        others.retain(|node, _| is_member(node));
        drop(others);
        let mut missed = self.missed.write().unwrap_or_else(PoisonError::into_inner);
        missed.retain(|node, _| is_member(node));
    }
}

/// Whether each set of voters still has a majority without the excluded ones.
pub(super) fn has_majority_without(
    voters: &[BTreeSet<u64>],
    is_excluded: impl Fn(NodeId) -> bool,
) -> bool {
    voters.iter().all(|set| {
        let remaining = set.iter().filter(|node| !is_excluded(NodeId(**node)));
        remaining.count() * 2 > set.len()
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::*;

    const RESERVE: u64 = 800;

    fn peer_statuses() -> (Arc<AtomicU64>, Arc<PeerStatuses>) {
        let free = Arc::new(AtomicU64::new(RESERVE * 2));
        let probed = Arc::clone(&free);
        let probe = move || Ok(probed.load(Ordering::Relaxed));
        let disk_monitor = DiskMonitor::with_probe(Path::new("unused"), RESERVE, Box::new(probe));
        (free, PeerStatuses::new(NodeId(1), program(3), disk_monitor))
    }

    fn program(feature_level_max: u32) -> BuildVersion {
        BuildVersion {
            version: "test".to_owned(),
            feature_level_max,
        }
    }

    fn report_disk_level(peer_statuses: &PeerStatuses, node: u64, level: DiskSpaceLevel) {
        let disk_space = DiskSpace {
            level,
            free_bytes: 0,
            reserve_bytes: RESERVE,
        };
        let status = PeerStatus {
            report: None,
            member_report: None,
            serves: false,
            disk_space: Some(disk_space),
            build_version: program(u32::try_from(node).expect("small")),
            wrong_peers: Vec::new(),
            received_at: Instant::now(),
        };
        peer_statuses.note_status(NodeId(node), status);
    }

    fn lacking(peer_statuses: &PeerStatuses, voters: &[&[u64]]) -> Vec<u64> {
        let voters: Vec<BTreeSet<u64>> = voters
            .iter()
            .map(|set| set.iter().copied().collect())
            .collect();
        let disk_full = peer_statuses.quorum_disk_full(&voters).unwrap_or_default();
        disk_full.lacking.keys().map(|node| node.0).collect()
    }

    #[test]
    fn the_level_is_that_of_the_oldest_member_and_unknown_while_one_is_silent() {
        let (_free, peer_statuses) = peer_statuses();
        let supported = |nodes: &[u64]| {
            peer_statuses.common_feature_level(nodes.iter().map(|node| NodeId(*node)))
        };
        assert_eq!(supported(&[1]), Some(3));
        assert_eq!(supported(&[1, 2]), None);
        report_disk_level(&peer_statuses, 2, DiskSpaceLevel::Enough);
        report_disk_level(&peer_statuses, 7, DiskSpaceLevel::Enough);
        assert_eq!(supported(&[1, 7]), Some(3));
        assert_eq!(supported(&[1, 2, 7]), Some(2));
        assert_eq!(supported(&[1, 2, 4]), None);
    }

    #[test]
    fn a_minority_with_full_disks_does_not_stop_writes() {
        let (_free, peer_statuses) = peer_statuses();
        let voters: &[&[u64]] = &[&[1, 2, 3]];
        // No member has reported yet.
        assert!(lacking(&peer_statuses, voters).is_empty());
        report_disk_level(&peer_statuses, 2, DiskSpaceLevel::Full);
        assert!(lacking(&peer_statuses, voters).is_empty());
        report_disk_level(&peer_statuses, 3, DiskSpaceLevel::Low);
        assert_eq!(lacking(&peer_statuses, voters), [2, 3]);
        // While the voters change, each set has to have a majority.
        assert!(lacking(&peer_statuses, &[&[1, 4, 5]]).is_empty());
        assert_eq!(lacking(&peer_statuses, &[&[1, 4, 5], &[1, 2, 3]]), [2, 3]);
        report_disk_level(&peer_statuses, 3, DiskSpaceLevel::Enough);
        assert!(lacking(&peer_statuses, voters).is_empty());
    }

    #[test]
    fn full_and_silent_members_are_both_missing_from_the_quorum() {
        let (_free, peer_statuses) = peer_statuses();
        let voters: &[&[u64]] = &[&[1, 2, 3]];
        report_disk_level(&peer_statuses, 2, DiskSpaceLevel::Full);
        peer_statuses.note_missed_probe(NodeId(3));
        assert!(lacking(&peer_statuses, voters).is_empty(), "only just");
        let long_ago = Instant::now().checked_sub(UNRESPONSIVE_MAX).expect("later");
        peer_statuses
            .missed
            .write()
            .expect("whole")
            .insert(NodeId(3), long_ago);
        let disk_full = peer_statuses.quorum_disk_full(&[BTreeSet::from([1, 2, 3])]);
        let reason = disk_full.expect("one of three is left").to_string();
        assert!(
            reason.contains("node 2 is full") && reason.contains("node 3 does not"),
            "{reason}"
        );
        // Who has little room still takes entries.
        report_disk_level(&peer_statuses, 2, DiskSpaceLevel::Low);
        assert!(lacking(&peer_statuses, voters).is_empty());
        report_disk_level(&peer_statuses, 2, DiskSpaceLevel::Full);
        report_disk_level(&peer_statuses, 3, DiskSpaceLevel::Enough);
        assert!(lacking(&peer_statuses, voters).is_empty());
    }

    #[test]
    fn a_leader_without_room_goes_on_only_while_it_can_hand_over() {
        let (free, peer_statuses) = peer_statuses();
        let voters: &[&[u64]] = &[&[1, 2, 3]];
        free.store(RESERVE / 2, Ordering::Relaxed);
        peer_statuses.disk_monitor.measure();
        assert_eq!(
            lacking(&peer_statuses, voters),
            [1],
            "nobody is known to have room"
        );
        report_disk_level(&peer_statuses, 2, DiskSpaceLevel::Enough);
        assert!(lacking(&peer_statuses, voters).is_empty());
        free.store(0, Ordering::Relaxed);
        peer_statuses.disk_monitor.measure();
        assert_eq!(lacking(&peer_statuses, voters), [1]);
    }
}
