//! The messages that an agent sent while its session waited for a commit. Their reports share the next one.

use prost::Message as _;
use regency_rpc::proto::regency::agent::v1::AgentMessage;
use regency_rpc::proto::regency::agent::v1::agent_message::Message;
use regency_types::BATCH_BYTES_MAX;

/// Adds the reports of the messages that have `arrived` to `first`. Returns the message that has ended their row.
pub(super) fn join_reports(
    first: &mut AgentMessage,
    mut arrived: impl Iterator<Item = AgentMessage>,
) -> Option<AgentMessage> {
    let mut bytes = first.encoded_len();
    let Some(Message::Reports(joined)) = &mut first.message else {
        return None;
    };
    loop {
        let next = arrived.next()?;
        bytes += next.encoded_len();
        match next.message {
            Some(Message::Reports(more)) if bytes <= BATCH_BYTES_MAX => {
                joined.reports.extend(more.reports);
                joined.command_seq = joined.command_seq.max(more.command_seq);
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
            assert_eq!(join_reports(&mut first, &mut arrived), Some(barrier));
            assert_eq!(first, reports(&[1, 2, 3]));
            assert_eq!(arrived.next(), Some(reports(&[5])));
        }
    }
}
