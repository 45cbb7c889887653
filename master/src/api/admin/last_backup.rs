//! `PUT /regency/last-backup`: a client's report that it has stored a backup.
//!
//! The cluster keeps the time of the last backup, so that it can warn when backups stop.

use std::time::Duration;

use axum::Json;
use regency_api::snapshot::BackupReport;
use regency_auth::{Action, operation};
use regency_workload::document;

use crate::api::workload::{RequestContext, WorkloadError, WritePlan};
use crate::backups::{KEY, KIND, LastBackup};

/// A backup is recorded if it is this much newer than the last.
const RECORD_INTERVAL: Duration = Duration::from_secs(10);

pub(in crate::api) async fn record(
    request: RequestContext,
) -> Result<Json<BackupReport>, WorkloadError> {
    request
        .caller()
        .authorize(Action::AdministerCluster, Some(operation::SNAPSHOTS))?;
    let report: BackupReport = request.typed_body()?;
    let write = request.write(KIND.store, move |request, base| {
        let principal = request.caller().principal();
        let previous_backup = LastBackup::from_state(&base.state);
        let backup =
            LastBackup::after_report(previous_backup, report.saved_ms, request.cx.clock.wall());
        // Reports in quick succession add no entry, so that the snapshots of several masters can be compared.
        let record_interval = RECORD_INTERVAL.min(request.cx.backup_age_max / 10);
        let needs_record = previous_backup.is_none_or(|previous| {
            Duration::from_millis(previous.saved_ms.abs_diff(backup.saved_ms)) >= record_interval
        });
        let writes = if needs_record {
            vec![document::put(
                &base.state,
                KEY.to_owned(),
                &backup,
                principal,
            )]
        } else {
            Vec::new()
        };
        let mut plan = WritePlan::new("record_backup", "cluster", writes, backup.saved_ms);
        // Storing the result would itself add a log entry.
        plan.stores_result_for_retry = needs_record;
        // Repeated reports of one principal are not audited: periodic backups would displace all other records.
        let previous_report = base.state.document(KEY);
        let is_same_reporter =
            previous_report.is_some_and(|document| document.principal.as_deref() == principal);
        if is_same_reporter {
            plan.audit = None;
        }
        Ok(plan)
    });
    Ok(Json(BackupReport {
        saved_ms: write.await?.result,
    }))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::api::testing::workloads::WorkloadMaster;
    use crate::backups::{BackupContents, age};

    #[tokio::test]
    async fn an_old_backup_is_a_problem_until_a_newer_one_is_reported() {
        let fixture = WorkloadMaster::start().await;
        let now = fixture.cx().clock.wall();
        for (hours, is_listed) in [(26, true), (24, false)] {
            fixture
                .ok(
                    "PUT /regency/last-backup",
                    json!({"saved_ms": now.0 - hours * 3_600_000}),
                )
                .await;
            assert_eq!(age(&fixture.state(), now).as_secs(), hours * 3600);
            let problems = fixture.ok("GET /regency/problems", Value::Null).await;
            assert_eq!(
                problems.to_string().contains("backup-old"),
                is_listed,
                "{problems}"
            );
        }
        assert_eq!(
            fixture
                .state()
                .audit_trail()
                .filter(|it| it.action == "record_backup")
                .count(),
            1
        );
    }

    #[tokio::test]
    async fn the_contents_count_apps_and_not_their_versions() {
        let fixture = WorkloadMaster::start().await;
        for (app, cmd) in [("a", "one"), ("a", "two"), ("b", "one")] {
            fixture
                .ok(
                    &format!("PUT /v2/apps/{app}?force=true"),
                    json!({"cmd": cmd}),
                )
                .await;
        }
        fixture
            .ok("PUT /regency/secrets/s", json!({"data": "eA=="}))
            .await;
        let contents = BackupContents::from_state(&fixture.state());
        assert_eq!(
            [
                contents.apps,
                contents.jobs,
                contents.secrets,
                contents.secret_keys.len()
            ],
            [2, 0, 1, 1]
        );
    }
}
