//! Detection of an overloaded leader, so that it can hold back offers and launches, and inform operators.
//!
//! The leader's thread that serves agents has a heartbeat every `REPORT_INTERVAL_MS`. At each heartbeat, the leader
//! looks for signs of overload in what it has observed since the previous one.
//!
//! A *sign* is a symptom such as a long queue or a refused agent. Signs that follow each other within 5 s form one
//! *episode*.

use std::fmt;

use crate::listening::REPORT_INTERVAL_MS;

/// An overload is reported for this long after its last sign.
const REPORTED_FOR_MS: u64 = 5_000;
/// An overload that lasts longer is listed as a problem in the status.
const BURST_MAX_MS: u64 = 30_000;
/// A leader is overloaded if [`Backlog::commits`] exceeds this number.
const BACKLOG_MAX: usize = 2_048;
/// More agent disconnects than this between two heartbeats mean that agents are giving up on a slow leader.
const DISCONNECTS_MAX: usize = 8;

/// The bottleneck of an overloaded leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overload {
    /// Agents are refused at the limit of open files.
    OpenFiles,
    /// The threads that serve agents run late.
    AgentThreads,
    /// Connections of agents wait.
    Connections,
    /// Many agents lose their connections.
    Disconnects,
    /// Agents wait to attach.
    Attachments,
    /// Reports of agents wait to be committed.
    Reports,
    /// Commits queue up.
    Commits,
}

impl Overload {
    /// Its name in the status and the log.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::OpenFiles => "open_files",
            Self::AgentThreads => "agent_threads",
            Self::Connections => "connections",
            Self::Disconnects => "disconnects",
            Self::Attachments => "attachments",
            Self::Reports => "reports",
            Self::Commits => "commits",
        }
    }
}

/// The lengths of a leader's queues at one moment.
#[derive(Debug, Clone, Copy, Default)]
pub struct Backlog {
    /// Agents that wait to attach.
    pub attachments: usize,
    /// Agents that wait to report.
    pub reports: usize,
    /// The length of the longer of two queues: the commands that wait to be proposed or committed, and the applied log
    /// entries whose effects wait to be carried out.
    pub commits: usize,
}

impl Backlog {
    fn overload(self) -> Option<Overload> {
        if self.attachments > 0 {
            Some(Overload::Attachments)
        } else if self.reports > 0 {
            Some(Overload::Reports)
        } else if self.commits > BACKLOG_MAX {
            Some(Overload::Commits)
        } else {
            None
        }
    }

    /// Whether more offers and launches would only make a queue longer.
    #[must_use]
    pub fn is_backed_up(self, episode: Option<OverloadEpisode>, now_ms: u64) -> bool {
        let calls_for_fewer_offers = |episode: OverloadEpisode| {
            // Fewer offers would not free file descriptors, and the shortage lasts until an
            // operator acts.
            let do_fewer_offers_help = episode.overload != Overload::OpenFiles;
            let is_within_two_heartbeats = now_ms <= episode.last_ms + 2 * REPORT_INTERVAL_MS;
            do_fewer_offers_help && is_within_two_heartbeats
        };
        self.overload().is_some() || episode.is_some_and(calls_for_fewer_offers)
    }
}

/// The signs of overload since the last heartbeat.
#[derive(Debug, Clone, Copy, Default)]
pub struct Observation {
    /// The leader's lease has lapsed, so it cannot be sure that it still leads.
    pub in_doubt: bool,
    /// The port for agents takes no further connection, because of the limit of open files.
    pub port_is_full: bool,
    /// That port kept connections waiting, or dropped them.
    pub port_fell_behind: bool,
    /// Whether an agent was told to retry later.
    pub turned_away: bool,
    /// Streams of agents that ended.
    pub n_disconnects: usize,
    /// The current backlog.
    pub backlog: Backlog,
}

impl Observation {
    /// Whether every agent that tried could have reached the leader.
    #[must_use]
    pub fn was_admitting(self) -> bool {
        let port_was_open = !self.port_is_full && !self.port_fell_behind;
        !self.in_doubt && port_was_open && !self.turned_away && !self.has_many_disconnects()
    }

    /// Whether many agents disconnected. That may be the only trace of agents that could not attach: those of releases
    /// 0.1 and 0.2 give up after 2 s, often before the leader learns who they are.
    fn has_many_disconnects(self) -> bool {
        self.n_disconnects > DISCONNECTS_MAX
    }

    /// The bottleneck, if there is one. `missed_ms` is the time in which the leader could not
    /// receive from its agents.
    #[must_use]
    pub fn overload(self, missed_ms: u64) -> Option<Overload> {
        if self.port_is_full {
            Some(Overload::OpenFiles)
        } else if self.port_fell_behind {
            Some(Overload::Connections)
        } else if self.turned_away {
            Some(Overload::Attachments)
        } else if self.has_many_disconnects() {
            Some(Overload::Disconnects)
        } else if missed_ms > 0 && !self.in_doubt {
            // Time without a lease counts as missed too, but is no overload. Here only late threads are left as a cause.
            Some(Overload::AgentThreads)
        } else {
            self.backlog.overload()
        }
    }
}

