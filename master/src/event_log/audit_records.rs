//! The log events of audit records. Every master logs them, since a leader may die between a commit and its line.

use regency_state::State;
use regency_state::model::AuditRecord;
use regency_telemetry::ClusterEvent;

/// The period whose records are logged again at start-up. It exceeds any delay between a commit and its log line.
const RELOG_PERIOD_MS: u64 = 60_000;

/// Logs the records that were added between two states, which may be many entries apart.
pub(crate) fn log(before: &State, after: &State) {
    added_records(before, after)
        .into_iter()
        .for_each(log_record);
}

/// Logs the last records of the state that a master starts with, since it may have died before logging them.
pub(crate) fn log_recovered(state: &State) {
    let newest_ms = state
        .audit_trail()
        .next_back()
        .map_or(0, |record| record.wall.0);
    for record in state
        .audit_trail()
        .skip_while(|record| record.wall.0 + RELOG_PERIOD_MS < newest_ms)
    {
        log_record(record);
    }
}

fn log_record(record: &AuditRecord) {
    ClusterEvent::Audit {
        index: record.index,
        time_ms: record.wall.0,
        principal: record.principal.clone().unwrap_or_default(),
        action: record.action.clone(),
        object: record.object.clone(),
    }
    .log();
}

fn added_records<'a>(before: &State, after: &'a State) -> Vec<&'a AuditRecord> {
    // Whole records are compared, not their indexes: the trail of a restored cluster has the indexes of two logs.
    let last_known = before.audit_trail().next_back();
    let newest = after
        .audit_trail()
        .rev()
        .take_while(|record| Some(*record) != last_known);
    let mut records: Vec<&AuditRecord> = newest.map(AsRef::as_ref).collect();
    records.reverse();
    records
}
