//! The agents that the leader has refused lately, for the list of problems.

use std::collections::BTreeMap;

use crate::session::message::{AttachRefusal, Reason};

/// The most agents that are recorded at a time.
const AGENTS_MAX: usize = 256;
const TEXT_CHARS_MAX: usize = 500;
/// A refusal is listed for this long. An agent that runs tries again sooner.
const RETENTION_MS: u64 = 60_000;
/// A refusal that may be temporary is listed only if it goes on for this long. For example, an address becomes free
/// 6 s after its agent has died.
const LASTING_MS: u64 = 8_000;

/// An agent with the latest reason for its refusal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefusedAgent {
    /// Its host name, or its address if it sent no valid description.
    pub name: String,
    /// The text that it was sent.
    pub reason: String,
    /// The agent is listed once it has been refused at or after this time.
    listed_from_ms: u64,
    /// The time of its latest refusal.
    last_ms: u64,
}

/// Refused agents by address: they may have no id, or that of another agent.
#[derive(Debug, Default)]
pub struct RefusedAgents(BTreeMap<String, RefusedAgent>);

impl RefusedAgents {
    /// Records the refusal of an attach request.
    pub fn record(&mut self, address: &str, name: &str, refusal: &AttachRefusal, now_ms: u64) {
        let delay_ms = match refusal.reason {
            // These are routine: the agent asked the wrong master, or has a newer session.
            Reason::NotLeader | Reason::Superseded => return,
            Reason::WrongCluster | Reason::WrongEpoch | Reason::BadInfo => 0,
            Reason::Gone | Reason::Retry => LASTING_MS,
        };
        self.0.retain(|_, it| now_ms < it.last_ms + RETENTION_MS);
        let address = printable(address);
        let mut listed_from_ms = now_ms + delay_ms;
        if let Some(earlier) = self.0.remove(&address) {
            listed_from_ms = listed_from_ms.min(earlier.listed_from_ms);
        }
        if self.0.len() < AGENTS_MAX {
            let agent = RefusedAgent {
                name: printable(name),
                reason: printable(&refusal.message),
                listed_from_ms,
                last_ms: now_ms,
            };
            self.0.insert(address, agent);
        }
    }

    /// Forgets an agent that has attached.
    pub fn remove(&mut self, address: &str) {
        self.0.remove(address);
    }

    /// The agents whose refusal is a problem now.
    #[must_use]
    pub fn current(&self, now_ms: u64) -> Vec<RefusedAgent> {
        let is_listed = |agent: &&RefusedAgent| {
            let has_lasted = agent.listed_from_ms <= agent.last_ms;
            has_lasted && now_ms < agent.last_ms + RETENTION_MS
        };
        self.0.values().filter(is_listed).cloned().collect()
    }
}

/// Shortens a text and removes control characters: it comes from an agent that was not admitted, and is shown in
/// terminals.
fn printable(text: &str) -> String {
    text.chars()
        .filter(|it| !it.is_control())
        .take(TEXT_CHARS_MAX)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_listed_once_it_lasts_and_until_the_agent_attaches_or_stops() {
        for (reason, listed) in [
            (Reason::WrongCluster, [1, 1]),
            (Reason::Retry, [0, 1]),
            (Reason::NotLeader, [0, 0]),
        ] {
            let mut refused = RefusedAgents::default();
            let counts = [0, LASTING_MS].map(|now_ms| {
                refused.record("a:1", "a", &AttachRefusal::new(reason, "why"), now_ms);
                refused.current(LASTING_MS).len()
            });
            assert_eq!(counts, listed, "{reason:?}");
            assert_eq!(refused.current(LASTING_MS + RETENTION_MS), []);
            refused.remove("a:1");
            assert_eq!(refused.current(LASTING_MS), []);
        }
    }

    #[test]
    fn agents_and_texts_are_bounded() {
        let mut refused = RefusedAgents::default();
        let refusal = AttachRefusal::new(Reason::BadInfo, "x\n".repeat(1000));
        for n in 0..=AGENTS_MAX {
            refused.record(&n.to_string(), "a", &refusal, 0);
        }
        assert_eq!(refused.current(0).len(), AGENTS_MAX);
        refused.record("later", "a", &refusal, RETENTION_MS);
        assert_eq!(
            refused.current(RETENTION_MS)[0].reason,
            "x".repeat(TEXT_CHARS_MAX)
        );
    }
}
