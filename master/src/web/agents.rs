//! Web pages of agents: the list, and one agent with its resources and tasks.

use std::sync::Arc;

use maud::{Markup, html};
use prost::Message as _;
use regency_api::short_id;
use regency_resources::Quantities;
use regency_state::model::{Agent, AgentPhase, DrainProgress, OwnedId};
use regency_types::AgentId;
use regency_wire::legacy::Attributes;
use regency_wire::v1::AgentInfo;
use serde_json::{Value, json};

use super::action::OperatorAction;
use super::bars;
use super::column::Column;
use super::fragments::{
    agent_link, badge, clip_text, definition_list, heading, quantities, time_element,
};
use super::page::Page;
use super::page_context::PageContext;
use super::sandbox::SandboxPath;
use super::table::{paginated_table, short_table};
use super::table_query::TableQuery;
use super::tasks::{self, TaskRow};
use crate::query::legacy::reserved_by_role;

struct AgentRow<'a> {
    agent: &'a Agent,
    state: &'static str,
    total: Quantities,
    used: Quantities,
}

pub(super) fn list_page(context: &PageContext, table_query: &TableQuery) -> Markup {
    let rows = context.state().agents().map(|agent| AgentRow {
        agent,
        state: state_label(context, agent),
        total: quantities(&agent.total),
        used: quantities(&agent.allocated),
    });
    let mut columns = vec![
        Column::text("ID", |row: &AgentRow<'_>| row.agent.id.to_string()).rendered_by(
            |row| html! { code title=(row.agent.id) { (short_id::agent(row.agent.id.as_str())) } },
        ),
        Column::text("Host", |row: &AgentRow<'_>| row.agent.spec.hostname.clone())
            .rendered_by(|row| agent_link(row.agent.id.as_str(), &row.agent.spec.hostname)),
        Column::text("State", |row: &AgentRow<'_>| row.state.to_owned())
            .rendered_by(|row| badge(row.state)),
    ];
    columns.extend(Column::<AgentRow<'_>>::shares(|row| {
        [&row.used, &row.total]
    }));
    columns.extend([
        Column::time("Registered", |row: &AgentRow<'_>| {
            Some(row.agent.registered)
        }),
        Column::time("Re-Registered", |row: &AgentRow<'_>| row.agent.reregistered),
        Column::number("Tasks", |row: &AgentRow<'_>| row.agent.tasks.len() as f64),
        Column::text("Attributes", |row: &AgentRow<'_>| {
            attributes_text(row.agent)
        })
        .hidden_if_empty(),
        Column::text("Version", |row: &AgentRow<'_>| {
            row.agent.spec.version.clone()
        }),
    ]);
    html! {
        div.heading { h1 { "Agents" } div.buttons { (Page::AgentGroups.button()) (Page::Volumes.button()) } }
        (paginated_table("agents", &columns, rows.collect(), table_query))
    }
}

/// The state of an agent in one word.
fn state_label(context: &PageContext, agent: &Agent) -> &'static str {
    match agent.phase {
        AgentPhase::Unreachable { .. } => "unreachable",
        AgentPhase::Down { .. } => "down",
        AgentPhase::Registered if agent.is_going_down => "going down",
        AgentPhase::Registered => match agent.drain_progress() {
            Some(DrainProgress::Draining) => "draining",
            Some(DrainProgress::Drained) => "drained",
            None if agent.deactivated => "deactivated",
            None if !context.view().is_attached(agent) => "disconnected",
            None if !agent.spec.is_fit() => "faulty",
            None => "active",
        },
    }
}

/// The agent's attributes, each as `name:value`, which is what people search for.
fn attributes_text(agent: &Agent) -> String {
    let info = AgentInfo::decode(agent.spec.info.clone()).unwrap_or_default();
    let attributes = json!(Attributes::new(info.attributes));
    let pairs = attributes
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, value)| match value {
            Value::String(text) => format!("{name}:{text}"),
            number => format!("{name}:{number}"),
        });
    pairs.collect::<Vec<_>>().join(" ")
}

/// Renders the combined resources of these agents as bars.
pub(super) fn combined_resource_cards<'a>(
    agents: impl IntoIterator<Item = &'a Arc<Agent>>,
) -> Markup {
    let mut total = Quantities::new();
    let mut used = Quantities::new();
    let mut offered = Quantities::new();
    for agent in agents {
        total.add_resources(&agent.total);
        used.add_resources(&agent.allocated);
        offered.add_resources(&agent.offered);
    }
    bars::resource_cards(&total, &used, &offered)
}

fn reservation_table(agent: &Agent) -> Markup {
    let reserved = reserved_by_role(&agent.total).into_iter();
    let rows: Vec<_> = reserved
        .map(|(role, resources)| (role, quantities(&resources)))
        .collect();
    let mut columns = vec![Column::text("Role", |row: &(&str, Quantities)| {
        row.0.to_owned()
    })];
    columns.extend(Column::<(&str, Quantities)>::amounts(|row| &row.1));
    html! { @if !rows.is_empty() { (short_table("reservations", &columns, &rows)) } }
}

pub(super) fn detail_page(
    context: &PageContext,
    id: &str,
    table_query: &TableQuery,
) -> Option<Markup> {
    let agent = context.state().agent(&AgentId::new(id).ok()?)?;
    let log = SandboxPath {
        agent: id.to_owned(),
        path: "/slave/log".to_owned(),
    };
    let certificate_name = context.state().owner(&OwnedId::Agent(agent.id.clone()));
    // A page can have one part that is fetched from the leader. Here it is the agent's resource usage. Its element has
    // the id `why`, as on the pages where that part explains why something waits.
    let usage_html = &context.leader_query_html;
    let buttons = html! {
        a.button href=(log.viewer_url()) { "Log" }
        @if agent.drain.is_none() { (OperatorAction::Drain(id.to_owned()).button(context)) }
        @if agent.deactivated && !agent.is_draining() { (OperatorAction::Reactivate(id.to_owned()).button(context)) }
    };
    Some(html! {
        (heading("Agent", &agent.spec.hostname, &badge(state_label(context, agent)), &buttons))
        @if let Some(usage) = usage_html { div #why { (usage) } }
        div.card {
            (definition_list(vec![
                ("ID", html! { (agent.id) }),
                ("No new tasks because of", html! { (agent.spec.faults().collect::<Vec<_>>().join(", ")) }),
                ("Certificate name", html! { (certificate_name.unwrap_or_default()) }),
                ("Address", html! { (agent.spec.address) }),
                ("Version", html! { (agent.spec.version) }),
                ("Registered", time_element(agent.registered)),
                ("Re-Registered", agent.reregistered.map(time_element).unwrap_or_default()),
                ("Unreachable", html! { @if let AgentPhase::Unreachable { wall, .. } = agent.phase { (time_element(wall)) } }),
                ("Drain started", html! {
                    @if let Some(drain) = &agent.drain { (time_element(drain.since)) @if drain.mark_gone { ", then marked gone" } }
                }),
                ("Attributes", html! { (clip_text(&attributes_text(agent))) }),
            ]))
        }
        (combined_resource_cards([agent]))
        (reservation_table(agent))
        h2 { "Tasks" }
        (tasks::table(TaskRow::for_agent(context.state(), agent).collect(), table_query))
    })
}
