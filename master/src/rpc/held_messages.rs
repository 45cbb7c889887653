//! The messages to an agent that wait for company, so that several take one write to its socket and one sync of its disk.
//!
//! The *confirmation* that reports are committed waits for the next message, which is mostly their acknowledgement.
//! Acknowledgements wait only if they come in quick succession, as from a framework that sends them one by one.

use std::time::Duration;

use regency_leader_core::session::message::{Instruction, NumberedInstruction};
use tokio::time::Instant;

/// An agent sends only 64 messages of reports without a confirmation.
const CONFIRMATION_HOLD_MAX: Duration = Duration::from_millis(500);
/// The time between two messages of acknowledgements, after `ACKNOWLEDGEMENT_BURST` in quick succession.
const ACKNOWLEDGEMENT_GAP: Duration = Duration::from_millis(50);
/// Enough for the updates of one short task.
const ACKNOWLEDGEMENT_BURST: u32 = 4;

/// What waits, and until when.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) report_seq: Option<u64>,
    pub(super) acknowledgements: Vec<NumberedInstruction>,
    due_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct HeldMessages {
    /// Boxed, because every agent has a session and few hold anything.
    held: Option<Box<Held>>,
    /// When the gaps after all messages of acknowledgements so far would have passed.
    gaps_end_at: Option<Instant>,
}

impl HeldMessages {
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.held.as_ref().map(|it| it.due_at)
    }

    pub(super) fn take(&mut self) -> Option<Held> {
        self.held.take().map(|it| *it)
    }

    /// It replaces an earlier confirmation that is still held.
    pub(super) fn hold_confirmation(&mut self, report_seq: u64, now: Instant) {
        self.due_by(now + CONFIRMATION_HOLD_MAX).report_seq = Some(report_seq);
    }

    /// Returns the commands if they are to be sent now, behind all that is held.
    pub(super) fn hold_acknowledgements(
        &mut self,
        commands: Vec<NumberedInstruction>,
        now: Instant,
    ) -> Option<Vec<NumberedInstruction>> {
        let is_acknowledgement =
            |it: &NumberedInstruction| matches!(it.instruction, Instruction::Acknowledge { .. });
        if !commands.iter().all(is_acknowledgement) {
            return Some(commands);
        }
        if let Some(held) = &mut self.held
            && !held.acknowledgements.is_empty()
        {
            held.acknowledgements.extend(commands);
            return None;
        }
        let gaps_end_at = self.gaps_end_at.map_or(now, |it| it.max(now));
        let wait =
            (gaps_end_at - now).saturating_sub(ACKNOWLEDGEMENT_GAP * (ACKNOWLEDGEMENT_BURST - 1));
        // Other messages release acknowledgements early, which must not add up to longer waits.
        let wait = wait.min(ACKNOWLEDGEMENT_GAP);
        self.gaps_end_at = Some(
            (gaps_end_at + ACKNOWLEDGEMENT_GAP)
                .min(now + wait + ACKNOWLEDGEMENT_GAP * ACKNOWLEDGEMENT_BURST),
        );
        if wait.is_zero() {
            return Some(commands);
        }
        self.due_by(now + wait).acknowledgements = commands;
        None
    }

    fn due_by(&mut self, due_at: Instant) -> &mut Held {
        let held = self.held.get_or_insert_with(|| {
            Box::new(Held {
                report_seq: None,
                acknowledgements: Vec::new(),
                due_at,
            })
        });
        held.due_at = held.due_at.min(due_at);
        held
    }
}

#[cfg(test)]
mod tests {
    use regency_leader_core::session::message::Launch;
    use regency_types::{ClusterId, Generation, TaskKey, UpdateUuid};

    use super::*;

    fn acknowledgement(command_seq: u64) -> Vec<NumberedInstruction> {
        let launch = Launch {
            task: TaskKey {
                framework: ClusterId(1).framework_id(1),
                task: "t".parse().expect("an id"),
            },
            generation: Generation(1),
        };
        let uuid = UpdateUuid(1);
        vec![NumberedInstruction {
            command_seq,
            instruction: Instruction::Acknowledge { launch, uuid },
        }]
    }

    #[test]
    fn the_newest_confirmation_is_due_when_the_first_was() {
        let start = Instant::now();
        let mut messages = HeldMessages::default();
        messages.hold_confirmation(1, start);
        messages.hold_confirmation(2, start + CONFIRMATION_HOLD_MAX / 2);
        assert_eq!(messages.due_at(), Some(start + CONFIRMATION_HOLD_MAX));
        assert_eq!(messages.take().and_then(|it| it.report_seq), Some(2));
        assert_eq!(messages.due_at(), None);
    }

    #[test]
    fn a_flood_of_acknowledgements_takes_few_messages_and_none_waits_beyond_the_gap() {
        let start = Instant::now();
        let mut messages = HeldMessages::default();
        let mut sent: Vec<(u64, Vec<NumberedInstruction>)> = Vec::new();
        for ms in 0..1_100 {
            let now = start + Duration::from_millis(ms);
            if messages.due_at().is_some_and(|it| it <= now) {
                sent.extend(messages.take().map(|it| (ms, it.acknowledgements)));
            }
            if ms < 1_000 {
                let commands = messages.hold_acknowledgements(acknowledgement(ms), now);
                sent.extend(commands.map(|it| (ms, it)));
            }
        }
        let times = Vec::from_iter(sent.iter().map(|(ms, _)| *ms));
        assert_eq!(times[..6], [0, 1, 2, 3, 50, 100]);
        assert_eq!(times.len(), 24);
        let all = sent
            .iter()
            .flat_map(|(ms, it)| it.iter().map(move |it| (*ms, it.command_seq)));
        assert!(all.clone().map(|(_, seq)| seq).eq(0..1_000));
        assert!(all.into_iter().all(|(ms, seq)| ms - seq <= 50));
    }

    #[test]
    fn other_commands_never_wait_and_leave_no_debt() {
        let now = Instant::now();
        let mut messages = HeldMessages::default();
        let other = vec![NumberedInstruction {
            command_seq: 0,
            instruction: Instruction::DropGroup(Vec::new()),
        }];
        for command_seq in 0..100 {
            messages.hold_acknowledgements(acknowledgement(command_seq), now);
            assert!(
                messages
                    .due_at()
                    .is_none_or(|it| it <= now + ACKNOWLEDGEMENT_GAP)
            );
            assert!(messages.hold_acknowledgements(other.clone(), now).is_some());
            messages.take();
        }
        let later = now + ACKNOWLEDGEMENT_GAP * 2;
        assert!(
            messages
                .hold_acknowledgements(acknowledgement(100), later)
                .is_some()
        );
    }
}
