//! The new events of apps for `regency events --follow`: the deployments in Marathon's event stream.

use std::collections::BTreeSet;
use std::time::Duration;

use http_body_util::BodyExt as _;
use regency_operator::{OperatorClient, RequestKind};
use regency_services::view::bodies::{DeploymentStatus, DeploymentStep};
use serde::Deserialize;

use super::app_versions::app_event;
use super::event::ClusterEvent;
use super::{Flags, RECONNECT_PAUSE};
use crate::commands::execute::print_to_stderr;

/// `event_stream_attached` is requested only for its id: it comes first, and gives a position from which another master
/// can resume.
const STREAM: &str = "/v2/events?event_type=event_stream_attached&event_type=deployment_info&event_type=deployment_success&event_type=deployment_failed";
/// Time without data after which a stream is given up.
const SILENCE_MAX: Duration = Duration::from_secs(90);

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct DeploymentEvent {
    event_type: String,
    timestamp: String,
    reason: Option<String>,
    current_step: DeploymentStep<'static>,
    /// The steps of the deployment, without their progress.
    plan: DeploymentStatus<'static>,
}

/// Prints deployments until the output fails. Unreachable masters are skipped silently, since `regency events`
/// also follows the events of tasks, and reports such masters there.
pub(super) async fn follow(client: &OperatorClient, flags: &Flags) -> anyhow::Result<()> {
    let mut last_id = None;
    let mut refusals = ReportedRefusals::default();
    loop {
        let mut search = client.search(RequestKind::Read);
        while let Some(master) = search.next_master().await {
            let read = print_stream(client, &master, flags, &mut last_id, &mut refusals);
            if let Ok(printed) = client.cancel_if_master_silent(&master, read).await {
                printed?;
            }
        }
        tokio::time::sleep(RECONNECT_PAUSE).await;
    }
}

/// Prints the deployments after `last_id` until the stream of one master ends.
async fn print_stream(
    client: &OperatorClient,
    master: &str,
    flags: &Flags,
    last_id: &mut Option<http::HeaderValue>,
    refusals: &mut ReportedRefusals,
) -> anyhow::Result<()> {
    let (mut head, ()) = http::Request::new(()).into_parts();
    if let Some(id) = last_id.clone() {
        head.headers.insert("last-event-id", id);
    }
    let request = client
        .http()
        .forward(master, STREAM, &head, bytes::Bytes::new(), SILENCE_MAX);
    let Ok(mut response) = request.await else {
        return Ok(());
    };
    let status = response.status();
    let is_new_refusal = refusals.record(status);
    if is_new_refusal {
        print_to_stderr(format!(
            "regency: {master} refused the stream of deployments with {status}; retrying"
        ))?;
    }
    if !status.is_success() {
        return Ok(());
    }
    let mut unread: Vec<u8> = Vec::new();
    while let Ok(Some(Ok(frame))) = tokio::time::timeout(SILENCE_MAX, response.frame()).await {
        unread.extend(frame.into_data().unwrap_or_default());
        // A blank line ends each server-sent event. An incomplete event waits for the next frame.
        let end = unread.windows(2).rposition(|it| it == b"\n\n");
        let complete: Vec<u8> = unread.drain(..end.unwrap_or(0)).collect();
        print_server_sent_events(&complete, flags, last_id)?;
    }
    Ok(())
}

fn print_server_sent_events(
    bytes: &[u8],
    flags: &Flags,
    last_id: &mut Option<http::HeaderValue>,
) -> anyhow::Result<()> {
    for line in bytes.split(|it| *it == b'\n') {
        if let Some(id) = line.strip_prefix(b"id: ") {
            *last_id = Some(http::HeaderValue::from_bytes(id)?);
        } else if let Some(data) = line.strip_prefix(b"data: ") {
            let no_limit = usize::MAX;
            flags.print(deployment_events(serde_json::from_slice(data)?), no_limit)?;
        }
    }
    Ok(())
}

fn deployment_events(record: DeploymentEvent) -> Vec<ClusterEvent> {
    let (state, steps) = match record.event_type.as_str() {
        "deployment_info" => ("deploying", vec![record.current_step]),
        "deployment_success" => ("deployed", record.plan.steps),
        "deployment_failed" => ("not deployed", record.plan.steps),
        _ => return Vec::new(),
    };
    let reason = record.reason.unwrap_or_default();
    let actions = steps.iter().flat_map(|step| &step.actions);
    let events = actions.map(|action| {
        // For example, `ScaleApplication` becomes `scale`.
        let verb = action.action.trim_end_matches("Application").to_lowercase();
        let message = format!("{verb}  {reason}");
        app_event(&action.app, &record.timestamp, state, message)
    });
    events.collect()
}

/// The statuses with which masters have refused the stream since it was last open.
#[derive(Default)]
struct ReportedRefusals(BTreeSet<u16>);

impl ReportedRefusals {
    /// Records the status of a response, and returns whether it is a new refusal.
    fn record(&mut self, status: http::StatusCode) -> bool {
        if status.is_success() {
            self.0.clear();
            return false;
        }
        self.0.insert(status.as_u16())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_reported_once_until_the_stream_opens() {
        let mut refusals = ReportedRefusals::default();
        let reported = [503, 403, 503, 200, 503]
            .map(|code| refusals.record(http::StatusCode::from_u16(code).unwrap()));
        assert_eq!(reported, [true, true, false, false, true]);
    }
}
