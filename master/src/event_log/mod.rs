//! Sources of the cluster events in a master's log: audit records, state changes, starving frameworks and write outages.

pub(crate) mod audit_records;
pub(crate) mod outcomes;
pub(crate) mod starvation;
pub(crate) mod state_changes;
pub(crate) mod write_outage;
