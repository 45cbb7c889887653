//! Raft timing: the heartbeat interval, the election timeouts, their profiles, and all timeouts derived from them.
//!
//! Every duration that depends on the speed of failure detection is computed here, so that a profile changes all of
//! them together.
//!
//! Under overload the times are *stretched*: doubled once per *level*, up to a *ceiling* (`adaptive_timing`).
//!
//! In a *fast election*, followers do not wait for their election timers: they *probe* a silent leader, and campaign if
//! it refuses the connection or does not respond within the *silence timeout*.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Shortest accepted heartbeat interval: below it, CPU scheduling delays cause elections.
const HEARTBEAT_MIN: Duration = Duration::from_millis(5);
/// Longest election timeout that is accepted.
const ELECTION_MAX: Duration = Duration::from_secs(60);
/// Minimum time before a leadership transfer is reported to an operator as failed.
const HAND_OVER_TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// No timing makes a member count as stalled sooner: TCP and disks recover from shorter troubles by themselves.
const STALL_MAX_LEAST: Duration = Duration::from_secs(3);
/// Minimum number of heartbeats per minimum election timeout: one may be lost or late.
const HEARTBEATS_MIN: u32 = 2;
/// Each stretch level multiplies the silence timeout by this. The election timeouts only double, so a fast election
/// has less of a head start under overload.
const SILENCE_GROWTH: u32 = 3;
/// This many agents reconnect within 200 ms after a failover, and add nothing to the silence timeout.
const SMALL_CLUSTER_AGENTS: usize = 1000;
/// Addition to the silence timeout for each further agent, and its limit.
const SILENCE_PER_AGENT: Duration = Duration::from_micros(50);
const SILENCE_FOR_AGENTS_MAX: Duration = Duration::from_secs(1);

/// Timing that fits a kind of network and disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Profile {
    /// One machine or rack, disks that sync within 10 ms in all but one of a thousand cases, and
    /// processors that masters need not share.
    Fast,
    /// One data centre: a network below 10 ms.
    #[default]
    Lan,
    /// Several data centres: a network below 150 ms.
    Wan,
}

impl Profile {
    const ALL: [Self; 3] = [Self::Fast, Self::Lan, Self::Wan];

    /// Its name in flags.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fast => "fast",
            Self::Lan => "lan",
            Self::Wan => "wan",
        }
    }

    /// Its values.
    #[must_use]
    pub const fn timing(self) -> Timing {
        let (heartbeat, election_min, election_max) = match self {
            Self::Fast => (20, 60, 120),
            Self::Lan => (50, 150, 300),
            Self::Wan => (250, 1000, 2000),
        };
        Timing {
            heartbeat: Duration::from_millis(heartbeat),
            election_min: Duration::from_millis(election_min),
            election_max: Duration::from_millis(election_max),
            fast_election: true,
            adaptive: true,
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A name that is not that of a [`Profile`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is no timing profile; there are fast, lan and wan")]
pub struct UnknownProfile(String);

impl FromStr for Profile {
    type Err = UnknownProfile;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut all = Self::ALL.into_iter();
        all.find(|profile| profile.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| UnknownProfile(text.to_owned()))
    }
}

/// The heartbeat interval and the election timeouts. All voters of a cluster must use the same values: a leader relies
/// on how long its followers wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// Least time without a leader before a follower campaigns.
    pub election_min: Duration,
    /// Greatest such time, and the leader's lease.
    pub election_max: Duration,
    /// Whether a leader is considered lost before its lease ends, when it refuses connections or answers no probe. Each
    /// master decides this independently.
    pub fast_election: bool,
    /// Whether the times grow under overload, at most to those of [`Profile::Wan`]. Each master decides this for
    /// itself alone.
    pub adaptive: bool,
}

impl Default for Timing {
    fn default() -> Self {
        Profile::default().timing()
    }
}

impl fmt::Display for Timing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "heartbeat {:?}, election timeout {:?} to {:?}",
            self.heartbeat, self.election_min, self.election_max
        )
    }
}

