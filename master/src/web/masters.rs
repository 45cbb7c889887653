//! The web UI's page of masters: the members with their role, health and disk space, and the changes of leader.

use maud::{Markup, html};
use regency_raft_store::{DiskSpace, MemberStatus};

use super::column::Column;
use super::failovers::timeline;
use super::fragments::{badge, bytes_text, definition_list, time_element};
use super::page_context::PageContext;
use super::table::short_table;

struct MasterRow<'a> {
    member: &'a MemberStatus,
    role: &'static str,
    /// `healthy`, or why not; only the leader knows.
    health: Option<String>,
}

pub(super) fn page(context: &PageContext) -> Markup {
    let rows: Vec<MasterRow<'_>> = context
        .status
        .members
        .iter()
        .map(|member| row(context, member))
        .collect();
    let columns = [
        Column::text("Master", |row: &MasterRow<'_>| row.member.node.to_string()),
        Column::text("Host", |row: &MasterRow<'_>| row.member.hostname.clone()),
        Column::text("Address", |row: &MasterRow<'_>| row.member.http.clone()).rendered_by(
            |row| html! { a href={ "//" (row.member.http) "/ui/masters" } { (row.member.http) } },
        ),
        Column::text("Role", |row: &MasterRow<'_>| row.role.to_owned())
            .rendered_by(|row| badge(row.role)),
        Column::text("Health", |row: &MasterRow<'_>| {
            row.health.clone().unwrap_or_default()
        })
        .rendered_by(|row| badge(row.health.as_deref().unwrap_or_default()))
        .hidden_if_empty(),
        Column::text("Entries behind", |row: &MasterRow<'_>| {
            row.member
                .lag_entries
                .map(|lag| lag.to_string())
                .unwrap_or_default()
        })
        .hidden_if_empty(),
        Column::text("Disk", |row: &MasterRow<'_>| {
            row.member
                .disk_room
                .map(disk_space_text)
                .unwrap_or_default()
        }),
        Column::text("Version", |row: &MasterRow<'_>| {
            let build = row.member.build_version.as_ref();
            build.map_or_else(String::new, |build| build.version.clone())
        }),
    ];
    html! {
        h1 { "Masters" }
        div.card {
            (definition_list(vec![
                ("This master", html! { (context.status.node) }),
                ("Started", time_element(context.identity.started)),
                ("Term", html! { (context.status.term) }),
                ("Applied index", html! { (context.index) }),
                ("Snapshot index", html! { @if let Some(index) = context.status.snapshot_index { (index) } }),
                ("Failures tolerated", html! { @if let Some(health) = &context.health { (health.tolerates) } }),
            ]))
        }
        (short_table("members", &columns, &rows))
        @if !context.local.is_leader {
            p.dim { "Only the leader's page has the health, lag and disks of all members." }
        }
        (timeline(context.state()))
    }
}

fn row<'a>(context: &PageContext, member: &'a MemberStatus) -> MasterRow<'a> {
    let is_leader = context
        .status_line
        .leader
        .as_ref()
        .is_some_and(|leader| leader.node == member.node);
    let quorum_health = context.health.as_ref();
    let health = quorum_health.and_then(|quorum| {
        quorum
            .members
            .iter()
            .find(|other| other.node == member.node)
    });
    MasterRow {
        member,
        role: if is_leader {
            "leader"
        } else if member.voter {
            "follower"
        } else {
            "learner"
        },
        health: health.map(|health| match &health.reason {
            Some(problem) => problem.to_string(),
            None => "healthy".to_owned(),
        }),
    }
}

fn disk_space_text(disk_space: DiskSpace) -> String {
    format!(
        "{}, {} free",
        disk_space.level.name(),
        bytes_text(disk_space.free_bytes as f64)
    )
}
