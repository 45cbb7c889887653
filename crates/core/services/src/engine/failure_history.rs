//! The writes that store the last failures of apps, and remove them with their app.

use regency_state::DocumentWrite;
use regency_types::DurationMs;
use regency_workload::store::Store;

use super::RoundInputs;
use super::app_index::AppIndex;
use crate::Service;
use crate::document::DocumentKey;
use crate::failure_history::FailureHistory;

/// The shortest time between two writes for one app.
const WRITE_INTERVAL: DurationMs = DurationMs::from_secs(60);

pub(super) fn writes<'a>(
    inputs: RoundInputs<'a>,
    index: &'a AppIndex,
) -> impl Iterator<Item = DocumentWrite> + 'a {
    let catalog = inputs.catalog;
    let ids = index.with_outdated_failure_history.iter();
    ids.filter_map(move |id| due_write(inputs, catalog.services.get(id)?))
}

fn due_write(inputs: RoundInputs<'_>, service: &Service) -> Option<DocumentWrite> {
    let catalog = inputs.catalog;
    let key = || DocumentKey::Failures(service.id.clone());
    let failures = service.last_failures();
    if failures.is_empty() {
        return Some(key().remove(&catalog.state));
    }
    let stored = service.failure_history.as_ref();
    let is_due = stored.is_none_or(|it| inputs.now.since(it.written) >= WRITE_INTERVAL);
    let usage = catalog.failure_store_usage.total();
    (is_due && !usage.exceeds(Store::Failures.size_max())).then(|| {
        let history = FailureHistory {
            written: inputs.now,
            failures: failures.into_iter().cloned().collect(),
        };
        key().put(&catalog.state, &history, None)
    })
}
