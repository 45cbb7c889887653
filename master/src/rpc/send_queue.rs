//! The messages of a session that its stream has no room for yet. They wait here, in order, so that the session keeps
//! reading from an agent behind a slow link.
//!
//! The *confirmation* that reports are committed is held for the next message. That is mostly their acknowledgement,
//! so both take one write to the socket.

use std::collections::VecDeque;
use std::time::Duration;

use prost::Message as _;
use regency_leader_core::session::message::NumberedInstruction;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use tokio::time::Instant;

/// The maximum number of commands in one message.
const BATCH_COMMANDS_MAX: usize = 256;
/// The size of a message of commands, unless one alone is larger. It is small because an agent loses a partly
/// received message when the stream breaks.
const BATCH_BYTES_MAX: usize = 32 << 10;
/// Messages other than commands that may wait. Commands are bounded by the outbox in the state.
const MESSAGES_MAX: usize = 1024;
/// An agent sends only 64 messages of reports without a confirmation.
const CONFIRMATION_HOLD_MAX: Duration = Duration::from_millis(500);

#[derive(Debug)]
enum QueueEntry {
    /// A command that is not encoded yet. It is encoded late, because secrets can make it much larger than it is in the
    /// state.
    UnencodedCommand(NumberedInstruction),
    /// An encoded command that did not fit into the previous batch.
    EncodedCommand(wire::Command),
    Message(ToAgent),
}

#[derive(Debug, Default)]
pub(super) struct SendQueue {
    entries: VecDeque<QueueEntry>,
    n_non_commands: usize,
    held_confirmation: Option<HeldConfirmation>,
}

#[derive(Debug, Clone, Copy)]
struct HeldConfirmation {
    report_seq: u64,
    due_at: Instant,
}

impl SendQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.n_non_commands > MESSAGES_MAX
    }

    /// It replaces an earlier confirmation that is still held, and is due when that was.
    pub(super) fn hold_confirmation(&mut self, report_seq: u64, now: Instant) {
        let due_at = self
            .confirmation_due_at()
            .unwrap_or(now + CONFIRMATION_HOLD_MAX);
        self.held_confirmation = Some(HeldConfirmation { report_seq, due_at });
    }

    pub(super) fn confirmation_due_at(&self) -> Option<Instant> {
        self.held_confirmation.map(|it| it.due_at)
    }

    pub(super) fn release_confirmation(&mut self) {
        if let Some(HeldConfirmation { report_seq, .. }) = self.held_confirmation.take() {
            self.push(ToAgent::ReportsCommitted(wire::ReportsCommitted {
                report_seq,
            }));
        }
    }

    pub(super) fn push_commands(&mut self, commands: Vec<NumberedInstruction>) {
        self.release_confirmation();
        self.entries
            .extend(commands.into_iter().map(QueueEntry::UnencodedCommand));
    }

    pub(super) fn push(&mut self, message: ToAgent) {
        self.release_confirmation();
        self.n_non_commands += 1;
        self.entries.push_back(QueueEntry::Message(message));
    }

    /// The next message to send. Consecutive commands are joined into one message, a batch.
    pub(super) fn pop(
        &mut self,
        encode: impl Fn(NumberedInstruction) -> wire::Command,
    ) -> Option<ToAgent> {
        let mut commands = Vec::new();
        let mut n_bytes = 0;
        while commands.len() < BATCH_COMMANDS_MAX
            && let Some(entry) = self.pop_entry()
        {
            let command = match entry {
                QueueEntry::UnencodedCommand(instruction) => encode(instruction),
                QueueEntry::EncodedCommand(command) => command,
                QueueEntry::Message(message) if commands.is_empty() => {
                    self.n_non_commands -= 1;
                    return Some(message);
                }
                message @ QueueEntry::Message(_) => {
                    self.entries.push_front(message);
                    break;
                }
            };
            n_bytes += command.encoded_len();
            if n_bytes > BATCH_BYTES_MAX && !commands.is_empty() {
                self.entries.push_front(QueueEntry::EncodedCommand(command));
                break;
            }
            commands.push(command);
        }
        if commands.is_empty() {
            return None;
        }
        Some(ToAgent::Commands(wire::Commands { commands }))
    }

    fn pop_entry(&mut self) -> Option<QueueEntry> {
        let entry = self.entries.pop_front();
        if self.entries.is_empty() {
            // There is a queue per agent, so idle ones must not keep their memory.
            self.entries.shrink_to_fit();
        }
        entry
    }
}

#[cfg(test)]
mod tests {
    use regency_leader_core::session::message::Instruction;

    use super::*;

    /// Command 5 is large, and three of the others fit into a batch.
    fn encode(instruction: NumberedInstruction) -> wire::Command {
        let command_seq = instruction.command_seq;
        let n_bytes = if command_seq == 5 { 500_000 } else { 10_000 };
        let launch = wire::Launch {
            task_info: vec![0_u8; n_bytes].into(),
            ..wire::Launch::default()
        };
        wire::Command {
            command_seq,
            command: Some(wire::command::Command::Launch(launch)),
        }
    }

    #[test]
    fn the_newest_confirmation_goes_with_the_next_message_or_when_the_first_is_due() {
        let confirmation =
            |report_seq| ToAgent::ReportsCommitted(wire::ReportsCommitted { report_seq });
        let start = Instant::now();
        let mut queue = SendQueue::default();
        queue.hold_confirmation(1, start);
        queue.hold_confirmation(2, start + CONFIRMATION_HOLD_MAX / 2);
        assert_eq!(queue.pop(encode), None);
        assert_eq!(
            queue.confirmation_due_at(),
            Some(start + CONFIRMATION_HOLD_MAX)
        );
        let other = ToAgent::Reservations(wire::Reservations::default());
        queue.push(other.clone());
        queue.hold_confirmation(3, start);
        queue.release_confirmation();
        let sent = Vec::from_iter(std::iter::from_fn(|| queue.pop(encode)));
        assert_eq!(sent, [confirmation(2), other, confirmation(3)]);
        assert_eq!(queue.confirmation_due_at(), None);
    }

    #[test]
    fn batches_are_small_and_all_messages_keep_their_order() {
        let command = |command_seq| NumberedInstruction {
            command_seq,
            instruction: Instruction::DropGroup(Vec::new()),
        };
        let mut queue = SendQueue::default();
        queue.push_commands((1..=6).map(command).collect());
        queue.push(ToAgent::Reservations(wire::Reservations::default()));
        queue.push_commands(vec![command(7)]);
        let sent: Vec<Vec<u64>> = std::iter::from_fn(|| queue.pop(encode))
            .map(|message| match message {
                ToAgent::Commands(batch) => {
                    batch.commands.iter().map(|it| it.command_seq).collect()
                }
                _ => Vec::new(),
            })
            .collect();
        let expected: [&[u64]; 6] = [&[1, 2, 3], &[4], &[5], &[6], &[], &[7]];
        assert_eq!(sent, expected);
        assert_eq!((queue.entries.capacity(), queue.n_non_commands), (0, 0));
    }
}
