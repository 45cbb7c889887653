//! The web page of all apps or of one group, and the tables of apps and deployments on other pages.

use std::collections::BTreeMap;

use maud::{Markup, html};
use regency_api::short_id;
use regency_services::{Catalog, Definition, Deployment, PathId, Service, Status};

use super::application;
use super::bars::{Colour, Segment, bar};
use super::column::Column;
use super::fragments::{badge, mebibytes_text, page_link};
use super::page::Page;
use super::page_context::PageContext;
use super::table::{paginated_table, preview_table};
use super::table_query::TableQuery;
use super::workload_action::WorkloadVerb;

/// Maximum number of apps that the row of a deployment lists.
const DEPLOYMENT_APPS_MAX: usize = 5;
/// Maximum number of links to groups above the table.
const GROUPS_MAX: usize = 50;

/// An app that the visitor may see, with its newest definition.
#[derive(Clone, Copy)]
pub(super) struct AppRow<'a> {
    pub(super) service: &'a Service,
    pub(super) definition: &'a Definition,
    pub(super) status: Status,
}

impl<'a> AppRow<'a> {
    pub(super) fn all(context: &'a PageContext) -> impl Iterator<Item = Self> {
        let apps = context.catalog.apps(&context.rights);
        apps.map(|(service, definition)| Self::new(context, service, definition))
    }

    pub(super) fn find(context: &'a PageContext, id: &str) -> Option<Self> {
        let id = PathId::new(id).ok()?;
        let (service, definition) = context.catalog.app(&id, &context.rights).ok()?;
        Some(Self::new(context, service, definition))
    }

    fn new(context: &PageContext, service: &'a Service, definition: &'a Definition) -> Self {
        Self {
            service,
            definition,
            status: service.status(context.state().wall()),
        }
    }

    fn application(&self) -> Option<&str> {
        self.definition.app.application.as_deref()
    }

    /// Whether instances may be waiting for their launch.
    pub(super) fn may_have_queued_instances(&self) -> bool {
        self.service.counts().up_to_date < self.definition.app.instances as usize
    }

    /// The number of serving instances out of the target number. The bar highlights the up-to-date instances.
    pub(super) fn serving(&self) -> Markup {
        let counts = self.service.counts();
        let target = f64::from(self.definition.app.instances);
        let serving = counts.serving as f64;
        let up_to_date = counts.up_to_date as f64;
        html! {
            div.share {
                (counts.serving)
                span.dim { " of " (target) @if up_to_date < serving { ", " (counts.up_to_date) " up to date" } }
                (bar(serving.max(target), [
                    Segment::new(Colour::Primary, 0.0..up_to_date),
                    Segment::new(Colour::Secondary, up_to_date..serving),
                ]))
            }
        }
    }

    /// The cpus of one instance, rounded to three decimals to hide the error of a floating-point sum.
    pub(super) fn instance_cpus(&self) -> f64 {
        let [cpus, ..] = self.definition.app.instance_amounts();
        (cpus * 1e3).round() / 1e3
    }

    pub(super) fn instance_mem(&self) -> f64 {
        let [_, mem, ..] = self.definition.app.instance_amounts();
        mem
    }
}

/// The link to an app or a group.
pub(super) fn link(id: &str) -> Markup {
    page_link(&Page::Service(id.to_owned()), id)
}

fn columns<'a>() -> [Column<AppRow<'a>>; 9] {
    [
        Column::text("ID", |row: &AppRow<'_>| row.service.id.to_string())
            .rendered_by(|row| link(row.service.id.as_str())),
        Column::text("Status", |row: &AppRow<'_>| row.status.name().to_owned())
            .rendered_by(|row| badge(row.status.name())),
        Column::number("Serving", |row: &AppRow<'_>| {
            row.service.counts().serving as f64
        })
        .rendered_by(AppRow::serving),
        Column::text("Application", |row: &AppRow<'_>| {
            row.application().unwrap_or_default().to_owned()
        })
        .rendered_by(|row| application::link(&Page::Services, row.application()))
        .hidden_if_empty(),
        Column::text("Role", |row| row.definition.app.role.clone()),
        Column::number("CPUs each", AppRow::instance_cpus),
        Column::number("Mem each", AppRow::instance_mem)
            .rendered_by(|row| html! { (mebibytes_text(row.instance_mem())) }),
        Column::time("Changed", |row| Some(row.definition.version.0)),
        Column::time("Last failure", |row| {
            Some(row.service.last_failures().first()?.ended)
        }),
    ]
}

