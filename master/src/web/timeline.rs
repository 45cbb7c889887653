//! The timeline on the page of an app: its versions with their outcomes, and its last failures.

use std::cmp::Reverse;

use maud::{Markup, html};
use regency_api::plan::{AppVersion, VersionOutcome};
use regency_services::{FailureRecord, Instance, Service, Version};
use regency_types::{TaskState, WallTime};

use super::column::Column;
use super::fragments::{agent_link, badge, clip_text, count_text, task_link};
use super::logs;
use super::service::version_name;
use super::table::short_table;

const VERSIONS_MAX: usize = 5;

struct Row {
    time: WallTime,
    event: Markup,
    version: String,
    detail: Markup,
    place: Markup,
    logs: Markup,
}

pub(super) fn section(service: &Service, versions: &[AppVersion]) -> Markup {
    let versions = versions.iter().take(VERSIONS_MAX).filter_map(version_row);
    let failures = service.last_failures().into_iter();
    let mut rows = Vec::from_iter(failures.map(|it| failure_row(service, it)).chain(versions));
    rows.sort_by_key(|it| Reverse(it.time));
    let columns = [
        Column::time("Time", |row: &Row| Some(row.time)),
        Column::markup("Event", |row: &Row| row.event.clone()),
        Column::text("Version", |row: &Row| row.version.clone()),
        Column::markup("Detail", |row: &Row| row.detail.clone()).hidden_if_empty(),
        Column::markup("Instance", |row: &Row| row.place.clone()).hidden_if_empty(),
        Column::markup("Logs", |row: &Row| row.logs.clone()).hidden_if_empty(),
    ];
    html! {
        section #timeline {
            (short_table("timeline", &columns, &rows))
            @if let Some(failures) = service.failures() {
                p.dim { (count_text(failures.count, "failure")) " of this configuration." }
            }
        }
    }
}

fn version_row(record: &AppVersion) -> Option<Row> {
    let fields = Vec::from_iter(record.fields.iter().flatten().map(|it| it.path.as_str()));
    let event = match (&record.rollback_reason, record.number) {
        (Some(_), _) => "rollback",
        (None, 1) => "creation",
        (None, _) if fields == ["instances"] => "scaling",
        (None, _) => "rollout",
    };
    let detail = record
        .rollback_reason
        .clone()
        .unwrap_or_else(|| fields.join(", "));
    Some(Row {
        time: record.version.parse::<Version>().ok()?.0,
        event: html! { (event) " " (badge(record.outcome.map_or("", VersionOutcome::name))) },
        version: format!("v{}", record.number),
        detail: html! { (clip_text(&detail)) },
        place: html! {},
        logs: html! {},
    })
}

fn failure_row(service: &Service, record: &FailureRecord) -> Row {
    let attempts = service.failures().into_iter().flat_map(|it| &it.attempts);
    let mut known = attempts.chain(&service.last_failure).map(AsRef::as_ref);
    let instance: Option<&Instance> = known.find(|it: &&Instance| *it.id() == record.task);
    let outcome = match record.state {
        TaskState::Finished => "exited",
        TaskState::Failed | TaskState::Killed | TaskState::Error => "failed",
        _ => "lost",
    };
    Row {
        time: record.ended,
        event: html! { "instance " (badge(outcome)) },
        version: version_name(service, record.version),
        detail: html! { (clip_text(record.message.lines().next().unwrap_or_default())) },
        place: html! {
            @match instance {
                Some(instance) => (task_link(&instance.task.key)),
                None => (regency_api::short_id::task(record.task.as_str())),
            }
            " on " (agent_link(record.agent.as_str(), &record.host))
        },
        logs: instance.map(|it| logs::links(&it.task)).unwrap_or_default(),
    }
}
