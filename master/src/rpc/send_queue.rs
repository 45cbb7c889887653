//! The messages of a session that its stream has no room for yet. They wait here, in order, so that the session keeps
//! reading from an agent behind a slow link.

use std::collections::VecDeque;

use prost::Message as _;
use regency_leader_core::session::message::NumberedInstruction;
use regency_rpc::proto::regency::agent::v1 as wire;
use regency_rpc::proto::regency::agent::v1::master_message::Message as ToAgent;
use tokio::time::Instant;

use super::held_messages::HeldMessages;

/// The maximum number of commands in one message.
const BATCH_COMMANDS_MAX: usize = 256;
/// The size of a message of commands, unless one alone is larger. It is small because an agent loses a partly
/// received message when the stream breaks.
const BATCH_BYTES_MAX: usize = 32 << 10;
/// Messages other than commands that may wait. Commands are bounded by the outbox in the state.
const MESSAGES_MAX: usize = 1024;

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
    pub(super) held: HeldMessages,
}

impl SendQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn is_overfull(&self) -> bool {
        self.n_non_commands > MESSAGES_MAX
    }

    /// Queues what was held.
    pub(super) fn release_held(&mut self) {
        let Some(held) = self.held.take() else { return };
        if let Some(report_seq) = held.report_seq {
            self.push(ToAgent::ReportsCommitted(wire::ReportsCommitted {
                report_seq,
            }));
        }
        self.entries.extend(
            held.acknowledgements
                .into_iter()
                .map(QueueEntry::UnencodedCommand),
        );
    }

    pub(super) fn push_commands(&mut self, commands: Vec<NumberedInstruction>, now: Instant) {
        if let Some(commands) = self.held.hold_acknowledgements(commands, now) {
            self.release_held();
            self.entries
                .extend(commands.into_iter().map(QueueEntry::UnencodedCommand));
        }
    }

    pub(super) fn push(&mut self, message: ToAgent) {
        self.release_held();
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
    fn what_is_held_goes_before_the_next_message() {
        let mut queue = SendQueue::default();
        queue.held.hold_confirmation(2, Instant::now());
        assert_eq!(queue.pop(encode), None);
        let other = ToAgent::Reservations(wire::Reservations::default());
        queue.push(other.clone());
        let sent = Vec::from_iter(std::iter::from_fn(|| queue.pop(encode)));
        let confirmation = ToAgent::ReportsCommitted(wire::ReportsCommitted { report_seq: 2 });
        assert_eq!(sent, [confirmation, other]);
    }

    #[test]
    fn batches_are_small_and_all_messages_keep_their_order() {
        let command = |command_seq| NumberedInstruction {
            command_seq,
            instruction: Instruction::DropGroup(Vec::new()),
        };
        let mut queue = SendQueue::default();
        queue.push_commands((1..=6).map(command).collect(), Instant::now());
        queue.push(ToAgent::Reservations(wire::Reservations::default()));
        queue.push_commands(vec![command(7)], Instant::now());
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
