//! The events of apps for `regency events`: their last changes, and the deployments in Marathon's event stream.

use std::time::{Duration, UNIX_EPOCH};

use http::Method;
use http_body_util::BodyExt as _;
use regency_operator::OperatorClient;
use serde_json::Value;

use super::{Event, Flags, RECONNECT_PAUSE, items, now, text};

const STREAM: &str = "/v2/events?event_type=deployment_info&event_type=deployment_success&event_type=deployment_failed";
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

/// The last change of each app.
pub(super) async fn latest(client: &OperatorClient) -> anyhow::Result<Vec<Event>> {
    let list = client
        .request(&Method::GET, "/v2/apps?embed=apps.condition", None)
        .await?;
    let events = items(&list["apps"]).map(|app| {
        let mut message = format!(
            "now {}, {} of {} serving",
            text(&app["condition"]["status"]),
            app["condition"]["serving"],
            app["instances"]
        );
        message.extend(
            app["condition"]["rollbackReason"]
                .as_str()
                .map(|it| format!("; {it}")),
        );
        app_event(&app["id"], &app["version"], "changed", message)
    });
    Ok(events.collect())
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
