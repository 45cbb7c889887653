//! The time that each master gets to answer an attachment, before the next one is tried.
//!
//! An abandoned attempt costs a leader as much as one that succeeds, so a leader that may be busy gets more time.
//!
//! An *attachment* is the agent's request to register or reregister. A leader *defers* it by asking for a later retry.
//! Example: a known agent that starts gives a silent master 2 s, then 4 s, then 8 s each time. A new agent begins with
//! 8 s, and gives every master 30 s once any was silent or has deferred it.

use std::collections::BTreeMap;
use std::time::Duration;

/// The first timeout of a known agent. Masters answer a known agent immediately; only the registration of a new
/// agent waits for a commit.
const TIMEOUT_FIRST: Duration = Duration::from_secs(2);
/// The timeout is doubled up to this for a master that did not answer. A new agent begins with it.
const DOUBLED_TIMEOUT_MAX: Duration = Duration::from_secs(8);
/// Agents that lose their leader spread their return over some time. The timeout grows by this multiple of that time.
const REATTACH_SPREADS: u32 = 6;
/// The timeout of a new agent at a busy leader. The agent cannot know how many others register, and has no tasks that
/// waiting endangers.
pub(super) const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct AnswerTimeouts {
    is_new_agent: bool,
    /// The timeout that every master gets at least.
    timeout_min: Duration,
    /// The next timeout, by address, of the masters that did not answer the last attempt, or deferred it.
    slow_masters: BTreeMap<String, Duration>,
}

impl AnswerTimeouts {
    pub(super) fn at_start(is_new_agent: bool) -> Self {
        Self {
            is_new_agent,
            timeout_min: if is_new_agent {
                DOUBLED_TIMEOUT_MAX
            } else {
                TIMEOUT_FIRST
            },
            slow_masters: BTreeMap::new(),
        }
    }

    /// The timeouts of an agent that was attached and has lost its leader. `reattach_spread` is the time over which the
    /// agents spread their return. It is longer in a large cluster, whose masters therefore get longer to answer.
    pub(super) fn after_attachment(reattach_spread: Duration) -> Self {
        Self {
            timeout_min: (TIMEOUT_FIRST + reattach_spread * REATTACH_SPREADS)
                .min(DOUBLED_TIMEOUT_MAX),
            ..Self::at_start(false)
        }
    }

    /// Returns the timeout of the next attempt at `address`, and forgets that this master was slow.
    pub(super) fn take_for_attempt(&mut self, address: &str) -> Duration {
        self.slow_masters
            .remove(address)
            .unwrap_or_default()
            .max(self.timeout_min)
    }

    /// Keeps the timeout of a deferred attempt, since the leader will be as slow at the next one.
    pub(super) fn note_deferred(&mut self, address: &str, timeout: Duration) {
        self.slow_masters.insert(address.to_owned(), timeout);
        self.extend_for_new_agent();
    }

    pub(super) fn note_unanswered(&mut self, address: &str, timeout: Duration) {
        self.slow_masters
            .insert(address.to_owned(), (timeout * 2).min(DOUBLED_TIMEOUT_MAX));
        self.extend_for_new_agent();
    }

    /// Makes a new agent wait longer: new agents that all move on would overwhelm the next master too.
    fn extend_for_new_agent(&mut self) {
        if self.is_new_agent {
            self.timeout_min = REGISTRATION_TIMEOUT;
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
                .take_for_attempt("a")
                .as_millis()
        };
        assert_eq!(
            [0, 200, 1_000, 4_000].map(timeout_ms),
            [2_000, 3_200, 8_000, 8_000]
        );
    }

    #[test]
    fn only_a_new_agent_waits_long_and_only_after_a_master_was_slow() {
        let unanswered_s = |mut timeouts: AnswerTimeouts| {
            ["a", "a", "a", "a", "b"].map(|address| {
                let timeout = timeouts.take_for_attempt(address);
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