/// A period of overload.
#[derive(Debug, Clone, Copy)]
pub struct OverloadEpisode {
    /// The last sign of it.
    pub overload: Overload,
    first_ms: u64,
    last_ms: u64,
}

impl OverloadEpisode {
    /// Starts or extends the episode if there is a sign of overload, and ends it if its last sign is too old.
    #[must_use]
    pub fn next(last: Option<Self>, sign: Option<Overload>, now_ms: u64) -> Option<Self> {
        let recent = last.filter(|episode| now_ms < episode.last_ms + REPORTED_FOR_MS);
        let Some(overload) = sign else {
            return recent;
        };
        Some(Self {
            overload,
            first_ms: recent.map_or(now_ms, |episode| episode.first_ms),
            last_ms: now_ms,
        })
    }

    /// Whether it is more than a burst, so that an operator has to act.
    #[must_use]
    pub fn is_lasting(&self) -> bool {
        self.overload == Overload::OpenFiles || self.last_ms - self.first_ms >= BURST_MAX_MS
    }
}

impl fmt::Display for OverloadEpisode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let symptom = match self.overload {
            Overload::OpenFiles => {
                "agents are refused at the limit of open files; raise LimitNOFILE"
            }
            Overload::AgentThreads => "the threads that serve agents run late",
            Overload::Connections => "connections of agents wait",
            Overload::Disconnects => "many agents lose their connections",
            Overload::Attachments => "agents wait to attach",
            Overload::Reports => "reports of agents wait to be committed",
            Overload::Commits => "commits queue up",
        };
        let seconds = (self.last_ms - self.first_ms) / 1000;
        write!(f, "the leader is overloaded for {seconds} s: {symptom}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_disconnects_stop_the_count_of_silence_and_a_few_do_not() {
        let after = |n_disconnects| {
            let observation = Observation {
                n_disconnects,
                ..Observation::default()
            };
            (observation.was_admitting(), observation.overload(0))
        };
        assert_eq!(after(DISCONNECTS_MAX), (true, None));
        assert_eq!(
            after(DISCONNECTS_MAX + 1),
            (false, Some(Overload::Disconnects))
        );
    }

    #[test]
    fn a_full_port_counts_also_between_the_attempts_of_an_agent() {
        let observation = Observation {
            port_is_full: true,
            ..Observation::default()
        };
        assert!(!observation.was_admitting());
        assert_eq!(observation.overload(250), Some(Overload::OpenFiles));
    }

    #[test]
    fn a_leader_without_its_lease_is_not_listening_and_not_overloaded() {
        let observation = Observation {
            in_doubt: true,
            ..Observation::default()
        };
        assert!(!observation.was_admitting());
        assert_eq!(observation.overload(250), None);
        let late = Observation::default().overload(250);
        assert_eq!(late, Some(Overload::AgentThreads));
    }

    #[test]
    fn offers_and_launches_wait_for_queues_and_fresh_signs_but_not_for_open_files() {
        let idle = Backlog::default();
        assert!(!idle.is_backed_up(None, 0));
        assert!(Backlog { reports: 1, ..idle }.is_backed_up(None, 0));
        let commits = |commits| Backlog { commits, ..idle }.is_backed_up(None, 0);
        assert!(!commits(BACKLOG_MAX) && commits(BACKLOG_MAX + 1));

        let episode = |overload| OverloadEpisode::next(None, Some(overload), 1_000);
        assert!(idle.is_backed_up(episode(Overload::Disconnects), 1_500));
        assert!(!idle.is_backed_up(episode(Overload::Disconnects), 1_501));
        assert!(!idle.is_backed_up(episode(Overload::OpenFiles), 1_000));
    }

    #[test]
    fn an_episode_bridges_short_pauses_and_ends_after_a_long_one() {
        let mut episode = None;
        for now_ms in (0..=BURST_MAX_MS).step_by(1_000) {
            assert!(!episode.is_some_and(|it: OverloadEpisode| it.is_lasting()));
            let sign = (now_ms % 3_000 == 0).then_some(Overload::Reports);
            episode = OverloadEpisode::next(episode, sign, now_ms);
        }
        assert!(episode.is_some_and(|it| it.is_lasting()));
        let later_ms = BURST_MAX_MS + REPORTED_FOR_MS;
        assert!(OverloadEpisode::next(episode, None, later_ms).is_none());
        let again = OverloadEpisode::next(episode, Some(Overload::Reports), later_ms);
        assert!(again.is_some_and(|it| !it.is_lasting()));
    }
}
