//! The queue from the leader to the task that serves one attached agent. An empty queue allocates no buffer.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use regency_state::model::ExecutorKey;
use tokio::sync::Notify;

/// Messages of frameworks to executors that may wait; more of them are dropped.
const MESSAGES_MAX: usize = 64;

/// The reason for which the leader ends an attachment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AttachmentEnd {
    /// A newer attachment of the agent took over.
    Superseded,
    /// The agent was removed.
    Removed,
    /// This master does not lead any more.
    TermEnded,
}

/// A message from a framework to one of its executors.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FrameworkMessage {
    pub(crate) executor: ExecutorKey,
    pub(crate) data: Bytes,
}

/// One item of a [`Mailbox`]. The kinds are delivered in this order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Mail {
    /// The agent may have commands that it was not sent.
    Sync,
    End(AttachmentEnd),
    Message(Box<FrameworkMessage>),
}

#[derive(Debug, Default)]
struct Contents {
    is_sync_due: bool,
    /// The command at which the leader has found the outbox stalled.
    stalled_command_seq: Option<u64>,
    end: Option<AttachmentEnd>,
    messages: VecDeque<FrameworkMessage>,
}

#[derive(Debug, Default)]
pub(crate) struct Mailbox {
    contents: Mutex<Contents>,
    arrivals: Notify,
}

impl Mailbox {
    fn contents(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn request_sync(&self) {
        self.contents().is_sync_due = true;
        self.arrivals.notify_one();
    }

    /// Wakes nobody: the session reads it with the agent's next message. A silent agent gets no work anyway.
    pub(super) fn report_stall(&self, command_seq: u64) {
        self.contents().stalled_command_seq = Some(command_seq);
    }

    pub(crate) fn take_stall(&self) -> Option<u64> {
        self.contents().stalled_command_seq.take()
    }

    pub(super) fn end(&self, end: AttachmentEnd) {
        self.contents().end = Some(end);
        self.arrivals.notify_one();
    }

    /// Returns whether there was room for the message.
    pub(super) fn send(&self, message: FrameworkMessage) -> bool {
        let messages = &mut self.contents().messages;
        let has_room = messages.len() < MESSAGES_MAX;
        if has_room {
            messages.push_back(message);
            self.arrivals.notify_one();
        }
        has_room
    }

    /// Waits for the next item. Nothing is lost if the future is dropped. Unless `takes_messages` is set, messages of
    /// frameworks stay in the queue.
    pub(crate) async fn next(&self, takes_messages: bool) -> Mail {
        loop {
            if let Some(mail) = self.take(takes_messages) {
                return mail;
            }
            self.arrivals.notified().await;
        }
    }

    fn take(&self, takes_messages: bool) -> Option<Mail> {
        let mut contents = self.contents();
        if std::mem::take(&mut contents.is_sync_due) {
            return Some(Mail::Sync);
        }
        if let Some(end) = &mut contents.end {
            // An ended mailbox stays ended. The first read gets the actual reason, and any later read `Superseded`.
            return Some(Mail::End(std::mem::replace(end, AttachmentEnd::Superseded)));
        }
        if !takes_messages {
            return None;
        }
        let message = contents.messages.pop_front()?;
        Some(Mail::Message(Box::new(message)))
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use regency_types::ClusterId;

    use super::*;

    fn message() -> FrameworkMessage {
        FrameworkMessage {
            executor: ExecutorKey {
                framework: ClusterId(1).framework_id(1),
                executor: "e".parse().expect("an id"),
            },
            data: Bytes::new(),
        }
    }

    #[test]
    fn syncs_are_joined_and_a_full_queue_of_messages_loses_no_signal() {
        let mailbox = Mailbox::default();
        let next = |takes_messages| mailbox.next(takes_messages).now_or_never();
        let n_sent = (0..100).filter(|_| mailbox.send(message())).count();
        assert_eq!(n_sent, MESSAGES_MAX);
        assert_eq!(next(false), None);
        assert_eq!(next(true), Some(Mail::Message(Box::new(message()))));

        (0..10).for_each(|_| mailbox.request_sync());
        mailbox.end(AttachmentEnd::Removed);
        assert_eq!(next(true), Some(Mail::Sync));
        assert_eq!(next(true), Some(Mail::End(AttachmentEnd::Removed)));
    }
}
