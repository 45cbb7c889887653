//! Problems and notes on where the masters are: links that are cut, a leader that is far from the others, and zones.

use std::collections::BTreeMap;
use std::time::Duration;

use regency_api::problems::{Problem, ProblemArea};
use regency_raft_store::MemberReport;
use regency_raft_store::members::decide::quorum;
use regency_types::NodeId;

use super::masters::master_subject;
use super::problem;

/// The kind of the notice that holds the zone of a master's `--domain`.
pub(super) const ZONE_NOTICE: &str = "zone";
/// A leader is slow only if another voter would commit this many times faster.
const SLOW_LEADER_FACTOR: u32 = 4;

/// What the leader knows about the place of one voter.
#[derive(Debug, Clone, Default)]
pub(crate) struct VoterPlace {
    /// Whether it responds and stores entries.
    pub(super) is_writing: bool,
    /// Whether it has been healthy for so long that all others have probed it since.
    pub(super) is_settled: bool,
    pub(super) zone: Option<String>,
    pub(super) report: Option<MemberReport>,
}

/// The places of all voters.
#[derive(Debug, Default)]
pub(crate) struct Topology(pub(super) BTreeMap<NodeId, VoterPlace>);

impl Topology {
    /// The problem of a leader whose round trip to a majority exceeds `tolerated`, and far exceeds that of another
    /// voter.
    pub(super) fn slow_leader(&self, leader: NodeId, tolerated: Duration) -> Option<Problem> {
        let round_trip = |place| self.round_trip_to_majority(place);
        let own = round_trip(self.0.get(&leader)?)?;
        let writing = self.0.iter().filter(|(_, place)| place.is_writing);
        let (best, node) = writing
            .filter_map(|(node, place)| Some((round_trip(place)?, node)))
            .min()?;
        (own > tolerated && own > best * SLOW_LEADER_FACTOR).then(|| {
            let message = format!(
                "each write waits {} ms for the leader's round trip to a majority, and would wait {} ms at master \
                 {node}; run 'regency members transfer-leader {node}'",
                own.as_millis(),
                best.as_millis()
            );
            problem(ProblemArea::Masters, "leader-slow", master_subject(leader), message)
        })
    }

    pub(super) fn lacks_of_descriptors(&self) -> impl Iterator<Item = Problem> {
        let lacks =
            |place: &VoterPlace| place.report.as_ref().is_some_and(|it| it.lacks_descriptors);
        self.0
            .iter()
            .filter(move |(_, place)| lacks(place))
            .map(|(node, _)| {
                let message = format!(
                    "master {node} has no free file descriptors, and accepts no connections"
                );
                problem(
                    ProblemArea::Masters,
                    "open-files-low",
                    master_subject(*node),
                    message,
                )
            })
    }

    /// The time in which enough other voters answer one for a commit. Learners do not count.
    fn round_trip_to_majority(&self, place: &VoterPlace) -> Option<Duration> {
        let is_writing = |node| self.0.get(node).is_some_and(|other| other.is_writing);
        let all = place.report.as_ref()?.round_trips.iter();
        let mut round_trips: Vec<Duration> = all
            .filter_map(|(node, round_trip)| is_writing(node).then_some(*round_trip))
            .collect();
        round_trips.sort_unstable();
        let n_others_needed = quorum(self.0.len()) - 1;
        round_trips.get(n_others_needed.checked_sub(1)?).copied()
    }

    /// Sentences for the health report. None of them makes the cluster unhealthy.
    pub(crate) fn notes(&self) -> Vec<String> {
        self.cut_links().chain(self.zone_note()).collect()
    }

    fn cut_links(&self) -> impl Iterator<Item = String> {
        self.0.iter().filter_map(|(from, place)| {
            let unreached = place.report.as_ref()?.unreached.iter();
            let healthy: Vec<String> = unreached
                .filter(|to| self.0.get(to).is_some_and(|to| to.is_settled))
                .map(NodeId::to_string)
                .collect();
            (!healthy.is_empty()).then(|| {
                format!(
                    "node {from} does not reach node {}; the next election may need that link",
                    healthy.join(", ")
                )
            })
        })
    }

