//! Web pages of services: all apps with their deployments, and one app with its instances, versions and the reason why
//! it waits.

use maud::{Markup, html};
use regency_api::plan::{AppVersion, VersionOutcome};
use regency_api::short_id;
use regency_services::view;
use regency_services::view::bodies::RolloutGate;
use regency_services::{
    Catalog, Definition, Deployment, Instance, PathId, Service, Status, Version,
};
use regency_types::TaskState;

use super::bars::bar;
use super::column::Column;
use super::fragments::{
    agent_link, badge, bytes, clipped, count, definition_list, heading, paragraph, task_ids,
    task_link, task_state, time_element,
};
use super::listing::TableQuery;
use super::page::Page;
use super::page_context::PageContext;
use super::service_parts;
use super::table::{paginated, short_table};
use super::workload_action::{WorkloadVerb, change_list};

/// Deployments that are shown, the oldest first, and apps of each.
const DEPLOYMENTS_MAX: usize = 10;
const APPS_MAX: usize = 5;
const MIB: f64 = 1024.0 * 1024.0;

type AppRow<'a> = (&'a Service, &'a Definition, Status);

fn find<'a>(look: &'a PageContext, id: &str) -> Option<AppRow<'a>> {
    let (service, definition) = look
        .catalog
        .app(&PathId::new(id).ok()?, &look.rights)
        .ok()?;
    Some((service, definition, service.status(look.state().wall())))
}

/// Whether instances of an app may be waiting for their launch.
pub(super) fn may_wait(look: &PageContext, id: &str) -> bool {
    find(look, id)
        .is_some_and(|(service, it, _)| service.counts().up_to_date < it.app.instances as usize)
}

/// Whether the count of an app follows its load.
pub(super) fn is_autoscaled(look: &PageContext, id: &str) -> bool {
    find(look, id).is_some_and(|(_, it, _)| it.app.autoscale.is_some())
}

/// Renders the number of serving instances out of the target number.
fn serving((service, definition, _): &AppRow<'_>) -> Markup {
    let (counts, wanted) = (service.counts(), definition.app.instances);
    let [new, all] = [counts.up_to_date, counts.serving].map(|n| n as f64);
    html! {
        div.share {
            (all) span.dim { " of " (wanted) @if new < all { ", " (new) " up to date" } }
            (bar(all.max(wanted.into()), [("used", 0.0, new), ("offered", new, all)]))
        }
    }
}

pub(super) fn link(id: &PathId) -> Markup {
    html! { a href=(Page::Service(id.to_string()).path()) { (clipped(id.as_str())) } }
}

fn command(definition: &Definition) -> String {
    definition
        .app
        .cmd
        .clone()
        .unwrap_or_else(|| definition.app.args.join(" "))
}

/// Rounded, since it is a sum.
fn instance_cpus(definition: &Definition) -> f64 {
    let [cpus, ..] = definition.app.instance_amounts();
    (cpus * 1e3).round() / 1e3
}

fn instance_mem(definition: &Definition) -> f64 {
    let [_, mem, ..] = definition.app.instance_amounts();
    mem
}

fn labels(definition: &Definition) -> String {
    let labels = definition
        .app
        .labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"));
    labels.collect::<Vec<_>>().join(", ")
}

