//! Records that can wait for the next checkpoint write.
//!
//! A *step* of the agent's state machine yields *records*, which are written to disk, and *actions*, which are
//! carried out after that write.
//!
//! A step without actions has no outside effect, so it can be written together with a later one. After a crash in
//! between, the masters send its commands again, because confirming them would have been an action.

use crate::durable::Record;
use crate::step::Action;

/// The deferred records are written when there are this many, so that no write grows too large.
const RECORDS_MAX: usize = 1024;

/// The records of acknowledgements that had no effect outside of the agent's memory.
#[derive(Debug, Default)]
pub struct DeferredRecords(Vec<Record>);

impl DeferredRecords {
    /// Takes the records of a step, and returns all that must be durable before its actions: nothing if they can
    /// wait, and otherwise the deferred records followed by these.
    pub fn due(&mut self, mut records: Vec<Record>, actions: &[Action]) -> Vec<Record> {
        // Only the masters' acknowledgements of status updates are deferred. Each yields two records: the number of
        // its command, and the acknowledgement itself.
        let can_wait = actions.is_empty()
            && records
                .chunks(2)
                .all(|pair| matches!(pair, [Record::CommandSeq(_), Record::Acknowledged { .. }]));
        self.0.append(&mut records);
        if can_wait && self.0.len() < RECORDS_MAX {
            Vec::new()
        } else {
            std::mem::take(&mut self.0)
        }
    }
}

#[cfg(test)]
mod tests {
    use regency_types::{ClusterId, Generation, TaskKey, UpdateUuid};

    use super::*;
    use crate::LaunchId;

    #[test]
    fn acknowledgements_wait_for_any_action_or_other_record() {
        let id = LaunchId {
            key: TaskKey {
                framework: ClusterId(1).framework_id(1),
                task: "t".parse().unwrap(),
            },
            generation: Generation(1),
        };
        let acknowledgement = vec![
            Record::CommandSeq(1),
            Record::Acknowledged {
                id: id.clone(),
                uuid: UpdateUuid(1),
                report_seq: None,
            },
        ];
        let mut deferred = DeferredRecords::default();
        // The destruction of a volume has no record but its number.
        for (records, actions) in [
            (vec![], vec![Action::Run(id)]),
            (vec![Record::CommandSeq(2)], vec![]),
        ] {
            assert_eq!(deferred.due(acknowledgement.clone(), &[]), []);
            assert_eq!(deferred.due(Vec::new(), &[]), []);
            let expected = [&acknowledgement[..], &records].concat();
            assert_eq!(deferred.due(records, &actions), expected);
        }
    }
}
