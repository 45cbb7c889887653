//! The `condition` field of an app's JSON: status and failure details that Regency adds to Marathon's fields.

use regency_types::WallTime;

use super::bodies::AppCondition;
use super::task;
use crate::{Definition, Service};

/// The value of `condition` in an app.
pub(super) fn condition<'a>(
    service: &'a Service,
    newest: &Definition,
    now: WallTime,
) -> AppCondition<'a> {
    let (counts, failures) = (service.counts(), service.failures());
    let attempts = failures.iter().flat_map(|it| &it.attempts);
    AppCondition {
        status: service.status(now).name().into(),
        serving: counts.serving,
        up_to_date: counts.up_to_date,
        serving_tasks: service
            .instances()
            .filter(|it| it.is_serving())
            .map(|it| it.id().as_str().into())
            .collect(),
        failure_count: failures.map_or(0, |it| it.count),
        failures: attempts.map(|it| task::failure(it)).collect(),
        obstacle: service.obstacle(),
        version_number: service.version_number(newest.version),
        rollback_version: service.rollback_version(),
        rollback_reason: newest.rollback_reason.clone(),
        unsupported: newest.app.unsupported().map(Into::into),
        warnings: Vec::new(),
    }
}
