//! Web pages of frameworks: the list, and one framework with the reason why it gets no offers.

use maud::{Markup, html};
use prost::Message as _;
use regency_resources::Quantities;
use regency_state::model::Framework;
use regency_types::WallTime;
use regency_wire::v1::FrameworkInfo;

use super::action::OperatorAction;
use super::column::Column;
use super::fragments::{
    badge, clip_name, clip_text, definition_list, framework_link, heading, quantities,
    quantities_text, short_id, time_element,
};
use super::page_context::PageContext;
use super::table::paginated_table;
use super::table_query::TableQuery;
use super::tasks::{self, TaskRow};
use crate::query::usage::{ResourceUsage, total};

struct FrameworkRow<'a> {
    framework: &'a Framework,
    state: &'static str,
    used: Quantities,
    offered: Quantities,
    /// The largest part that it uses of any resource of the cluster.
    max_share: f64,
    unregistered: Option<WallTime>,
}

impl FrameworkRow<'_> {
    fn roles(&self) -> String {
        let roles = self.framework.spec.roles.iter();
        roles.map(String::as_str).collect::<Vec<_>>().join(", ")
    }

    fn info(&self) -> FrameworkInfo {
        FrameworkInfo::decode(self.framework.spec.info.clone()).unwrap_or_default()
    }
}

fn rows(context: &PageContext, is_selected: impl Fn(&Framework) -> bool) -> Vec<FrameworkRow<'_>> {
    let state = context.state();
    let capacity = state.capacity();
    let active = state.frameworks().map(|framework| (&**framework, None));
    let completed = state
        .completed_frameworks()
        .rev()
        .map(|completed| (&completed.framework, Some(completed.unregistered)));
    let all = active
        .chain(completed)
        .filter(|(framework, _)| is_selected(framework));
    let rows = all.map(|(framework, unregistered)| {
        let usage = ResourceUsage::for_framework(state, framework);
        let used = quantities(&total(&usage.used));
        let shares = capacity
            .iter()
            .map(|(name, all)| used.get(name).to_f64() / all.to_f64());
        FrameworkRow {
            framework,
            state: match unregistered {
                Some(_) => "completed",
                None if context.view().is_connected(framework) => "active",
                None => "disconnected",
            },
            max_share: shares.fold(0.0, f64::max),
            used,
            offered: quantities(&total(&usage.offered)),
            unregistered,
        }
    });
    rows.collect()
}

pub(super) fn list_page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let mut columns = vec![
        Column::text("ID", |row: &FrameworkRow<'_>| row.framework.id.to_string())
            .rendered_by(|row| short_id(row.framework.id.as_str())),
        Column::text("Host", |row: &FrameworkRow<'_>| {
            row.info().hostname.unwrap_or_default()
        })
        .hidden_if_empty(),
        Column::text("User", |row: &FrameworkRow<'_>| {
            row.framework.spec.user.clone()
        }),
        Column::text("Name", |row: &FrameworkRow<'_>| {
            row.framework.spec.name.clone()
        })
        .rendered_by(|row| framework_link(&row.framework.id, &row.framework.spec.name)),
        Column::text("State", |row: &FrameworkRow<'_>| row.state.to_owned())
            .rendered_by(|row| badge(row.state)),
        Column::text("Roles", FrameworkRow::roles),
        Column::text("Principal", |row: &FrameworkRow<'_>| {
            row.framework.spec.principal.clone().unwrap_or_default()
        })
        .hidden_if_empty(),
        Column::number("Active Tasks", |row: &FrameworkRow<'_>| {
            row.framework.tasks.len() as f64
        }),
    ];
    columns.extend(Column::<FrameworkRow<'_>>::amounts(|row| &row.used));
    columns.extend([
        Column::number("Max Share", |row: &FrameworkRow<'_>| row.max_share)
            .rendered_by(|row| html! { (format!("{:.1}%", row.max_share * 100.0)) }),
        Column::time("Registered", |row: &FrameworkRow<'_>| {
            Some(row.framework.registered)
        }),
        Column::time("Re-Registered", |row: &FrameworkRow<'_>| {
            row.framework.reregistered
        }),
        Column::time("Unregistered", |row: &FrameworkRow<'_>| row.unregistered),
    ]);
    html! {
        h1 { "Frameworks" }
        (paginated_table("frameworks", &columns, rows(context, |_| true), table_query))
    }
}

pub(super) fn detail_page(
    context: &PageContext,
    id: &str,
    table_query: &TableQuery,
) -> Option<Markup> {
    let row = rows(context, |framework| framework.id.as_str() == id).pop()?;
    let framework = row.framework;
    let info = row.info();
    let spec = &framework.spec;
    let url = info.webui_url();
    let buttons = html! {
        // Other schemes, such as `javascript:`, would let a framework run code in this page.
        @if url.starts_with("http://") || url.starts_with("https://") {
            a.button href=(clip_text(url)) rel="noreferrer" { "Web UI" }
        }
        @if row.unregistered.is_none() { (OperatorAction::Teardown(id.to_owned()).button(context)) }
    };
    Some(html! {
        (heading("Framework", &spec.name, &badge(row.state), &buttons))
        div.card {
            (definition_list(vec![
                ("ID", html! { (framework.id) }),
                ("Host", html! { (clip_name(info.hostname())) }),
                ("User", html! { (clip_name(&spec.user)) }),
                ("Roles", html! { (clip_text(&row.roles())) }),
                ("Principal", html! { (clip_name(spec.principal.as_deref().unwrap_or_default())) }),
                ("Registered", time_element(framework.registered)),
                ("Re-Registered", framework.reregistered.map(time_element).unwrap_or_default()),
                ("Unregistered", row.unregistered.map(time_element).unwrap_or_default()),
                ("Allocated", html! { (quantities_text(&row.used)) }),
                ("Offered", html! { (quantities_text(&row.offered)) }),
            ]))
        }
        @if let Some(explanation) = &context.leader_query_html { section #why { h2 { "Does it get offers?" } (explanation) } }
        h2 { "Tasks" }
        (tasks::table(TaskRow::for_framework(context.state(), framework).collect(), table_query))
    })
}