pub(super) fn list_page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let mut rows: Vec<_> = AppRow::all(context).collect();
    let is_empty = rows.is_empty();
    rows.retain(|row| table_query.admits(row.application()));
    html! {
        div.heading {
            h1 { "Services" }
            div.buttons { (WorkloadVerb::Create.button(context, "service")) (Page::Volumes.button()) }
        }
        (application::filter_note(&Page::Services, table_query))
        (subgroup_links(&PathId::root(), &rows))
        (paginated_table("services", &columns(), rows, table_query))
        @if is_empty { p.dim { code { "regency apply FILE" } " starts one." } }
        (deployments(context, |_| true))
    }
}

/// `None` if the visitor may see no app in the group.
pub(super) fn group_page(
    context: &PageContext,
    id: &str,
    table_query: &TableQuery,
) -> Option<Markup> {
    let group = PathId::new(id).ok()?;
    let rows: Vec<_> = AppRow::all(context)
        .filter(|row| row.service.id.is_within(&group))
        .collect();
    if rows.is_empty() {
        return None;
    }
    let changes_group = |deployment: &Deployment| {
        deployment
            .changes
            .iter()
            .any(|change| change.app.is_within(&group))
    };
    Some(html! {
        h1 { span.dim { "Group" } " " (group) }
        (subgroup_links(&group, &rows))
        (paginated_table("services", &columns(), rows, table_query))
        (deployments(context, changes_group))
    })
}

/// The groups directly below `group`, each with the number of its apps.
fn subgroup_links(group: &PathId, apps: &[AppRow<'_>]) -> Markup {
    let prefix = format!("{}/", group.as_str().trim_end_matches('/'));
    let mut sizes = BTreeMap::<&str, usize>::new();
    for app in apps {
        let relative_id = app.service.id.as_str().strip_prefix(&prefix);
        if let Some((subgroup, _)) = relative_id.and_then(|id| id.split_once('/')) {
            *sizes.entry(subgroup).or_default() += 1;
        }
    }
    html! {
        @if !sizes.is_empty() {
            nav.buttons.path aria-label="Groups" {
                span.dim { "Groups:" }
                @for (name, size) in sizes.iter().take(GROUPS_MAX) {
                    span { (link(&format!("{prefix}{name}"))) span.dim { " (" (size) ")" } }
                }
                @if sizes.len() > GROUPS_MAX { span.dim { (sizes.len() - GROUPS_MAX) " more" } }
            }
        }
    }
}

/// A short table of apps, those that need attention first.
pub(super) fn summary_table(mut rows: Vec<AppRow<'_>>, full_list: &str) -> Markup {
    rows.sort_by_key(|row| match row.status {
        Status::Failing | Status::Unhealthy | Status::Held => 0,
        Status::Waiting | Status::Deploying => 1,
        Status::Running => 2,
        Status::Suspended => 3,
    });
    preview_table("services", &columns(), &rows, full_list)
}

struct DeploymentRow<'a> {
    deployment: &'a Deployment,
    catalog: &'a Catalog,
}

impl DeploymentRow<'_> {
    fn step(&self) -> String {
        let n_steps = self.deployment.n_steps();
        let index = self.deployment.current_step(self.catalog);
        format!("{} of {n_steps}", index.map_or(n_steps, |index| index + 1))
    }

    fn remaining_changes(&self) -> Markup {
        let changes = self.deployment.changes.iter();
        let changes: Vec<_> = changes
            .filter(|change| !change.is_done(self.catalog))
            .collect();
        html! {
            @for change in changes.iter().take(DEPLOYMENT_APPS_MAX) {
                div.step { (format!("{:?} ", change.action)) (link(change.app.as_str())) }
            }
            @if changes.len() > DEPLOYMENT_APPS_MAX { (changes.len() - DEPLOYMENT_APPS_MAX) " more" }
        }
    }
}

/// The deployments in progress, the oldest first.
pub(super) fn deployments(
    context: &PageContext,
    is_selected: impl Fn(&Deployment) -> bool,
) -> Markup {
    let catalog = &context.catalog;
    let rows: Vec<_> = catalog
        .deployments(&context.rights)
        .into_iter()
        .filter(|deployment| is_selected(deployment))
        .map(|deployment| DeploymentRow {
            deployment,
            catalog,
        })
        .collect();
    let columns = [
        Column::markup("ID", |row: &DeploymentRow<'_>| {
            let id = &row.deployment.id;
            html! { code title=(id) { (short_id::deployment(id)) } }
        }),
        Column::text("Step", DeploymentRow::step),
        Column::markup("Still to do", DeploymentRow::remaining_changes),
        Column::time("Started", |row: &DeploymentRow<'_>| {
            Some(row.deployment.version.0)
        }),
    ];
    preview_table("deployments", &columns, &rows, "?search=deploying")
}
