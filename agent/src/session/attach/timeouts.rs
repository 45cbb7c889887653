//! The time that each master gets to answer an attachment, before the next one is tried.
//!
//! An abandoned attempt costs a leader as much as one that succeeds, so a leader that may be busy gets more time.

use std::collections::BTreeMap;
use std::time::Duration;

/// A leader answers a known agent immediately and a new one after a commit; any other master answers immediately.
const TIMEOUT_FIRST: Duration = Duration::from_secs(2);
/// It is doubled up to this for a master that did not answer. A new agent begins with it.
const TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// The timeout grows by this many times the spread over which the agents of a lost leader return.
const REATTACH_SPREADS: u32 = 3;
/// For a new agent at a busy leader. It cannot know how many others register, and has no tasks that waiting endangers.
pub(super) const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct AnswerTimeouts {
    is_new_agent: bool,
    first: Duration,
    /// By address: the masters whose last answer was missing, or a deferral.
    slow: BTreeMap<String, Duration>,
}

impl AnswerTimeouts {
    pub(super) fn at_start(is_new_agent: bool) -> Self {
        Self {
            is_new_agent,
            first: if is_new_agent {
                TIMEOUT_MAX
            } else {
                TIMEOUT_FIRST
            },
            slow: BTreeMap::new(),
        }
    }

    pub(super) fn after_attachment(reattach_spread: Duration) -> Self {
        Self {
            first: (TIMEOUT_FIRST + reattach_spread * REATTACH_SPREADS).min(TIMEOUT_MAX),
            ..Self::at_start(false)
        }
    }

    /// The timeout of the next attempt.
    pub(super) fn take(&mut self, address: &str) -> Duration {
        self.slow
            .remove(address)
            .unwrap_or_default()
            .max(self.first)
    }

    /// The leader will be as slow at the next attempt.
    pub(super) fn note_deferred(&mut self, address: &str, timeout: Duration) {
        self.slow.insert(address.to_owned(), timeout);
        self.note_busy();
    }

    pub(super) fn note_unanswered(&mut self, address: &str, timeout: Duration) {
        self.slow
            .insert(address.to_owned(), (timeout * 2).min(TIMEOUT_MAX));
        self.note_busy();
    }

    /// New agents that all move on would overwhelm the next master too.
    fn note_busy(&mut self) {
        if self.is_new_agent {
            self.first = REGISTRATION_TIMEOUT;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_of_a_large_cluster_get_longer_to_answer() {
        let timeout_ms = |ms| {
            AnswerTimeouts::after_attachment(Duration::from_millis(ms))
                .take("a")
                .as_millis()
        };
        assert_eq!(
            [0, 400, 2_000, 8_000].map(timeout_ms),
            [2_000, 3_200, 8_000, 8_000]
        );
    }

    #[test]
    fn only_a_new_agent_waits_long_and_only_after_a_master_was_slow() {
        let unanswered_s = |mut timeouts: AnswerTimeouts| {
            ["a", "a", "a", "a", "b"].map(|address| {
                let timeout = timeouts.take(address);
                timeouts.note_unanswered(address, timeout);
                timeout.as_secs()
            })
        };
        assert_eq!(
            unanswered_s(AnswerTimeouts::at_start(true)),
            [8, 30, 30, 30, 30]
        );
        assert_eq!(
            unanswered_s(AnswerTimeouts::at_start(false)),
            [2, 4, 8, 8, 2]
        );
        assert_eq!(
            unanswered_s(AnswerTimeouts::after_attachment(Duration::ZERO)),
            [2, 4, 8, 8, 2]
        );
    }
}
