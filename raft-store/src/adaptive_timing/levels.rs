//! The evidence for longer timeouts, and the stretch levels that follow from it.
//!
//! A *stretch level* is the number of times that a timeout is doubled. Each kind of delay has its own level, and a
//! timeout follows the highest level among the kinds that affect it. For example, with late heartbeats at level 1 and
//! slow syncs at level 2, failure detection takes twice as long as configured, and the wait for votes four times.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use regency_types::NodeId;

use super::near_misses::NearMisses;
use super::round_trips::RoundTrips;
use super::stretch::{StretchCause, StretchLevel};
use crate::timing::Timing;

/// Time for which a follower's level counts after its last response.
const FOLLOWER_MEMORY: Duration = Duration::from_secs(5);
/// Maximum number of times that `--disk-stall-timeout` is doubled.
const DISK_LEVEL_MAX: u32 = 2;

/// A stretch level, and its cause unless it is 0.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Stretch {
    pub(super) level: u32,
    pub(super) cause: Option<StretchCause>,
}

/// The evidence about one leader. It is dropped when that leader's term ends.
#[derive(Debug)]
pub(super) struct TermEvidence {
    /// The Raft term.
    number: u64,
    pub(super) late_heartbeats: NearMisses,
    /// On a follower: the level that the leader last sent.
    pub(super) leader_level: u32,
    /// On the leader: the level in each follower's last response, and the time of that response.
    pub(super) follower_levels: BTreeMap<NodeId, (u32, Instant)>,
}

impl TermEvidence {
    fn new(number: u64, level_max: u32) -> Self {
        Self {
            number,
            late_heartbeats: NearMisses::new(level_max),
            leader_level: 0,
            follower_levels: BTreeMap::new(),
        }
    }
}

/// One level for each kind of evidence.
#[derive(Debug)]
pub(super) struct Levels {
    level_max: u32,
    pub(super) term: TermEvidence,
    /// Rises when the replication thread is busy or waits for a processor.
    pub(super) late_wake_ups: NearMisses,
    pub(super) round_trips: RoundTrips,
    /// Rises with the median of `round_trips`.
    pub(super) network: StretchLevel,
    /// Rises with slow syncs of the log, and lengthens the wait for votes.
    pub(super) syncs: StretchLevel,
    /// The number of terms in a row that ended before their leader made contact. Each counts as one level.
    pub(super) failed_campaigns: u32,
    /// Rises with slow syncs of the log, and lengthens `--disk-stall-timeout`.
    pub(super) disk_stall: StretchLevel,
}

impl Levels {
    pub(super) fn new(configured: &Timing) -> Self {
        let level_max = configured.level_max();
        let disk_level_max = if configured.adaptive {
            DISK_LEVEL_MAX
        } else {
            0
        };
        Self {
            level_max,
            term: TermEvidence::new(0, level_max),
            late_wake_ups: NearMisses::new(level_max),
            round_trips: RoundTrips::default(),
            network: StretchLevel::new(level_max),
            syncs: StretchLevel::new(level_max),
            failed_campaigns: 0,
            disk_stall: StretchLevel::new(disk_level_max),
        }
    }

    /// Returns the stretch of the timeouts that detect a failed leader.
    pub(super) fn detection_stretch(&self) -> Stretch {
        let level_and_cause = |stretch: &StretchLevel| (stretch.level(), stretch.cause());
        self.highest(&[
            (self.term.leader_level, Some(StretchCause::Leader)),
            level_and_cause(&self.term.late_heartbeats.stretch),
            level_and_cause(&self.network),
            level_and_cause(&self.late_wake_ups.stretch),
        ])
    }

    /// Returns the stretch of the wait for votes.
    pub(super) fn vote_stretch(&self) -> Stretch {
        let detection = self.detection_stretch();
        let stretch = self.highest(&[
            (self.failed_campaigns, Some(StretchCause::Election)),
            (detection.level, detection.cause),
            (self.syncs.level(), self.syncs.cause()),
        ]);
        Stretch {
            // Slow syncs make campaigns fail, so they are the cause that an operator needs to know.
            cause: self.syncs.cause().or(stretch.cause),
            ..stretch
        }
    }

    /// Returns the highest of `levels`, capped at the maximum. Among equal levels, the last one gives the cause.
    fn highest(&self, levels: &[(u32, Option<StretchCause>)]) -> Stretch {
        let capped = levels.iter().map(|&(level, cause)| Stretch {
            level: level.min(self.level_max),
            cause,
        });
        capped
            .filter(|stretch| stretch.level > 0)
            .max_by_key(|stretch| stretch.level)
            .unwrap_or_default()
    }

    /// Returns the levels that followers have reported recently.
    pub(super) fn follower_levels(&self) -> impl Iterator<Item = u32> + '_ {
        self.term.follower_levels.values().map(|(level, _)| *level)
    }

    /// Drops the evidence that is too old, or belongs to a term before `term`.
    pub(super) fn expire(&mut self, term: u64, now: Instant) {
        if self.term.number != term {
            self.term = TermEvidence::new(term, self.level_max);
        }
        for stretch in [
            &mut self.term.late_heartbeats.stretch,
            &mut self.late_wake_ups.stretch,
            &mut self.network,
            &mut self.syncs,
            &mut self.disk_stall,
        ] {
            stretch.lower_if_calm(now);
        }
        let followers = &mut self.term.follower_levels;
        followers.retain(|_, (_, at)| now.saturating_duration_since(*at) < FOLLOWER_MEMORY);
    }
}
