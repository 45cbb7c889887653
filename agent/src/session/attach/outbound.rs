//! The queue of messages to the master, with room reserved for those that must not be dropped.

use regency_rpc::proto::regency::agent::v1::AgentMessage;
use regency_rpc::proto::regency::agent::v1::agent_message::Message;
use tokio::sync::mpsc;

/// The places in the queue that are kept for task reports, and for the parts of a Resync (the list of all tasks).
const RESERVED: usize = 128;
/// Messages to the master that may wait; more of them means that it does not read.
pub(super) const OUTBOUND_MAX: usize = 256 + RESERVED;

/// Whether to drop `message`. Pongs and messages of executors pile up behind a long transfer, which a full queue would
/// abort. Both can be lost: pongs are repeated, and messages of executors are best effort.
pub(crate) fn must_drop_to_keep_reserve(
    message: &AgentMessage,
    queue: &mpsc::Sender<AgentMessage>,
) -> bool {
    let is_droppable = matches!(
        message.message,
        Some(Message::Pong(_) | Message::ExecutorMessage(_))
    );
    is_droppable && queue.capacity() <= RESERVED
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pongs_behind_a_transfer_leave_room_for_reports() {
        let (queue, _unread) = mpsc::channel(OUTBOUND_MAX);
        let pong = AgentMessage {
            message: Some(Message::Pong(Default::default())),
        };
        while !must_drop_to_keep_reserve(&pong, &queue) {
            queue.try_send(pong.clone()).expect("room");
        }
        let reports = AgentMessage {
            message: Some(Message::Reports(Default::default())),
        };
        assert!(!must_drop_to_keep_reserve(&reports, &queue));
        assert_eq!(queue.capacity(), RESERVED);
    }
}
