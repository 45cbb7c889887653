//! The past events of apps for `regency events`, from their versions and their last failures.

use std::collections::BTreeSet;
use std::time::UNIX_EPOCH;

use regency_api::plan::{AppVersion, VersionList};
use regency_api::routes::VERSIONS;
use regency_operator::{CallError, OperatorClient};
use regency_services::view::bodies::{AppCondition, TaskFailure};
use serde::Deserialize;

use super::Flags;
use super::event::{ClusterEvent, now_in_seconds};

/// The most apps whose versions are read, with one request each.
const HISTORIES_MAX: usize = 50;

#[derive(Debug, Deserialize)]
struct AppList {
    apps: Vec<ListedApp>,
}

#[derive(Debug, Deserialize)]
struct ListedApp {
    id: String,
    version: String,
    #[serde(default)]
    condition: AppCondition<'static>,
}

/// One event for each version of the most recently changed apps. Any other app gets one event, for its last change. Failures
/// are added unless their tasks are among the `known` events.
pub(super) async fn recent_app_events(
    client: &OperatorClient,
    flags: &Flags,
    known: &[ClusterEvent],
) -> anyhow::Result<Vec<ClusterEvent>> {
    let known = BTreeSet::from_iter(known.iter().map(|it| it.id.as_str()));
    let mut apps = AppList::deserialize(client.get("/v2/apps?embed=apps.condition").await?)?.apps;
    apps.retain(|it| it.id.contains(flags.filter.trim_matches('/')));
    // A version is the time of the change, so this puts the oldest first.
    apps.sort_by(|a, b| a.version.cmp(&b.version));
    let mut events = Vec::new();
    for (n, app) in apps.into_iter().rev().enumerate() {
        let history = if n < HISTORIES_MAX.min(flags.limit) {
            read_history(client, &app.id).await?
        } else {
            VersionList::default()
        };
        events.extend(history.versions.iter().map(|it| version_event(&app.id, it)));
        let failures = app.condition.last_failures.iter();
        events.extend(
            failures
                .filter(|it| !known.contains(&*it.task_id))
                .map(failure_event),
        );
        if history.versions.is_empty() {
            events.push(app_event(&app.id, &app.version, "changed", String::new()));
        }
    }
    Ok(events)
}

async fn read_history(client: &OperatorClient, app: &str) -> anyhow::Result<VersionList> {
    match client.get(&format!("{VERSIONS}{app}")).await {
        // The app was removed in the meantime.
        Err(CallError::Refused { .. }) => Ok(VersionList::default()),
        response => Ok(serde_json::from_value(response?)?),
    }
}

fn version_event(app: &str, version: &AppVersion) -> ClusterEvent {
    let fields: Vec<_> = version
        .fields
        .iter()
        .flatten()
        .map(|it| it.path.as_str())
        .collect();
    let details = version.rollback_reason.clone().unwrap_or(fields.join(", "));
    let state = if version.number == 1 {
        "created"
    } else {
        "changed"
    };
    app_event(
        app,
        &version.version,
        state,
        format!("{}  {details}", version.name()),
    )
}

fn failure_event(failure: &TaskFailure<'_>) -> ClusterEvent {
    let state = failure.state.trim_start_matches("TASK_").to_lowercase();
    let time = failure.timestamp.as_deref().unwrap_or_default();
    let message = failure.message.lines().take(1).collect();
    ClusterEvent {
        kind: "task",
        id: failure.task_id.to_string(),
        name: regency_api::short_id::task(&failure.task_id),
        ..app_event(&failure.app_id, time, &state, message)
    }
}

pub(super) fn app_event(app: &str, time: &str, state: &str, message: String) -> ClusterEvent {
    let time = humantime::parse_rfc3339(time)
        .ok()
        .and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    ClusterEvent {
        time: time.map_or_else(now_in_seconds, |it| it.as_secs_f64()),
        message,
        ..ClusterEvent::new("app", app.to_owned(), app.to_owned(), state)
    }
}
