//! The web page of one app: its status, instances and versions. [`super::logs`] adds its output.

use maud::{Markup, html};
use regency_api::plan::{AppVersion, VersionOutcome};
use regency_api::usage::Consumption;
use regency_services::view::bodies::RolloutGate;
use regency_services::{Instance, PathId, Service, Status, Version, view};
use regency_types::TaskState;

use super::bars::gauge;
use super::column::Column;
use super::editor::change_list;
use super::fragments::{
    agent_link, badge, clip_name, clip_text, command_block, definition_list, heading,
    mebibytes_text, searchable_task_ids, task_link, task_state_badge, time_element,
};
use super::instance_usage::InstanceUsage;
use super::page_context::PageContext;
use super::services::{self, AppRow};
use super::table::{paginated_table, short_table};
use super::table_query::TableQuery;
use super::workload_action::WorkloadVerb;
use super::{checks, endpoints, logs, service_parts, timeline, volumes};

/// Renders the page; `None` if the app is not found.
pub(super) fn page(context: &PageContext, id: &str, table_query: &TableQuery) -> Option<Markup> {
    let row = AppRow::find(context, id)?;
    let AppRow {
        service,
        definition,
        status,
    } = row;
    let app = &definition.app;
    let versions = view::plan::versions(&context.catalog, service, &context.rights).versions;
    let buttons = html! {
        @if service.gate() == Some(RolloutGate::CanaryServing) { (WorkloadVerb::Promote.button(context, id)) }
        @if app.autoscale.is_none() && !app.every_agent { (WorkloadVerb::Scale.button(context, id)) }
        (WorkloadVerb::Edit.button(context, id))
        (WorkloadVerb::Restart.button(context, id))
        (WorkloadVerb::Remove.button(context, id))
        @if service.rollback_version().is_some() { (WorkloadVerb::RollBack.button(context, id)) }
        a.button href="#logs" { "Logs" }
        a.button href={ "/v2/apps" (service.id) } { "JSON" }
    };
    Some(html! {
        (heading("Service", service.id.as_str(), &badge(status.name()), &buttons))
        @if let Some(obstacle) = service.obstacle() { p #obstacle .note.warn { (obstacle) } }
        @if let Some(reason) = &definition.rollback_reason {
            p #rollback .note.warn { "The last upgrade was " (clip_text(reason)) }
        }
        @if let Some(failure) = last_failure(service) { p #failure .note.bad[status != Status::Running] { (failure) } }
        @if let Some(queue_and_scaling) = &context.leader_query_html { div #why { (queue_and_scaling) } }
        (summary_card(row))
        (services::deployments(context, |deployment| service.deployment.as_ref() == Some(&deployment.id)))
        h2 { "Instances" }
        (instance_table(service, &context.instance_usage, table_query))
        @if let Some(error) = context.instance_usage.errors.first() { p.note.warn { "Not all use was measured: " (clip_text(error)) } }
        (timeline::section(service, &versions))
        (endpoints::section(context, &service.id))
        (checks::section(app))
        (service_parts::mount_table(app))
        (volumes::app_section(context, app))
        (service_parts::member_table(app))
        (service_parts::config_files(app))
        section #versions { (version_table(context, service, versions)) }
    })
}

fn last_failure(service: &Service) -> Option<Markup> {
    let record = *service.last_failures().first()?;
    let instance = service
        .last_failure
        .as_ref()
        .filter(|it| *it.id() == record.task);
    Some(html! {
        "Last failure, " (time_element(record.ended)) ": " (clip_text(&record.message))
        @if let Some(instance) = instance { " (" (task_link(&instance.task.key)) ")" }
    })
}

fn summary_card(row: AppRow<'_>) -> Markup {
    let app = &row.definition.app;
    let group = app
        .id
        .as_str()
        .rsplit_once('/')
        .map_or("", |(group, _)| group);
    let constraints = Vec::from_iter(app.constraints.iter().map(|words| words.join(":")));
    let labels = Vec::from_iter(
        app.labels
            .iter()
            .map(|(key, value)| format!("{key}={value}")),
    );
    let mut secret_names = app.run_as().secrets;
    secret_names.sort();
    secret_names.dedup();
    html! {
        div.card {
            (definition_list(vec![
                ("Serving", row.serving()),
                ("Version", html! { (version_name(row.service, row.definition.version)) }),
                ("Gate", service_parts::rollout_gate(row.service)),
                ("Group", html! { @if !group.is_empty() { (services::link(group)) } }),
                ("Placement", html! { @if app.every_agent { "one instance on every agent" } }),
                ("Role", html! { (app.role) }),
                ("User", html! { (clip_name(app.user.as_deref().unwrap_or_default())) }),
                ("Each instance", html! { (row.instance_cpus()) " cpus, " (mebibytes_text(row.instance_mem())) " mem" }),
                ("Image", html! { (clip_name(app.image().unwrap_or_default())) }),
                ("Constraints", html! { (clip_text(&constraints.join(", "))) }),
                ("Depends on", html! { @for id in &app.dependencies { (services::link(id.as_str())) " " } }),
                ("Secrets", html! { (clip_text(&secret_names.join(", "))) }),
                ("Labels", html! { (clip_text(&labels.join(", "))) }),
                ("Command", command_block(app.cmd.as_deref(), &app.args)),
            ]))
        }
    }
}

/// The number of a version or, if it is no longer kept, its time.
pub(super) fn version_name(service: &Service, version: Version) -> String {
    service
        .version_number(version)
        .map_or_else(|| version.to_string(), |number| format!("v{number}"))
}

/// The text of the column "Health"; empty if there is nothing to report.
fn health(instance: &Instance) -> &'static str {
    if instance.healthy == Some(false) {
        "unhealthy"
    } else if instance.state() != TaskState::Running {
        ""
    } else if !instance.passes_checks() {
        "not ready"
    } else if !instance.is_serving() {
        "starting"
    } else if instance.healthy == Some(true) {
        "healthy"
    } else {
        ""
    }
}

pub(super) fn ports_text(instance: &Instance) -> String {
    Vec::from_iter(instance.ports().iter().map(u16::to_string)).join(", ")
}

fn instance_table(service: &Service, usage: &InstanceUsage, table_query: &TableQuery) -> Markup {
    struct Row<'a> {
        instance: &'a Instance,
        service: &'a Service,
        usage: Option<Consumption>,
    }
    let columns = [
        Column::text("ID", |row: &Row<'_>| {
            searchable_task_ids(&row.instance.task.key)
        })
        .rendered_by(|row| task_link(&row.instance.task.key)),
        Column::text("State", |row: &Row<'_>| {
            row.instance.state().name().to_owned()
        })
        .rendered_by(|row| task_state_badge(row.instance.state())),
        Column::text("Health", |row: &Row<'_>| health(row.instance).to_owned())
            .rendered_by(|row| badge(health(row.instance)))
            .hidden_if_empty(),
        Column::time("Started", |row: &Row<'_>| {
            row.instance.time_of_state(TaskState::Running)
        }),
        Column::text("Host", |row: &Row<'_>| row.instance.hostname().to_owned()).rendered_by(
            |row| agent_link(row.instance.task.agent.as_str(), row.instance.hostname()),
        ),
        Column::markup("CPUs in use", |row: &Row<'_>| {
            row.usage
                .map(|it| gauge("cpus", it.cpus_used, it.cpus))
                .unwrap_or_default()
        })
        .hidden_if_empty(),
        Column::markup("Memory in use", |row: &Row<'_>| {
            row.usage
                .map(|it| gauge("mem", it.mem_used, it.mem))
                .unwrap_or_default()
        })
        .hidden_if_empty(),
        Column::text("Ports", |row: &Row<'_>| ports_text(row.instance)).hidden_if_empty(),
        Column::text("Started as", |row: &Row<'_>| {
            version_name(row.service, row.instance.version())
        }),
        Column::markup("Logs", |row: &Row<'_>| logs::links(&row.instance.task)),
    ];
    let rows = service.instances().map(|instance| Row {
        instance,
        service,
        usage: usage.by_task.get(instance.id().as_str()).copied(),
    });
    paginated_table("instances", &columns, rows.collect(), table_query)
}

