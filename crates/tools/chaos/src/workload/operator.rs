//! Writes through the v1 operator API for workload clients, each with its outcome for the history.

use std::time::Duration;

use regency_client::Http;
use regency_operator::{WriteOutcome, write_once};

use crate::history::OperationOutcome;
use crate::recorder::Recorder;

/// Timeout of a request. Short, because clients that wait for a frozen leader would look like a write outage.
pub(super) const TIMEOUT: Duration = Duration::from_secs(1);

/// Sends a v1 operator call without a response body, first to this master. Returns the outcome, and the
/// master that answered.
pub(crate) async fn write(
    http: &Http,
    record: &Recorder,
    first: u64,
    call: &serde_json::Value,
) -> (OperationOutcome, u64) {
    let Some(first_master) = record.masters().remove(&first) else {
        return (OperationOutcome::Failed, first);
    };
    let mut last_master = first;
    // Only a redirect to a known master is followed.
    let follow_redirect = |address: &str| {
        let target = record.master_at(address);
        last_master = target.unwrap_or(last_master);
        target.is_some()
    };
    let outcome = match write_once(http, &first_master.http, call, TIMEOUT, follow_redirect).await {
        WriteOutcome::Committed => OperationOutcome::Written,
        WriteOutcome::NotApplied => OperationOutcome::Failed,
        WriteOutcome::Unknown => OperationOutcome::Unknown,
    };
    (outcome, last_master)
}
