//! Splitting of a large Resync message, which lists everything that the agent runs, into parts that fit the wire.

use prost::Message as _;
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::proto::regency::agent::v1::agent_message::Message;
use regency_types::{BatchLimit, split_into_batches};

/// The size limit of one part; a quarter of the wire's limit.
const PART_MAX: BatchLimit = BatchLimit {
    items: usize::MAX,
    bytes: regency_rpc::MESSAGE_BYTES_MAX / 4,
};

/// The message, or its parts when it is a Resync that is too large for one.
pub(crate) fn split_if_too_large(message: rpc::AgentMessage) -> Vec<rpc::AgentMessage> {
    let Some(Message::Resync(resync)) = message.message else {
        return vec![message];
    };
    let rpc::Resync {
        report_seq,
        command_seq,
        tasks,
        inventory,
        executors,
        more: _,
        frameworks,
        reservations,
    } = resync;
    let part = |tasks, executors| rpc::Resync {
        report_seq,
        command_seq,
        tasks,
        inventory,
        executors,
        more: true,
        frameworks: Vec::new(),
        reservations: None,
    };
    let mut parts: Vec<rpc::Resync> = Vec::new();
    let executors = split_into_batches(executors, PART_MAX, rpc::ReportedExecutor::encoded_len);
    parts.extend(executors.into_iter().map(|batch| part(Vec::new(), batch)));
    let tasks = split_into_batches(tasks, PART_MAX, rpc::Report::encoded_len);
    parts.extend(tasks.into_iter().map(|batch| part(batch, Vec::new())));
    if parts.is_empty() {
        parts.push(part(Vec::new(), Vec::new()));
    }
    parts[0].frameworks = frameworks;
    parts[0].reservations = reservations;
    if let Some(last) = parts.last_mut() {
        last.more = false;
    }
    let parts = parts.into_iter();
    parts
        .map(|part| rpc::AgentMessage {
            message: Some(Message::Resync(part)),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resync_comes_in_parts_that_each_fit() {
        let report = |n: usize| rpc::Report {
            task_id: n.to_string(),
            task_info: vec![0; 6 << 20].into(),
            ..rpc::Report::default()
        };
        let whole = |n| rpc::AgentMessage {
            message: Some(Message::Resync(rpc::Resync {
                report_seq: 7,
                tasks: (0..n).map(report).collect(),
                ..rpc::Resync::default()
            })),
        };
        assert_eq!(split_if_too_large(whole(0)), [whole(0)]);
        assert_eq!(split_if_too_large(whole(1)), [whole(1)]);
        let mut named = Vec::new();
        let parts = split_if_too_large(whole(7));
        for (nth, part) in parts.iter().enumerate() {
            assert!(part.encoded_len() < regency_rpc::MESSAGE_BYTES_MAX / 2);
            let Some(Message::Resync(part)) = &part.message else {
                panic!("{part:?}");
            };
            assert_eq!((part.report_seq, part.more), (7, nth + 1 < parts.len()));
            named.extend(part.tasks.iter().map(|task| task.task_id.clone()));
        }
        assert_eq!(named, ["0", "1", "2", "3", "4", "5", "6"]);
    }
}
