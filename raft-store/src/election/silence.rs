//! Detection of a silent leader: missed heartbeats, then one probe, then a suspicion. A pure state machine.
//!
//! With a timeout of 200 ms, the probe is sent after 150 ms of silence. If it is still unanswered at 200 ms, the leader
//! is suspected and this master campaigns. A probe that is sent late still gets its 50 ms.

use std::time::Duration;

/// The part of the silence timeout that the probe gets.
pub(super) fn probe_timeout(silence_timeout: Duration) -> Duration {
    silence_timeout / 4
}

/// The next step against a silent leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SilenceAction {
    Probe,
    Campaign,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum SilencePhase {
    #[default]
    Listening,
    /// The probe was sent after this much silence.
    Probing(Duration),
    /// The leader responded to the probe, so only the ordinary election timer can replace it.
    Alive,
    Suspected,
}

/// One period of silence. Each contact with the leader starts a new one.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// The time for which this master has listened without a contact.
    duration: Duration,
    phase: SilencePhase,
}

impl Silence {
    pub(super) fn duration(&self) -> Duration {
        self.duration
    }

    pub(super) fn extend(&mut self, listened: Duration) {
        self.duration += listened;
    }

    /// Gives the probe its whole time again: until now, it could not reach the leader.
    pub(super) fn note_link_returned(&mut self) {
        if let SilencePhase::Probing(sent) = &mut self.phase {
            *sent = self.duration;
        }
    }

    pub(super) fn note_probe_response(&mut self) {
        self.phase = SilencePhase::Alive;
    }

    pub(super) fn leader_is_alive(&self) -> bool {
        self.phase == SilencePhase::Alive
    }

    /// Returns the time until the next action, if one is left.
    pub(super) fn remaining(&self, timeout: Duration) -> Option<Duration> {
        let probe_timeout = probe_timeout(timeout);
        let due = match self.phase {
            SilencePhase::Listening => timeout - probe_timeout,
            SilencePhase::Probing(sent) => timeout.max(sent + probe_timeout),
            SilencePhase::Alive | SilencePhase::Suspected => return None,
        };
        Some(due.saturating_sub(self.duration))
    }

    /// Returns the action that is due, once.
    pub(super) fn take_action(&mut self, timeout: Duration) -> Option<SilenceAction> {
        if !self.remaining(timeout)?.is_zero() {
            return None;
        }
        if self.phase == SilencePhase::Listening {
            self.phase = SilencePhase::Probing(self.duration);
            return Some(SilenceAction::Probe);
        }
        self.phase = SilencePhase::Suspected;
        Some(SilenceAction::Campaign)
    }
}

#[cfg(test)]
mod tests {
    use super::SilenceAction::{Campaign, Probe};
    use super::*;

    fn listen(silence: &mut Silence, ms: u64) -> Option<SilenceAction> {
        silence.extend(Duration::from_millis(ms));
        silence.take_action(Duration::from_millis(200))
    }

    #[test]
    fn one_probe_with_its_full_timeout_precedes_one_campaign() {
        for overshoot_ms in [1, 500] {
            let mut silence = Silence::default();
            let actions = [149, overshoot_ms, 49, 1, 1000].map(|ms| listen(&mut silence, ms));
            assert_eq!(actions, [None, Some(Probe), None, Some(Campaign), None]);
        }
    }

    #[test]
    fn a_probe_whose_link_returns_gets_its_time_from_then() {
        let mut silence = Silence::default();
        assert_eq!(listen(&mut silence, 150), Some(Probe));
        assert_eq!(listen(&mut silence, 45), None);
        silence.note_link_returned();
        let actions = [49, 1].map(|ms| listen(&mut silence, ms));
        assert_eq!(actions, [None, Some(Campaign)]);
    }

    #[test]
    fn a_leader_that_responds_to_the_probe_is_not_suspected() {
        let mut silence = Silence::default();
        assert_eq!(listen(&mut silence, 150), Some(Probe));
        silence.note_probe_response();
        assert_eq!(listen(&mut silence, 1000), None);
    }
}