    /// Whether a majority would be left after the loss of any one zone. `None` if no master names a zone.
    fn zone_note(&self) -> Option<String> {
        let writing = || self.0.values().filter(|place| place.is_writing);
        let mut n_by_zone: BTreeMap<&str, usize> = BTreeMap::new();
        for zone in writing().filter_map(|place| place.zone.as_deref()) {
            *n_by_zone.entry(zone).or_default() += 1;
        }
        let (zone, n_in_zone) = n_by_zone.into_iter().max_by_key(|(_, n)| *n)?;
        let n_left = writing().count() - n_in_zone;
        let n_unknown = writing().filter(|place| place.zone.is_none()).count();
        let n_needed = quorum(self.0.len());
        Some(if n_left < n_needed {
            format!(
                "the loss of zone {zone} would stop writes: it leaves {n_left} of the {n_needed} voters that are needed"
            )
        } else if n_left < n_needed + n_unknown {
            "it is unknown whether the loss of a zone is tolerated: not all voters report a --domain".to_owned()
        } else {
            "the loss of any one zone is tolerated".to_owned()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topology<T>(voters: &[T], place: impl Fn(&T) -> VoterPlace) -> Topology {
        Topology((1..).map(NodeId).zip(voters.iter().map(place)).collect())
    }

    fn sound(report: MemberReport) -> VoterPlace {
        VoterPlace {
            is_writing: true,
            is_settled: true,
            zone: None,
            report: Some(report),
        }
    }

    #[test]
    fn a_leader_is_slow_only_beside_a_much_faster_voter() {
        // The masters stand on a line, at these distances in milliseconds. The first three vote.
        let slow_leader = |positions: &[u64]| {
            let voters = topology(&positions[..3], |own| {
                let others = (1..)
                    .map(NodeId)
                    .zip(positions)
                    .filter(|(_, it)| *it != own);
                let round_trips =
                    others.map(|(node, it)| (node, Duration::from_millis(it.abs_diff(*own))));
                sound(MemberReport {
                    round_trips: round_trips.collect(),
                    ..MemberReport::default()
                })
            });
            voters.slow_leader(NodeId(1), Duration::from_millis(150))
        };
        assert_eq!(slow_leader(&[0, 100, 101]), None);
        assert_eq!(slow_leader(&[0, 800, 1100]), None);
        assert_eq!(
            slow_leader(&[0, 1, 200, 201, 202]),
            None,
            "learners commit nothing"
        );
        let message = slow_leader(&[0, 800, 801]).expect("far away").message;
        assert!(message.ends_with("transfer-leader 2'"), "{message}");
    }

    #[test]
    fn only_a_missing_link_to_a_healthy_voter_is_noted() {
        let mut voters = topology(&[vec![], vec![3, 4], vec![], vec![]], |unreached| {
            sound(MemberReport {
                unreached: unreached.iter().copied().map(NodeId).collect(),
                ..MemberReport::default()
            })
        });
        voters.0.insert(NodeId(4), VoterPlace::default());
        assert_eq!(
            voters.notes(),
            ["node 2 does not reach node 3; the next election may need that link"]
        );
    }

    #[test]
    fn the_note_on_zones_counts_only_voters_that_write() {
        // A letter is the zone of a voter, `?` a voter without one, and `-` a dead voter.
        for (zones, part) in [
            ("???", None),
            ("abc", Some("any one zone is tolerated")),
            ("aabbc", Some("any one zone is tolerated")),
            (
                "aab",
                Some("zone a would stop writes: it leaves 1 of the 2"),
            ),
            (
                "aabc-",
                Some("zone a would stop writes: it leaves 2 of the 3"),
            ),
            ("ab?", Some("unknown")),
            ("abcd?", Some("any one zone is tolerated")),
        ] {
            let voters = topology(&Vec::from_iter(zones.chars()), |zone| VoterPlace {
                is_writing: *zone != '-',
                zone: zone.is_alphabetic().then(|| zone.to_string()),
                ..VoterPlace::default()
            });
            let note = voters.zone_note();
            let matches = note.as_ref().map(|it| it.contains(part.unwrap_or("")));
            assert_eq!(matches, part.map(|_| true), "{zones}: {note:?}");
        }
    }
}
