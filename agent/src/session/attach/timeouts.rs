//! The time that each master gets to answer an attachment, before the next one is tried.
//!
//! An abandoned attempt costs a leader as much as one that succeeds, so a leader that may be busy gets more time.

use std::collections::BTreeMap;
use std::time::Duration;

/// A leader answers a known agent immediately and a new one after a commit; any other master answers immediately.
const TIMEOUT_FIRST: Duration = Duration::from_secs(2);
/// It is doubled up to this for a master that did not answer.
const TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// The timeout grows by this many times the spread over which the agents of a lost leader return.
const REATTACH_SPREADS: u32 = 3;
/// For a new agent at a busy leader. It cannot know how many others register, and has no tasks that waiting endangers.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);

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
            first: TIMEOUT_FIRST,
            slow: BTreeMap::new(),
        }
    }

    pub(super) fn after_attachment(reattach_spread: Duration) -> Self {
        Self {
            first: (TIMEOUT_FIRST + reattach_spread * REATTACH_SPREADS).min(TIMEOUT_MAX),
            ..Self::at_start(false)
        }
    }

    /// The timeout of the next attempt. `is_redirect`: another master has just named this one as the leader.
    pub(super) fn take(&mut self, address: &str, is_redirect: bool) -> Duration {
        match self.slow.remove(address) {
            Some(_) if self.is_new_agent && is_redirect => REGISTRATION_TIMEOUT,
            Some(timeout) => timeout,
            None => self.first,
        }
    }

    /// The leader will be as slow at the next attempt.
    pub(super) fn note_deferred(&mut self, address: &str, timeout: Duration) {
        self.slow.insert(address.to_owned(), timeout);
    }

    pub(super) fn note_unanswered(&mut self, address: &str, timeout: Duration) {
        self.slow
            .insert(address.to_owned(), (timeout * 2).min(TIMEOUT_MAX));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masters_of_a_large_cluster_get_longer_to_answer() {
        let timeout_ms = |ms| {
            AnswerTimeouts::after_attachment(Duration::from_millis(ms))
                .take("a", false)
                .as_millis()
        };
        assert_eq!(
            [0, 400, 2_000, 8_000].map(timeout_ms),
            [2_000, 3_200, 8_000, 8_000]
        );
    }

    #[test]
    fn only_a_new_agent_waits_long_and_only_for_a_slow_master_that_still_leads() {
        let unanswered_s = |mut timeouts: AnswerTimeouts| {
            [true, false, true, false].map(|is_redirect| {
                let timeout = timeouts.take("a", is_redirect);
                timeouts.note_unanswered("a", timeout);
                timeout.as_secs()
            })
        };
        assert_eq!(unanswered_s(AnswerTimeouts::at_start(true)), [2, 4, 30, 8]);
        assert_eq!(unanswered_s(AnswerTimeouts::at_start(false)), [2, 4, 8, 8]);
        assert_eq!(
            unanswered_s(AnswerTimeouts::after_attachment(Duration::ZERO)),
            [2, 4, 8, 8]
        );
    }
}