struct VersionRow<'a> {
    app: &'a PathId,
    record: AppVersion,
    allows_rollback: bool,
}

impl VersionRow<'_> {
    fn link(&self) -> Markup {
        html! { a href={ "/v2/apps" (self.app) "/versions/" (self.record.version) } { "v" (self.record.number) } }
    }

    fn changes(&self) -> Markup {
        html! {
            @if let Some(reason) = &self.record.rollback_reason { div { (clip_text(reason)) } }
            (change_list(self.record.fields.as_deref().unwrap_or_default()))
        }
    }

    fn rollback_link(&self) -> Markup {
        let path = WorkloadVerb::RollBack.path(self.app.as_str());
        html! { @if self.allows_rollback { a href={ (path) "?version=" (self.record.version) } { "Return to it…" } } }
    }
}

fn version_table(
    context: &PageContext,
    service: &Service,
    newest_first: Vec<AppVersion>,
) -> Markup {
    let columns = [
        Column::markup("Version", VersionRow::link),
        Column::text("Outcome", |row: &VersionRow<'_>| {
            row.record
                .outcome
                .map_or("", VersionOutcome::name)
                .to_owned()
        })
        .hidden_if_empty(),
        Column::time("Written", |row: &VersionRow<'_>| {
            Some(row.record.version.parse::<Version>().ok()?.0)
        }),
        Column::text("Author", |row: &VersionRow<'_>| {
            row.record.author.clone().unwrap_or_default()
        })
        .hidden_if_empty(),
        Column::number("Serving", |row: &VersionRow<'_>| row.record.serving as f64),
        Column::number("Crashed", |row: &VersionRow<'_>| row.record.crashed as f64),
        Column::markup("Changes", VersionRow::changes).hidden_if_empty(),
        Column::markup("Action", VersionRow::rollback_link).hidden_if_empty(),
    ];
    let rows = newest_first
        .into_iter()
        .enumerate()
        .map(|(index, record)| VersionRow {
            app: &service.id,
            record,
            // Index 0 is the current version.
            allows_rollback: context.allows_actions && index > 0,
        });
    short_table("versions", &columns, &Vec::from_iter(rows))
}