/// An invalid timing. The messages name the flags that set it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TimingError {
    /// Ordinary CPU scheduling delays would cause elections.
    #[error("--heartbeat-interval={0:?} is too short; give it at least {HEARTBEAT_MIN:?}")]
    TooFast(Duration),
    /// One late heartbeat would cost the leadership.
    #[error(
        "--election-timeout-min={min:?} is too short for --heartbeat-interval={heartbeat:?}; give \
         it at least {HEARTBEATS_MIN} times the heartbeat interval, better three times"
    )]
    FewHeartbeats {
        /// The heartbeat interval.
        heartbeat: Duration,
        /// The least election timeout.
        min: Duration,
    },
    /// Candidates would tie.
    #[error(
        "--election-timeout-max={max:?} must be greater than --election-timeout-min={min:?}, \
         better twice that: masters choose a time between them so that they do not campaign at once"
    )]
    NoSpread {
        /// The least election timeout.
        min: Duration,
        /// The greatest.
        max: Duration,
    },
    /// The election timeout is implausibly long.
    #[error("--election-timeout-max={0:?} is too long; give it at most {ELECTION_MAX:?}")]
    TooSlow(Duration),
    /// Replication counts in whole milliseconds.
    #[error("{flag}={value:?} is not a whole number of milliseconds")]
    Fraction {
        /// The name of the flag.
        flag: &'static str,
        /// Its value.
        value: Duration,
    },
}

impl Timing {
    /// Whether the times fit together.
    ///
    /// # Errors
    /// When they do not.
    pub fn check(&self) -> Result<(), TimingError> {
        for (flag, value) in [
            ("--heartbeat-interval", self.heartbeat),
            ("--election-timeout-min", self.election_min),
            ("--election-timeout-max", self.election_max),
        ] {
            if value.subsec_nanos() % 1_000_000 != 0 {
                return Err(TimingError::Fraction { flag, value });
            }
        }
        if self.heartbeat < HEARTBEAT_MIN {
            return Err(TimingError::TooFast(self.heartbeat));
        }
        if self.election_max > ELECTION_MAX {
            return Err(TimingError::TooSlow(self.election_max));
        }
        if self.election_min / HEARTBEATS_MIN < self.heartbeat {
            return Err(TimingError::FewHeartbeats {
                heartbeat: self.heartbeat,
                min: self.election_min,
            });
        }
        if self.election_max <= self.election_min {
            return Err(TimingError::NoSpread {
                min: self.election_min,
                max: self.election_max,
            });
        }
        Ok(())
    }

    /// Whether masters with these times may vote together.
    #[must_use]
    pub fn agrees_with(&self, other: &Self) -> bool {
        (self.heartbeat, self.election_min, self.election_max)
            == (other.heartbeat, other.election_min, other.election_max)
    }

    /// The longest times that may be in force.
    pub(crate) fn ceiling(&self) -> Self {
        if !self.adaptive {
            return *self;
        }
        let wan = Profile::Wan.timing();
        Self {
            heartbeat: self.heartbeat.max(wan.heartbeat),
            election_min: self.election_min.max(wan.election_min),
            election_max: self.election_max.max(wan.election_max),
            ..*self
        }
    }

    /// The times, doubled `level` times but not beyond the ceiling.
    pub(crate) fn stretched(&self, level: u32) -> Self {
        let ceiling = self.ceiling();
        let factor = 2_u32.saturating_pow(level);
        let stretch = |time: Duration, max| time.saturating_mul(factor).min(max);
        Self {
            heartbeat: stretch(self.heartbeat, ceiling.heartbeat),
            election_min: stretch(self.election_min, ceiling.election_min),
            election_max: stretch(self.election_max, ceiling.election_max),
            ..*self
        }
    }

    /// The level at which all times are at the ceiling.
    pub(crate) fn level_max(&self) -> u32 {
        let levels = 0..u32::BITS;
        let below = levels.take_while(|level| self.stretched(*level) != self.ceiling());
        below.count() as u32
    }