pub(super) fn list_page(look: &PageContext, listing: &TableQuery) -> Markup {
    let columns = [
        Column::text("ID", |row: &AppRow<'_>| row.0.id.to_string())
            .rendered_by(|row| link(&row.0.id)),
        Column::text("Status", |row: &AppRow<'_>| row.2.name().to_owned())
            .rendered_by(|row| badge(row.2.name())),
        Column::number("Serving", |row: &AppRow<'_>| row.0.counts().serving as f64)
            .rendered_by(serving),
        Column::text("Role", |row: &AppRow<'_>| row.1.app.role.clone()),
        Column::number("CPUs each", |row: &AppRow<'_>| instance_cpus(row.1)),
        Column::number("Mem each", |row: &AppRow<'_>| instance_mem(row.1))
            .rendered_by(|row| html! { (bytes(instance_mem(row.1) * MIB)) }),
        Column::time("Changed", |row: &AppRow<'_>| Some(row.1.version.0)),
        Column::time("Last failure", |row: &AppRow<'_>| {
            row.0
                .last_failure
                .as_ref()
                .and_then(|it| it.reached(it.state()))
        }),
    ];
    let apps = look.catalog.apps(&look.rights);
    let rows: Vec<_> = apps
        .map(|(service, it)| (service, it, service.status(look.state().wall())))
        .collect();
    let is_empty = rows.is_empty();
    html! {
        h1 { "Services" }
        @if look.actions { p { (WorkloadVerb::Create.button(look, "service")) } }
        (paginated("services", &columns, rows, listing))
        @if is_empty { p.dim { code { "regency service apply FILE" } " starts one." } }
        (deployments(look, |_| true))
    }
}

fn deployments(look: &PageContext, wanted: impl Fn(&Deployment) -> bool) -> Markup {
    type Running<'a> = (&'a Deployment, &'a Catalog);
    let running = look
        .catalog
        .deployments(&look.rights)
        .into_iter()
        .filter(|it| wanted(it));
    let rows: Vec<Running<'_>> = running.map(|it| (it, &look.catalog)).collect();
    let columns = [
        Column::text("ID", |row: &Running<'_>| row.0.id.clone()).rendered_by(|row| html! { code title=(row.0.id) { (short_id::deployment(&row.0.id)) } }),
        Column::text("Step", |(it, catalog): &Running<'_>| {
            format!("{} of {}", it.current_step(catalog).map_or(it.n_steps(), |step| step + 1), it.n_steps())
        }),
        Column::text("Still to do", |_: &Running<'_>| String::new()).rendered_by(|(it, catalog)| {
            let open: Vec<_> = it.changes.iter().filter(|change| !change.is_done(catalog)).collect();
            html! {
                @for change in open.iter().take(APPS_MAX) { div.step { (format!("{:?} ", change.action)) (link(&change.app)) } }
                @if open.len() > APPS_MAX { (open.len() - APPS_MAX) " more" }
            }
        }),
        Column::time("Started", |row: &Running<'_>| Some(row.0.version.0)),
    ];
    let (shown, more) = rows.split_at(rows.len().min(DEPLOYMENTS_MAX));
    html! {
        @if !shown.is_empty() {
            section #deployments {
                (short_table("deployments", &columns, shown))
                @if !more.is_empty() { p { a href="?search=deploying" { (more.len()) " more" } } }
            }
        }
    }
}

pub(super) fn detail_page(look: &PageContext, id: &str, listing: &TableQuery) -> Option<Markup> {
    let row @ (service, definition, status) = find(look, id)?;
    let app = &definition.app;
    let constraints: Vec<_> = app
        .constraints
        .iter()
        .map(|words| words.join(":"))
        .collect();
    let buttons = html! {
        @if service.gate() == Some(RolloutGate::CanaryServing) { (WorkloadVerb::Promote.button(look, id)) }
        @if app.autoscale.is_none() && !app.every_agent { (WorkloadVerb::Scale.button(look, id)) }
        (WorkloadVerb::Edit.button(look, id))
        (WorkloadVerb::Restart.button(look, id))
        (WorkloadVerb::Remove.button(look, id))
        @if service.rollback_version().is_some() { (WorkloadVerb::RollBack.button(look, id)) }
        a.button href={ "/v2/apps" (service.id) } { "JSON" }
    };
    Some(html! {
        (heading("Service", service.id.as_str(), &badge(status.name()), &buttons))
        @if let Some(why) = &look.why { div #why { (why) } }
        @if let Some(why) = service.obstacle() { p #obstacle .note.warn { (why) } }
        @if let Some(why) = &definition.rollback_reason { p #rollback .note.warn { "The last upgrade was " (paragraph(why)) } }
        @if let Some(failed) = &service.last_failure {
            p #failure .note.bad[status != Status::Running] {
                "Last failure" @if let Some(when) = failed.reached(failed.state()) { ", " (time_element(when)) } ": "
                (paragraph(&failed.cause_of_end())) " (" (task_link(&failed.task.key)) ")"
            }
        }
        div.card {
            (definition_list(vec![
                ("Serving", serving(&row)),
                ("Version", html! { (version_name(service, definition.version)) }),
                ("Gate", service_parts::gate(service)),
                ("Placement", html! { @if app.every_agent { "one instance on every agent" } }),
                ("Role", html! { (app.role) }),
                ("User", html! { (clipped(app.user.as_deref().unwrap_or_default())) }),
                ("Each instance", html! { (instance_cpus(definition)) " cpus, " (bytes(instance_mem(definition) * MIB)) " mem" }),
                ("Constraints", html! { (paragraph(&constraints.join(", "))) }),
                ("Depends on", html! { @for other in &app.dependencies { (other) " " } }),
                ("Labels", html! { (paragraph(&labels(definition))) }),
                ("Command", html! { @if !command(definition).is_empty() { code { (paragraph(&command(definition))) } } }),
            ]))
        }
        (deployments(look, |it| service.deployment.as_ref() == Some(&it.id)))
        h2 { "Instances" }
        (instances(service, listing))
        (failures(service))
        (service_parts::members(app))
        (service_parts::files(app))
        section #versions { (versions(look, service)) }
    })
}

/// Its number or, if it is no longer kept, its time.
fn version_name(service: &Service, version: Version) -> String {
    service
        .version_number(version)
        .map_or_else(|| version.to_string(), |number| format!("v{number}"))
}

fn instances(service: &Service, listing: &TableQuery) -> Markup {
    type Row<'a> = (&'a Instance, &'a Service);
    fn health(it: &Instance) -> &'static str {
        match it.healthy {
            Some(false) => "unhealthy",
            _ if it.state() != TaskState::Running => "",
            _ if !it.passes_checks() => "not ready",
            _ if !it.is_serving() => "starting",
            Some(true) => "healthy",
            None => "",
        }
    }
    let columns = [
        Column::text("ID", |(it, _): &Row<'_>| task_ids(&it.task.key))
            .rendered_by(|(it, _)| task_link(&it.task.key)),
        Column::text("State", |(it, _): &Row<'_>| it.state().name().to_owned())
            .rendered_by(|(it, _)| task_state(it.state())),
        Column::text("Health", |(it, _): &Row<'_>| health(it).to_owned())
            .rendered_by(|(it, _)| badge(health(it)))
            .optional(),
        Column::time("Started", |(it, _): &Row<'_>| {
            it.reached(TaskState::Running)
        }),
        Column::text("Host", |(it, _): &Row<'_>| it.hostname().to_owned())
            .rendered_by(|(it, _)| agent_link(it.task.agent.as_str(), it.hostname())),
        Column::text("Ports", |(it, _): &Row<'_>| ports(it)).optional(),
        Column::text("Started as", |(it, service): &Row<'_>| {
            version_name(service, it.version())
        }),
    ];
    paginated(
        "instances",
        &columns,
        service.instances().map(|it| (&**it, service)).collect(),
        listing,
    )
}

pub(super) fn ports(instance: &Instance) -> String {
    let ports: Vec<_> = instance.ports().iter().map(u16::to_string).collect();
    ports.join(", ")
}

fn failures(service: &Service) -> Markup {
    let Some(failures) = service.failures() else {
        return html! {};
    };
    let columns = [
        Column::text("ID", |it: &&Instance| it.id().to_string())
            .rendered_by(|it| task_link(&it.task.key)),
        Column::time("Ended", |it: &&Instance| it.reached(it.state())),
        Column::text("Host", |it: &&Instance| it.hostname().to_owned()),
        Column::text("Cause", |it: &&Instance| it.cause_of_end()),
    ];
    let rows: Vec<_> = failures.attempts.iter().map(|it| &**it).collect();
    html! {
        section #failures {
            (short_table("failed instances", &columns, &rows))
            p.dim { (count(failures.count, "failure")) " of this configuration." }
        }
    }
}

fn versions(look: &PageContext, service: &Service) -> Markup {
    /// With the link that returns to it, if there is one.
    type Row<'a> = (&'a PathId, AppVersion, Option<String>);
    let columns = [
        Column::text("Version", |it: &Row<'_>| it.1.version.clone())
            .rendered_by(|it| html! { a href={ "/v2/apps" (it.0) "/versions/" (it.1.version) } { "v" (it.1.number) } }),
        Column::text("Outcome", |it: &Row<'_>| it.1.outcome.map_or("", VersionOutcome::name).to_owned()).optional(),
        Column::time("Written", |it: &Row<'_>| Some(it.1.version.parse::<Version>().ok()?.0)),
        Column::text("Author", |it: &Row<'_>| it.1.author.clone().unwrap_or_default()).optional(),
        Column::number("Serving", |it: &Row<'_>| it.1.serving as f64),
        Column::number("Crashed", |it: &Row<'_>| it.1.crashed as f64),
        Column::text("Changes", |_: &Row<'_>| String::new()).rendered_by(|it| html! {
            @if let Some(why) = &it.1.rollback_reason { div { (paragraph(why)) } }
            (change_list(it.1.fields.as_deref().unwrap_or_default()))
        }),
        Column::text("Action", |it: &Row<'_>| it.2.clone().unwrap_or_default())
            .rendered_by(|it| html! { @if let Some(path) = &it.2 { a href=(path) { "Return to it…" } } })
            .optional(),
    ];
    let all = view::plan::versions(&look.catalog, service, &look.rights).versions;
    let rows = all.into_iter().enumerate().map(|(n, it)| {
        let path = format!(
            "{}?version={}",
            WorkloadVerb::RollBack.path(service.id.as_str()),
            it.version
        );
        (&service.id, it, (look.actions && n > 0).then_some(path))
    });
    short_table("versions", &columns, &rows.collect::<Vec<_>>())
}
