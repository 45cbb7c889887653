//! The web page of persistent volumes, and their table on the page of an app.

use maud::{Markup, html};
use regency_api::volumes::{Volume, VolumeState};
use regency_api::{routes, short_id};
use regency_auth::Action;
use regency_services::app::App;
use regency_services::view;

use super::column::Column;
use super::fragments::{agent_link, badge, clip_name, mebibytes_text};
use super::page::Page;
use super::page_context::PageContext;
use super::services::{self, AppRow};
use super::table::{paginated_table, preview_table};
use super::table_query::TableQuery;

struct VolumeRow {
    volume: Volume,
    /// An orphan can outlive its app.
    has_app_page: bool,
}

impl VolumeRow {
    /// The volumes that `/regency/volumes` lists for the visitor.
    fn all(context: &PageContext) -> Vec<Self> {
        let rights = &context.rights;
        let may_view_role = |role: &str| rights.0.may(Action::ViewRoles, Some(role));
        let list = view::volume::list(&context.catalog, context.state(), rights, &may_view_role);
        let rows = list.volumes.into_iter().map(|volume| Self {
            has_app_page: volume
                .app
                .as_ref()
                .is_some_and(|id| AppRow::find(context, id).is_some()),
            volume,
        });
        rows.collect()
    }

    fn app_id(&self) -> &str {
        self.volume.app.as_deref().unwrap_or_default()
    }

    /// As in `regency volume list`.
    fn state(&self) -> &'static str {
        match self.volume.state {
            VolumeState::Owned if self.volume.is_in_use => "in use",
            VolumeState::Owned => "idle",
            VolumeState::Orphan if self.volume.is_in_use => "orphan, in use",
            VolumeState::Orphan => "orphan",
            VolumeState::Destroying => "being destroyed",
            VolumeState::Lost => "lost",
            VolumeState::Other => "unknown",
        }
    }
}

fn columns() -> [Column<VolumeRow>; 6] {
    [
        Column::text("Volume", |row| short_id::task(&row.volume.name)),
        Column::text("State", |row: &VolumeRow| row.state().to_owned())
            .rendered_by(|row| badge(row.state())),
        Column::text("Service", |row: &VolumeRow| row.app_id().to_owned()).rendered_by(|row| {
            if row.has_app_page {
                services::link(row.app_id())
            } else {
                html! { (clip_name(row.app_id())) }
            }
        }),
        Column::text("Host", |row: &VolumeRow| row.volume.hostname.clone()).rendered_by(|row| {
            match &row.volume.agent_id {
                Some(id) => agent_link(id, &row.volume.hostname),
                None => html! { (clip_name(&row.volume.hostname)) },
            }
        }),
        Column::text("Role", |row| row.volume.role.clone()),
        Column::number("Size", |row: &VolumeRow| row.volume.size_mib)
            .rendered_by(|row| html! { (mebibytes_text(row.volume.size_mib)) }),
    ]
}

pub(super) fn page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let rows = VolumeRow::all(context);
    let has_orphans = rows
        .iter()
        .any(|row| row.volume.state == VolumeState::Orphan);
    html! {
        div.heading { h1 { "Volumes" } div.buttons { a.button href=(routes::VOLUMES) { "JSON" } } }
        (paginated_table("volumes", &columns(), rows, table_query))
        @if has_orphans {
            p.dim { "An orphan keeps its data until " code { "regency volume destroy NAME" } ", or an app takes it over." }
        }
    }
}

pub(super) fn app_section(context: &PageContext, app: &App) -> Markup {
    if !app.run_as().has_volumes {
        return html! {};
    }
    let mut rows = VolumeRow::all(context);
    rows.retain(|row| row.app_id() == app.id.as_str());
    preview_table(
        "volumes",
        &columns(),
        &rows,
        &Page::Volumes.search_url(app.id.as_str()),
    )
}
