//! The measurements of a case, and the verdict on them. Times count from the beginning of the faults.
//!
//! A *steady period* begins with an answered write, and ends with a change of leader or a pause between answers. Writes
//! have *resumed* at the beginning of one that lasts. Its length covers each timeout by which a leader gives way.

use serde::{Deserialize, Serialize};

/// The time within which writes must resume at level 0. Each level doubles it, and the times below.
const LIMIT_MS: u64 = 5_000;
/// The longest pause between answers in a steady period: twice that of a writer.
const PAUSE_MS_MAX: u64 = 500;
/// The length of a steady period that lasts. In the part after the limit, health must be right.
const STEADY_MS: u64 = 6_000;
/// The time after which no further steady period is waited for.
const WAIT_MS_MAX: u64 = 10_000;

/// The observations while the faults of a case last.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Recovery {
    /// The stretch level of the case.
    pub(super) level: u32,
    /// The highest stretch level of any master.
    pub(super) level_reached: u32,
    pub(super) leader_changes: usize,
    /// The first answer to a write that began under the faults.
    pub(super) first_write_ms: Option<u64>,
    last_write_ms: u64,
    /// The beginning of the current steady period.
    pub(super) resumed_ms: Option<u64>,
    last_read_ms: Option<u64>,
    /// The last wrong report of health by a leader, and its time.
    wrong_health: Option<(u64, String)>,
}

impl Recovery {
    pub(super) fn new(level: u32) -> Self {
        Self {
            level,
            ..Self::default()
        }
    }

    pub(super) fn note_write(&mut self, now_ms: u64) {
        self.first_write_ms.get_or_insert(now_ms);
        self.resumed_ms.get_or_insert(now_ms);
        self.last_write_ms = now_ms;
    }

    pub(super) fn note_read(&mut self, now_ms: u64) {
        self.last_read_ms = Some(now_ms);
    }

    pub(super) fn note_leader_change(&mut self) {
        self.leader_changes += 1;
        self.resumed_ms = None;
    }

    pub(super) fn note_wrong_health(&mut self, now_ms: u64, what: String) {
        self.wrong_health = Some((now_ms, what));
    }

    /// Notes the time. Returns whether the observation goes on.
    pub(super) fn advance_to(&mut self, now_ms: u64) -> bool {
        if now_ms > self.last_write_ms + (PAUSE_MS_MAX << self.level) {
            self.resumed_ms = None;
        }
        match self.resumed_ms {
            Some(resumed_ms) => now_ms < resumed_ms + (STEADY_MS << self.level),
            None => now_ms < WAIT_MS_MAX << self.level,
        }
    }

    /// After the observation: the rule that is broken if writes had to resume, and a description.
    pub(super) fn violation(&self, has_readers: bool) -> Option<(&'static str, String)> {
        let limit_ms = LIMIT_MS << self.level;
        let Some(resumed_ms) = self.resumed_ms else {
            let what = match self.first_write_ms {
                None => format!("no write within {} s", (WAIT_MS_MAX << self.level) / 1000),
                Some(_) => "writes do not go on under one leader".to_owned(),
            };
            return Some(("I16", what));
        };
        if resumed_ms > limit_ms {
            return Some((
                "I16",
                format!("writes resume later than {} s", limit_ms / 1000),
            ));
        }
        if has_readers && self.last_read_ms < Some(resumed_ms) {
            return Some(("I16", "writes resume, and reads do not".to_owned()));
        }
        let (wrong_at_ms, what) = self.wrong_health.as_ref()?;
        (*wrong_at_ms > resumed_ms + limit_ms).then(|| ("health", what.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `event` every 100 ms until the observation ends.
    fn observed(level: u32, event: impl Fn(&mut Recovery, u64)) -> Recovery {
        let mut recovery = Recovery::new(level);
        let mut now_ms = 0;
        while recovery.advance_to(now_ms) {
            event(&mut recovery, now_ms);
            now_ms += 100;
        }
        recovery
    }

    fn with_outage(level: u32, outage_ms: std::ops::Range<u64>) -> Recovery {
        observed(level, |recovery, now_ms| {
            if !outage_ms.contains(&now_ms) {
                recovery.note_write(now_ms);
            }
        })
    }

    fn broken_rule(recovery: &Recovery) -> Option<&'static str> {
        recovery.violation(false).map(|(rule, _)| rule)
    }

    #[test]
    fn writes_must_resume_within_the_limit_of_the_level() {
        assert_eq!(broken_rule(&with_outage(0, 0..5_000)), None);
        assert_eq!(broken_rule(&with_outage(0, 0..5_100)), Some("I16"));
        assert_eq!(broken_rule(&with_outage(1, 0..5_100)), None);
        assert_eq!(broken_rule(&with_outage(0, 0..u64::MAX)), Some("I16"));
    }

    #[test]
    fn writes_must_go_on_under_one_leader() {
        assert_eq!(with_outage(0, 3_000..4_000).resumed_ms, Some(4_000));
        let unsettled = observed(0, |recovery, now_ms| {
            recovery.note_write(now_ms);
            if now_ms.is_multiple_of(4_000) {
                recovery.note_leader_change();
            }
        });
        assert_eq!(broken_rule(&unsettled), Some("I16"));
    }

    #[test]
    fn readers_must_be_served_too() {
        let mut recovery = with_outage(0, 0..1_000);
        recovery.note_read(0);
        assert!(recovery.violation(true).is_some());
        recovery.note_read(2_000);
        assert_eq!(recovery.violation(true), None);
    }

    #[test]
    fn health_may_be_wrong_until_the_limit() {
        let mut recovery = with_outage(0, 0..1_000);
        recovery.note_wrong_health(6_000, String::new());
        assert_eq!(broken_rule(&recovery), None);
        recovery.note_wrong_health(6_100, String::new());
        assert_eq!(broken_rule(&recovery), Some("health"));
    }
}
