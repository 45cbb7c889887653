//! Merging of the reports that an agent sent while its session waited for a commit, so that they share one entry.
//!
//! A report has the newest state of one task, and the task's oldest unacknowledged status update.

use prost::Message as _;
use regency_rpc::proto::regency::agent::v1::AgentMessage;
use regency_rpc::proto::regency::agent::v1::agent_message::Message;
use regency_types::BATCH_BYTES_MAX;

/// Appends the reports of consecutive messages in `backlog` to `first`. Returns the first message that was not
/// merged.
pub(super) fn merge_reports(
    first: &mut AgentMessage,
    mut backlog: impl Iterator<Item = AgentMessage>,
) -> Option<AgentMessage> {
    let mut bytes = first.encoded_len();
    let Some(Message::Reports(batch)) = &mut first.message else {
        return None;
    };
    loop {
        let next = backlog.next()?;
        bytes += next.encoded_len();
        match next.message {
            Some(Message::Reports(more)) if bytes <= BATCH_BYTES_MAX => {
                batch.reports.extend(more.reports);
                batch.command_seq = batch.command_seq.max(more.command_seq);
            }
            _ => return Some(next),
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_rpc::proto::regency::agent::v1::{Report, Reports};

    use super::*;

    fn reports(numbers: &[u64]) -> AgentMessage {
        let report = |number: &u64| Report {
            report_seq: *number,
            ..Report::default()
        };
        let reports = Reports {
            reports: numbers.iter().map(report).collect(),
            command_seq: numbers[numbers.len() - 1],
        };
        AgentMessage {
            message: Some(Message::Reports(reports)),
        }
    }

    #[test]
    fn reports_pass_no_other_message_and_no_bound() {
        let exits = AgentMessage {
            message: Some(Message::ExecutorExits(Default::default())),
        };
        for barrier in [exits, reports(&vec![4; BATCH_BYTES_MAX / 4])] {
            let mut first = reports(&[1]);
            let mut arrived = [reports(&[2, 3]), barrier.clone(), reports(&[5])].into_iter();
            assert_eq!(merge_reports(&mut first, &mut arrived), Some(barrier));
            assert_eq!(first, reports(&[1, 2, 3]));
            assert_eq!(arrived.next(), Some(reports(&[5])));
        }
    }
}