    /// Returns how long a leader may be silent, including the probe, before a fast election starts. `None` if only the
    /// election timer applies: without fast elections, and from the timeouts of [`Profile::Wan`] on.
    ///
    /// With the profile `lan` this is 150 + 50 = 200 ms at level 0, and 600 ms at level 1. 3,000 agents add 100 ms.
    pub(crate) fn silence_timeout(&self, level: u32, n_agents: usize) -> Option<Duration> {
        let stretched = self.stretched(level);
        let wan = Profile::Wan.timing();
        let is_below_wan =
            stretched.election_min < wan.election_min && stretched.election_max < wan.election_max;
        if !self.fast_election || !is_below_wan {
            return None;
        }
        // The two are equal in all profiles; they differ only if flags set the timeouts.
        let election_timeout = self.election_min.max(self.election_max / 2);
        let at_level_zero = election_timeout + self.heartbeat;
        let at_level = at_level_zero.saturating_mul(SILENCE_GROWTH.saturating_pow(level));
        // An ordinary election can start after the leader's lease plus the shortest election timeout, which is the sum
        // that `quorum_ack_age_max` returns. Stretching does not delay a fast election beyond that time.
        let earliest_election_timer = stretched.quorum_ack_age_max();
        Some(at_level.min(earliest_election_timer) + extra_silence_for_agents(n_agents))
    }

    /// Returns how long a leader whose lease has lapsed holds its responses before it closes its streams.
    pub(crate) fn doubt_max(&self) -> Duration {
        self.election_max * 2
    }

    /// Returns the maximum age of a serving leader's last quorum acknowledgement. No election timer runs out before
    /// then. A fast election may replace the leader sooner, so nothing that must be correct relies on this.
    #[must_use]
    pub fn quorum_ack_age_max(&self) -> Duration {
        // A follower waits for the leader's lease to end, and then for its own election timeout.
        let lease = self.election_max;
        lease + self.election_min
    }

    /// Returns how long a leader that has stepped down looks for a majority between two silences.
    pub(crate) fn contact_time(&self) -> Duration {
        self.election_max * 2
    }

    /// Returns how long a member may lack an entry without progress before it counts as stalled.
    pub(crate) fn stall_max(&self) -> Duration {
        (self.election_max * 10).max(STALL_MAX_LEAST)
    }

    /// Returns how long a silent leader still counts as the leader.
    pub(crate) fn leader_silence_max(&self) -> Duration {
        self.election_max
    }

    /// Returns how long a member may be silent before it counts as dead; at least a second.
    pub(crate) fn member_silence_max(&self) -> Duration {
        (self.election_max * 3).max(Duration::from_secs(1))
    }

    /// Returns the interval for polling what changes without a notification: lease expiry, failures.
    pub(crate) fn poll_interval(&self) -> Duration {
        (self.election_max / 8).min(Duration::from_millis(50))
    }

    /// Returns the delay before a proposal is retried on a leader that has no lease yet.
    pub(crate) fn lease_retry(&self) -> Duration {
        self.heartbeat / 10
    }

    /// Returns how long a master that shuts down waits for another to lead.
    pub(crate) fn shutdown_transfer_timeout(&self) -> Duration {
        self.election_max * 3
    }

    /// Returns how long a master that keeps running waits for another to lead, while its operator awaits the result: on
    /// a busy machine an election takes longer than its timeouts suggest.
    pub(crate) fn hand_over_timeout(&self) -> Duration {
        self.shutdown_transfer_timeout().max(HAND_OVER_TIMEOUT_MIN)
    }

    /// Returns how long a proposal from a finished term may take to be visibly committed or discarded.
    pub(crate) fn outcome_timeout(&self) -> Duration {
        self.election_max
    }

    /// Returns how long a leader may take to confirm its leadership for a read.
    pub(crate) fn read_confirm_timeout(&self) -> Duration {
        self.election_max
    }

    /// Returns how long an append may stay unanswered while no other response arrives either. Far longer than a
    /// heartbeat: a slow disk is no reason to start over.
    pub(crate) fn append_timeout(&self) -> Duration {
        (self.election_max * 5).max(Duration::from_millis(1500))
    }

    /// Returns how long a heartbeat may stay unanswered after `timeouts` others in a row did.
    pub(crate) fn heartbeat_timeout(&self, timeouts: u32) -> Duration {
        let doubled = self
            .quorum_ack_age_max()
            .saturating_mul(2_u32.saturating_pow(timeouts));
        doubled.min(self.append_timeout())
    }

    /// Longest time to find out whether a connection to a leader is refused.
    pub(crate) fn probe_timeout(&self) -> Duration {
        self.heartbeat * 2
    }

    /// Returns the delay between the campaigns of two followers, which avoids split votes.
    pub(crate) fn stagger(&self) -> Duration {
        self.heartbeat * 3 / 5
    }

