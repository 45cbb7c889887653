//! The web page of agent groups: their sizes, their machines, and the work that gets none.
//!
//! An *agent group* is a set of machines that the leader grows and shrinks by calls of the operator's *machine
//! program*. A *stray*, or orphan, is a machine that the program lists and no group knows.

use std::time::Duration;

use maud::{Markup, html};
use regency_api::routes;
use regency_api::scaling::{GroupList, GroupStatus, MachineStatus};

use super::bars::{Colour, Segment, bar};
use super::column::Column;
use super::fragments::{agent_link, badge, clip_name, clip_text, duration_text};
use super::page_context::PageContext;
use super::table::{table, table_unless_empty};

pub(super) fn page(context: &PageContext) -> Markup {
    html! {
        div.heading { h1 { "Agent groups" } div.buttons { a.button href=(routes::AGENT_GROUPS) { "JSON" } } }
        @match &context.leader_query_html {
            Some(report) => (report),
            None => p.note { "You are not allowed to list the agent groups." },
        }
    }
}

/// Renders the leader's response to `/regency/agent-groups`.
pub(super) fn report(list: &GroupList) -> Markup {
    html! {
        @for failure in &list.program_failures { p.note.bad { "The machine program fails: " (clip_text(failure)) } }
        @for group in &list.groups {
            @if let Some(failure) = &group.failure { p.note.bad { (group.name) ": " (clip_text(failure)) } }
            @if group.at_maximum {
                p.note.warn { (group.name) ": waiting work needs more than its maximum of " (group.max) "." }
            }
        }
        @for machine in &list.strays {
            p.note.warn { (clip_name(machine)) " is an orphan; " code { "regency agents group destroy-orphan" } " removes it." }
        }
        (group_table(&list.groups))
        @if list.groups.is_empty() {
            p.dim { code { "regency agents group set NAME" } " creates one." }
        } @else if !list.has_program {
            p.dim { "The leader has no " code { "--machine-program" } ", so groups only report." }
        }
        @if !list.unserved.is_empty() {
            h2 { "Work that gets no machine" }
            div.card { @for reason in &list.unserved { p { (clip_text(reason)) } } }
        }
        @for group in &list.groups { (machine_table(group)) }
    }
}

fn group_table(groups: &[GroupStatus]) -> Markup {
    let columns: [Column<GroupStatus>; 8] = [
        Column::text("Group", |group| group.name.clone()),
        Column::markup("Machines", size_bar),
        Column::number("Min", |group| group.min.into()),
        Column::number("Max", |group| group.max.into()),
        Column::number("Spare", |group| group.spare.into()),
        Column::text("Idle time", |group| {
            duration_text(Duration::from_secs(group.idle_seconds.into()))
        }),
        Column::text("Resources", |group| group.resources.clone()),
        Column::text("Attributes", |group: &GroupStatus| group.attributes.clone())
            .hidden_if_empty(),
    ];
    table("agent groups", &columns, groups, None)
}

/// The present and the target number of machines, on a bar up to the maximum.
fn size_bar(group: &GroupStatus) -> Markup {
    let n_machines = group.machines.len();
    let colour = if group.at_maximum {
        Colour::AtLimit
    } else {
        Colour::Primary
    };
    html! {
        div.share {
            (n_machines) span.dim { ", " (group.wanted) " wanted" }
            (bar(group.max.into(), [
                Segment::new(Colour::Secondary, 0.0..group.wanted.into()),
                Segment::new(colour, 0.0..n_machines as f64),
            ]))
        }
    }
}

fn machine_table(group: &GroupStatus) -> Markup {
    let columns: [Column<MachineStatus>; 4] = [
        Column::markup("Machine", |machine| match &machine.agent {
            Some(id) => agent_link(id, &machine.name),
            None => html! { (clip_name(&machine.name)) },
        }),
        Column::markup("State", |machine| badge(&machine.state)),
        Column::number("Tasks", |machine| machine.tasks as f64),
        Column::text("Remark", remark).hidden_if_empty(),
    ];
    table_unless_empty(
        &format!("machines of {}", group.name),
        &columns,
        &group.machines,
    )
}

fn remark(machine: &MachineStatus) -> String {
    let mut remarks = Vec::new();
    if let Some(reason) = machine.reason.as_deref() {
        remarks.push(reason);
    } else if machine.removable {
        remarks.push("not needed");
    }
    if machine.outdated {
        remarks.push("of an older template");
    }
    remarks.join("; ")
}
