//! Agreement of the masters on the time of day, without which no schedule fires.
//!
//! For example, the clocks of three voters show 12:00:00, 12:00:20 and 12:15:00. The first two are within 30 s of each
//! other and form a majority. The third master is *outvoted*.

use std::sync::PoisonError;

use regency_types::{NodeId, WallTime};

use super::Jobs;

/// Two clocks agree if they differ by no more than this.
const OFFSET_MAX_MS: u64 = 30_000;
/// For how long a clock that jumped is not trusted. Reports of other clocks are up to 5 s old, so it could agree with
/// one that has been corrected since.
const SETTLE_MS: u64 = 10_000;

/// The last jump of the wall clock, seen against the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct JumpDetector {
    /// The wall clock minus the monotonic clock, at the last reading.
    offset_ms: Option<i128>,
    settles_at_ms: u64,
}

impl JumpDetector {
    /// Records a reading of both clocks. Returns whether the last jump is long enough ago.
    fn observe(&mut self, wall: WallTime, monotonic_ms: u64) -> bool {
        let offset = i128::from(wall.0) - i128::from(monotonic_ms);
        let last_offset = self.offset_ms.replace(offset);
        let has_jumped =
            last_offset.is_some_and(|last| last.abs_diff(offset) > OFFSET_MAX_MS.into());
        if has_jumped {
            self.settles_at_ms = monotonic_ms + SETTLE_MS;
        }
        monotonic_ms >= self.settles_at_ms
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClockAgreement {
    /// A majority of the voters agrees with this master.
    Agreed,
    /// A majority agrees with that master instead.
    Outvoted(NodeId),
    /// Too few clocks are known, they all differ, or this one has just jumped.
    NoMajority,
}

impl Jobs {
    /// Compares a reading of this master's clock with those that the other voters have reported.
    pub(super) fn clock_agreement(&self, wall: WallTime) -> ClockAgreement {
        let consensus = &self.consensus;
        let members = self.consensus.members().members;
        let voters = members.iter().filter(|it| it.voter).map(|it| it.node);
        let others = voters.clone().filter(|node| *node != consensus.node());
        let clocks: Vec<_> = others
            .filter_map(|node| Some((node, consensus.process_report(node)?.wall)))
            .collect();
        let agreement = compare_clocks(wall, &clocks, voters.count());
        let is_settled = self.observe_clock(wall);
        match agreement {
            ClockAgreement::Agreed if !is_settled => ClockAgreement::NoMajority,
            _ => agreement,
        }
    }

    /// Records a reading of this master's clock. Returns whether it has not jumped within the last `SETTLE_MS`.
    pub(super) fn observe_clock(&self, wall: WallTime) -> bool {
        let mut jump_detector = self
            .jump_detector
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        jump_detector.observe(wall, self.clock.monotonic_ms())
    }

    /// The time of day, and whether a majority of the masters agrees with it.
    pub(crate) fn wall_and_agreement(&self) -> (WallTime, bool) {
        let wall = self.clock.wall();
        (wall, self.clock_agreement(wall) == ClockAgreement::Agreed)
    }
}

fn compare_clocks(
    own_wall: WallTime,
    others: &[(NodeId, WallTime)],
    n_voters: usize,
) -> ClockAgreement {
    let has_majority = |wall: WallTime| {
        let clocks = others.iter().map(|(_, it)| *it).chain([own_wall]);
        let agreeing = clocks.filter(|clock| clock.0.abs_diff(wall.0) <= OFFSET_MAX_MS);
        agreeing.count() > n_voters / 2
    };
    if has_majority(own_wall) {
        return ClockAgreement::Agreed;
    }
    let master_with_majority = others.iter().find(|(_, wall)| has_majority(*wall));
    master_with_majority.map_or(ClockAgreement::NoMajority, |(node, _)| {
        ClockAgreement::Outvoted(*node)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_is_not_trusted_right_after_a_jump() {
        let mut jump_detector = JumpDetector::default();
        let readings = [
            (500, 0),
            (501, 1),
            (4102, 2),
            (4111, 11),
            (4112, 12),
            (513, 13),
        ];
        let settled = readings.map(|(wall, monotonic)| {
            jump_detector.observe(WallTime(wall * 1000), monotonic * 1000)
        });
        assert_eq!(settled, [true, true, false, false, true, false]);
    }

    #[test]
    fn a_clock_counts_only_with_a_majority_of_all_voters() {
        let with = |seconds: &[u64], n_voters| {
            let others: Vec<_> = (2..)
                .zip(seconds)
                .map(|(node, it)| (NodeId(node), WallTime(it * 1000)))
                .collect();
            compare_clocks(WallTime(100_000), &others, n_voters)
        };
        assert_eq!(with(&[], 1), ClockAgreement::Agreed);
        assert_eq!(with(&[130, 900], 3), ClockAgreement::Agreed);
        assert_eq!(with(&[900, 901], 3), ClockAgreement::Outvoted(NodeId(2)));
        assert_eq!(with(&[900], 3), ClockAgreement::NoMajority);
        assert_eq!(with(&[100], 5), ClockAgreement::NoMajority);
    }
}
