//! The rules by which a leader steps down and falls silent, so that the others can elect. A pure state machine.
//!
//! openraft keeps a leader until it hears of a higher term, and each follower that it reaches votes for nobody else.
//! So a leader falls silent when no majority answers it, or when it cannot commit and others could. Silence alone would
//! deadlock if it has an entry that the next leader needs, or if it is the only possible leader. It therefore
//! alternates with contact, until a majority answers again.

use std::time::Duration;

use crate::network::ContactPhase;

/// The reason that a leader steps down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepDownReason {
    /// No majority answers.
    QuorumLost,
    /// A majority answers, but stores nothing. The leader *gives way*.
    NoProgress,
}

/// What a leader saw during one tick.
#[derive(Debug, Clone, Copy)]
pub(super) struct LeaderObservation {
    /// The time for which it ran.
    pub(super) awake: Duration,
    /// Whether a majority acknowledged a newer message.
    pub(super) has_new_ack: bool,
    pub(super) stall_of_majority: Duration,
    /// Whether the other voters could form a majority without it.
    pub(super) is_replaceable: bool,
}

/// The times of these rules, at the timing in force.
#[derive(Debug, Clone, Copy)]
pub(super) struct StepDownTimes {
    pub(super) without_ack_max: Duration,
    pub(super) stall_max: Duration,
    pub(super) silence: Duration,
    pub(super) contact: Duration,
}

/// The state of one leader in one term.
#[derive(Debug, Clone, Copy)]
pub(super) enum StepDown {
    Leading {
        without_ack: Duration,
        replaceable_for: Duration,
    },
    Silent {
        reason: StepDownReason,
        elapsed: Duration,
    },
    SeekingMajority {
        elapsed: Duration,
    },
}

impl StepDown {
    pub(super) const LEADING: Self = Self::Leading {
        without_ack: Duration::ZERO,
        replaceable_for: Duration::ZERO,
    };

    const fn silent(reason: StepDownReason) -> Self {
        Self::Silent {
            reason,
            elapsed: Duration::ZERO,
        }
    }

    pub(super) const fn phase(self) -> ContactPhase {
        match self {
            Self::Leading { .. } => ContactPhase::Leading,
            Self::Silent { .. } => ContactPhase::Silent,
            Self::SeekingMajority { .. } => ContactPhase::SeekingMajority,
        }
    }

    /// Returns the state after a tick.
    pub(super) fn next(self, seen: LeaderObservation, times: StepDownTimes) -> Self {
        match self {
            Self::Leading {
                without_ack,
                replaceable_for,
            } => {
                let continued = |holds, time| {
                    if holds {
                        time + seen.awake
                    } else {
                        Duration::ZERO
                    }
                };
                let without_ack = continued(!seen.has_new_ack, without_ack);
                // Members that have only just returned, or have just heard from it again, get the whole time too.
                let replaceable_for = continued(seen.is_replaceable, replaceable_for);
                if without_ack >= times.without_ack_max {
                    Self::silent(StepDownReason::QuorumLost)
                } else if seen.stall_of_majority.min(replaceable_for) >= times.stall_max {
                    Self::silent(StepDownReason::NoProgress)
                } else {
                    Self::Leading {
                        without_ack,
                        replaceable_for,
                    }
                }
            }
            // A late answer to a message from before the silence.
            Self::Silent {
                reason: StepDownReason::QuorumLost,
                ..
            }
            | Self::SeekingMajority { .. }
                if seen.has_new_ack =>
            {
                Self::LEADING
            }
            Self::Silent { elapsed, .. } if elapsed + seen.awake >= times.silence => {
                Self::SeekingMajority {
                    elapsed: Duration::ZERO,
                }
            }
            Self::Silent { reason, elapsed } => Self::Silent {
                reason,
                elapsed: elapsed + seen.awake,
            },
            Self::SeekingMajority { elapsed } if elapsed + seen.awake >= times.contact => {
                Self::silent(StepDownReason::QuorumLost)
            }
            Self::SeekingMajority { elapsed } => Self::SeekingMajority {
                elapsed: elapsed + seen.awake,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Runs a tick of a second for each letter: `a` a majority answers and stores, `-` none answers, `s` one answers
    /// but has long stored nothing, `S` the same while others could lead. Returns the phases, by their initials, with
    /// `c` for contact.
    fn phases(ticks: &str) -> String {
        let times = StepDownTimes {
            without_ack_max: SECOND * 2,
            stall_max: SECOND * 3,
            silence: SECOND * 3,
            contact: SECOND * 2,
        };
        let mut state = StepDown::LEADING;
        let run = |tick| {
            let seen = LeaderObservation {
                awake: SECOND,
                has_new_ack: tick != '-',
                stall_of_majority: SECOND * if tick == 'a' { 0 } else { 60 },
                is_replaceable: matches!(tick, 'a' | 'S'),
            };
            state = state.next(seen, times);
            match state.phase() {
                ContactPhase::Leading => 'l',
                ContactPhase::Silent => 's',
                ContactPhase::SeekingMajority => 'c',
            }
        };
        ticks.chars().map(run).collect()
    }

    #[test]
    fn without_a_majority_silence_and_contact_alternate_until_one_answers() {
        assert_eq!(phases("a-a----------a"), "llllsssccssscl");
        assert_eq!(phases("--a"), "lsl");
    }

    #[test]
    fn a_leader_that_cannot_commit_gives_way_only_if_others_could_lead() {
        assert_eq!(phases("aaaaassssss"), "lllllllllll");
        assert_eq!(phases("SSsSSS"), "llllls");
    }

    #[test]
    fn answers_do_not_shorten_the_silence_of_a_leader_that_gave_way() {
        assert_eq!(phases("SSSSSSSS"), "llssscll");
    }
}
