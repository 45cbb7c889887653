//! The `regency service list` command: one row per app, with instance counts, version and status.
//!
//! A *gate* is a point at which the rollout of a new version waits: a dependency, its `beforeDeploy` job, or its
//! canary. An app is *held* after a restore, until an operator releases it.
//!
//! The status column has the status that the masters report, and the *cause* if something keeps the app from running as
//! defined.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use serde_json::json;

use super::api::{MarathonClient, is_within};
use super::app::App;
use crate::commands::QueryFlags;
use crate::commands::clusters::with_cluster_flag;
use crate::commands::execute::print;
use crate::commands::table::table;

/// Lists all apps, or those of a group or an application.
pub(super) async fn show(
    common: &QueryFlags,
    group: Option<&str>,
    application: Option<&str>,
) -> anyhow::Result<()> {
    let api = MarathonClient::connect(&common.masters).await?;
    let (mut apps, mut reasons) = tokio::try_join!(api.list(application), api.wait_reasons())?;
    if application.is_some() {
        let ids: BTreeSet<&str> = apps.iter().filter_map(|app| app["id"].as_str()).collect();
        reasons.retain(|id, _| ids.contains(id.as_str()));
    }
    if let Some(group) = group {
        apps.retain(|app| app["id"].as_str().is_some_and(|id| is_within(id, group)));
        reasons.retain(|id, _| is_within(id, group));
        ensure!(
            !apps.is_empty(),
            "no app is at or below '{group}'; see 'regency service list'"
        );
    }
    if common.json {
        return print(json!({"apps": apps, "waiting": reasons}));
    }
    let apps: Vec<App> = serde_json::from_value(apps.into())?;
    let awaited = awaited_apps(&apps);
    let rows = apps.iter().map(|app| {
        // The launch queue knows why instances cannot start. If it has no reason for this app, the obstacle that the
        // masters report in the app's condition is used.
        let wait_reason = reasons.get(&app.id).or(app.condition.obstacle.as_ref());
        let status = status_cell(app, wait_reason, awaited.get(app.id.as_str()).copied());
        let healthy = if app.health_checks.is_empty() {
            "-".to_owned()
        } else {
            app.tasks_healthy.to_string()
        };
        let running = format!("{}/{}", app.tasks_running, app.instances);
        [
            app.id.clone(),
            running,
            healthy,
            app.version_name(),
            with_cluster_flag(status),
        ]
    });
    print(table(
        ["app", "running", "healthy", "version", "status"],
        rows,
    ))
}

/// Finds the apps that only wait for another app of their deployment. An app is *complete* when all of its instances
/// serve with its newest configuration. The result maps the id of each complete app to the id of the first incomplete
/// app in the same deployment, if there is one.
fn awaited_apps(apps: &[App]) -> BTreeMap<&str, &str> {
    let (complete, incomplete): (Vec<&App>, Vec<&App>) = apps
        .iter()
        .partition(|app| app.condition.up_to_date >= app.instances);
    let mut first_incomplete_by_deployment = BTreeMap::<&str, &str>::new();
    for app in incomplete {
        for deployment in &app.deployments {
            first_incomplete_by_deployment
                .entry(deployment.id.as_ref())
                .or_insert(app.id.as_str());
        }
    }
    let pairs = complete.into_iter().filter_map(|app| {
        let other = first_incomplete_by_deployment.get(&*app.deployments.first()?.id)?;
        Some((app.id.as_str(), *other))
    });
    pairs.collect()
}

/// The text of the status column. `awaited_app` is another app that keeps the deployment of `app` from ending.
fn status_cell(app: &App, wait_reason: Option<&String>, awaited_app: Option<&str>) -> String {
    let status = reported_status(app, wait_reason);
    if status.starts_with("deploying")
        && cause(app, wait_reason).is_none()
        && let Some(other) = awaited_app
    {
        return format!("deploying: its deployment waits for {other}");
    }
    status
}

/// The status that the masters report, with its cause.
fn reported_status(app: &App, wait_reason: Option<&String>) -> String {
    let status = &app.condition.status;
    match cause(app, wait_reason) {
        // The status is not repeated if the text of the cause begins with it.
        Some(cause) if cause.starts_with(&**status) => cause,
        Some(cause) => format!("{status}: {cause}"),
        None if app.every_agent => format!("{status} on every agent"),
        None => status.to_string(),
    }
}

/// The most important reason why an app does not run as it is defined: the reason why it is held, its failures, the
/// name of its gate, or `wait_reason`. The latter is the launch queue's reason, or else the app's `condition.obstacle`.
fn cause(app: &App, wait_reason: Option<&String>) -> Option<String> {
    let condition = &app.condition;
    if condition.status == "held" {
        return condition.obstacle.clone();
    }
    if app.is_failing() && !app.has_failed_gate() {
        let last = condition
            .failures
            .first()
            .map(|it| it.cause())
            .unwrap_or_default();
        return Some(format!(
            "{} failures; last: {last}",
            condition.failure_count
        ));
    }
    // At a gate, `obstacle` is the long description of that gate. If `wait_reason` equals it, the launch queue had
    // nothing to add, and the gate's short name is enough. A different reason, such as a lack of room, is displayed
    // instead of the name, unless the gate has failed.
    let waits_only_for_gate = wait_reason == condition.obstacle.as_ref();
    match app.gate_name() {
        Some(gate) if app.has_failed_gate() || waits_only_for_gate => Some(gate.to_owned()),
        _ => wait_reason.cloned(),
    }
}

#[cfg(test)]
mod tests {
    use regency_services::Status;

    use super::*;

    #[test]
    fn the_status_begins_with_the_word_of_the_pages() {
        let reason = "no agent has 64 cpus".to_owned();
        for (status, instances, deployments) in [
            (Status::Held, 1, json!([])),
            (Status::Failing, 1, json!([])),
            (Status::Deploying, 1, json!([{"id": "a"}])),
            (Status::Suspended, 0, json!([])),
            (Status::Unhealthy, 1, json!([])),
            (Status::Waiting, 1, json!([])),
            (Status::Running, 1, json!([])),
        ] {
            let app = json!({"id": "/web", "version": "2026-01-01T00:00:00.000Z", "instances": instances,
                "tasksRunning": 0, "tasksHealthy": 0, "deployments": deployments,
                "condition": {"status": status.name()}});
            let app: App = serde_json::from_value(app).unwrap();
            for wait_reason in [None, Some(&reason)] {
                let text = status_cell(&app, wait_reason, None);
                assert_eq!(text.split(':').next(), Some(status.name()));
            }
        }
    }

    #[test]
    fn a_complete_app_waits_for_an_incomplete_one_of_its_deployment() {
        let app = |id: &str, deployment: &str, n_serving: usize| -> App {
            let app = json!({"id": id, "version": "2026-01-01T00:00:00.000Z", "instances": 1,
                "tasksRunning": 1, "tasksHealthy": n_serving, "deployments": [{"id": deployment}],
                "condition": {"upToDate": n_serving}});
            serde_json::from_value(app).unwrap()
        };
        let apps = [
            app("/db", "a", 1),
            app("/web", "a", 0),
            app("/other", "b", 1),
        ];
        assert_eq!(awaited_apps(&apps), BTreeMap::from([("/db", "/web")]));
    }
}
