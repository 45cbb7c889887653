//! The events of apps for `regency events`: their last changes, and the deployments in Marathon's event stream.

use std::time::{Duration, UNIX_EPOCH};

use http_body_util::BodyExt as _;
use regency_api::plan::{AppVersion, VersionList};
use regency_api::routes::VERSIONS;
use regency_operator::{CallError, OperatorClient};
use serde_json::Value;

use super::{Event, Flags, RECONNECT_PAUSE, items, now, text};

const STREAM: &str = "/v2/events?event_type=deployment_info&event_type=deployment_success&event_type=deployment_failed";
/// Each takes a request.
const HISTORIES_MAX: usize = 50;
const SILENCE_MAX: Duration = Duration::from_secs(90);

fn app_event(app: &Value, time: &Value, state: &str, message: String) -> Event {
    let time = humantime::parse_rfc3339(&text(time))
        .ok()
        .and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    Event {
        time: time.map_or_else(now, |it| it.as_secs_f64()),
        kind: "app",
        id: text(app),
        name: text(app),
        state: state.to_owned(),
        message,
        framework: String::new(),
    }
}

/// The versions of the apps that changed last, and the last change of the others.
pub(super) async fn latest(client: &OperatorClient, flags: &Flags) -> anyhow::Result<Vec<Event>> {
    let list = client.get("/v2/apps").await?;
    let mut apps: Vec<_> = items(&list["apps"])
        .filter(|it| text(&it["id"]).contains(flags.filter.trim_matches('/')))
        .collect();
    apps.sort_by_key(|it| it["version"].as_str());
    let mut events = Vec::new();
    for (n, app) in apps.into_iter().rev().enumerate() {
        let mut history = VersionList::default();
        if n < HISTORIES_MAX.min(flags.limit) {
            match client.get(&format!("{VERSIONS}{}", text(&app["id"]))).await {
                // It was removed in the meantime, or the masters are of an earlier release.
                Err(CallError::Refused { .. } | CallError::UnexpectedResponse(_)) => {}
                response => history = serde_json::from_value(response?)?,
            }
        }
        events.extend(
            history
                .versions
                .iter()
                .map(|it| version_event(&app["id"], it)),
        );
        if history.versions.is_empty() {
            events.push(app_event(
                &app["id"],
                &app["version"],
                "changed",
                String::new(),
            ));
        }
    }
    Ok(events)
}

fn version_event(app: &Value, version: &AppVersion) -> Event {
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
        &version.version.as_str().into(),
        state,
        format!("{}  {details}", version.name()),
    )
}

fn deployment_events(record: &Value) -> Vec<Event> {
    let (state, steps): (_, Vec<_>) = match record["eventType"].as_str() {
        Some("deployment_info") => ("deploying", vec![&record["currentStep"]]),
        Some("deployment_success") => ("deployed", items(&record["plan"]["steps"]).collect()),
        Some("deployment_failed") => ("not deployed", items(&record["plan"]["steps"]).collect()),
        _ => return Vec::new(),
    };
    let events = steps
        .into_iter()
        .flat_map(|it| items(&it["actions"]))
        .map(|it| {
            let action = text(&it["action"])
                .trim_end_matches("Application")
                .to_lowercase();
            app_event(
                &it["app"],
                &record["timestamp"],
                state,
                format!("{action}  {}", text(&record["reason"])),
            )
        });
    events.collect()
}

/// Prints deployments until the output fails. The stream of tasks reports masters that fail or refuse.
pub(super) async fn follow(client: &OperatorClient, flags: &Flags) -> anyhow::Result<()> {
    for master in client.masters().iter().cycle() {
        if let Ok(mut response) = client
            .http()
            .get_for_stream(master, STREAM, SILENCE_MAX)
            .await
        {
            let mut unread = Vec::new();
            while let Ok(Some(Ok(frame))) =
                tokio::time::timeout(SILENCE_MAX, response.frame()).await
            {
                unread.extend(frame.into_data().unwrap_or_default());
                let complete: Vec<_> = unread
                    .drain(..unread.iter().rposition(|it| *it == b'\n').unwrap_or(0))
                    .collect();
                for data in complete
                    .split(|it| *it == b'\n')
                    .filter_map(|it| it.strip_prefix(b"data: "))
                {
                    flags.print(
                        deployment_events(&serde_json::from_slice(data)?),
                        usize::MAX,
                    )?;
                }
            }
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
    Ok(())
}