    /// Returns how long survivors try to replace a suspected leader, before they fall back to the election timeout.
    pub(crate) fn campaign_timeout(&self) -> Duration {
        self.election_max * 2
    }

    /// Returns the delay between two attempts of one follower: the others may notice the failure a little later.
    pub(crate) fn campaign_retry(&self) -> Duration {
        self.heartbeat / 6
    }
}

/// How much longer a large cluster waits for a silent leader, because a needless failover makes all agents reconnect.
fn extra_silence_for_agents(n_agents: usize) -> Duration {
    let n_further = n_agents.saturating_sub(SMALL_CLUSTER_AGENTS);
    let extra = SILENCE_PER_AGENT * u32::try_from(n_further).unwrap_or(u32::MAX);
    extra.min(SILENCE_FOR_AGENTS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(heartbeat: u64, min: u64, max: u64) -> Timing {
        Timing {
            heartbeat: Duration::from_millis(heartbeat),
            election_min: Duration::from_millis(min),
            election_max: Duration::from_millis(max),
            ..Timing::default()
        }
    }

    #[test]
    fn profiles_are_valid_and_found_by_name() {
        for profile in Profile::ALL {
            assert_eq!(profile.timing().check(), Ok(()));
            assert_eq!(profile.name().parse(), Ok(profile));
        }
        let error = "slow"
            .parse::<Profile>()
            .expect_err("no profile")
            .to_string();
        assert!(error.contains("'slow'") && error.contains("wan"), "{error}");
    }

    #[test]
    fn errors_name_the_flag_and_its_value() {
        for (timing, parts) in [
            (ms(2, 150, 300), ["--heartbeat-interval=2ms", "5ms"]),
            (
                ms(100, 150, 300),
                ["--election-timeout-min=150ms", "--heartbeat-interval=100ms"],
            ),
            (
                ms(50, 150, 150),
                [
                    "--election-timeout-max=150ms",
                    "--election-timeout-min=150ms",
                ],
            ),
            (ms(50, 150, 61_000), ["--election-timeout-max=61s", "60s"]),
        ] {
            let error = timing.check().expect_err("cannot work").to_string();
            for part in parts {
                assert!(error.contains(part), "no {part} in: {error}");
            }
        }
        let mut odd = ms(50, 150, 300);
        odd.heartbeat += Duration::from_micros(500);
        let error = odd.check().expect_err("cannot work").to_string();
        assert!(error.contains("--heartbeat-interval=50.5ms"), "{error}");
    }

    #[test]
    fn stretched_times_are_valid_and_end_at_those_of_wan() {
        let wan = Profile::Wan.timing();
        assert_eq!(Profile::ALL.map(|p| p.timing().level_max()), [5, 3, 0]);
        assert_eq!(Timing::default().stretched(u32::MAX), wan);
        assert_eq!(Timing::default().stretched(1), ms(100, 300, 600));
        for timing in [
            ms(5, 10, 11),
            ms(400, 800, 900),
            ms(50, 1500, 1800),
            ms(50, 100, 5000),
        ] {
            for level in 0..=timing.level_max() {
                assert_eq!(timing.stretched(level).check(), Ok(()), "{timing}, {level}");
            }
        }
    }

    #[test]
    fn the_silence_timeout_follows_profile_level_and_agents() {
        let silence_ms = |profile: Profile, level, n_agents| {
            let timeout = profile.timing().silence_timeout(level, n_agents);
            timeout.map(|timeout| timeout.as_millis())
        };
        assert_eq!(
            Profile::ALL.map(|profile| silence_ms(profile, 0, 0)),
            [Some(80), Some(200), None]
        );
        assert_eq!(
            [1, 2, 3].map(|level| silence_ms(Profile::Lan, level, 0)),
            [Some(600), Some(1800), None]
        );
        assert_eq!(
            [10_000, usize::MAX].map(|n_agents| silence_ms(Profile::Lan, 0, n_agents)),
            [Some(650), Some(1200)]
        );
        let switched_off = Timing {
            fast_election: false,
            ..Timing::default()
        };
        assert_eq!(switched_off.silence_timeout(0, 0), None);
    }

    #[test]
    fn only_the_times_must_agree() {
        let other = Timing {
            fast_election: false,
            ..Timing::default()
        };
        assert!(Timing::default().agrees_with(&other));
        assert!(!Timing::default().agrees_with(&Profile::Fast.timing()));
    }
}
