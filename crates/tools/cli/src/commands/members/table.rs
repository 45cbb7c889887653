//! Text output of `regency members`: the membership table and the health summary.

use std::collections::BTreeMap;

use regency_api::members::{Health, Member, Membership};

use crate::commands::table::table;

/// Maximum number of ids of removed members that are printed.
const IDS_MAX: usize = 8;

/// Formats the members as a table, followed by notes.
pub(super) fn members(members: &Membership) -> String {
    let header = [
        "id",
        "role",
        "alive",
        "lag",
        "last contact",
        "raft",
        "http",
        "agents",
    ];
    let rows = members.members.iter().map(|member| {
        [
            member.id.to_string(),
            role(member).to_owned(),
            match member.alive {
                Some(true) => "yes",
                Some(false) => "NO",
                None => "?",
            }
            .to_owned(),
            match &member.snapshot_sending {
                Some(snapshot) => format!("snapshot {} %", snapshot.percent),
                None => or_question_mark(member.lag_entries.map(|lag| lag.to_string())),
            },
            or_question_mark(member.last_contact_ms.map(|ms| format!("{ms} ms ago"))),
            member.raft.clone(),
            member.http.clone(),
            member.agent.clone(),
        ]
    });
    let mut text = table(header, rows);
    if members.joint {
        text.push_str("\na membership change is incomplete; repeat the command");
    }
    if !members.former_ids.is_empty() {
        text.push_str("\nids of removed members, never reused: ");
        text.push_str(&abridged_ids(&members.former_ids));
    }
    text.extend(link_lines(members));
    text.extend(zone_lines(members));
    text.push_str(&feature_level_lines(members));
    match members.leader {
        Some(leader) if leader == members.node_id => {}
        Some(leader) => text.push_str(&format!(
            "\nreported by master {}, which follows master {leader}",
            members.node_id
        )),
        None => text.push_str(&format!(
            "\nreported by master {}, which knows no leader",
            members.node_id
        )),
    }
    text
}

/// The leader's health report as text.
pub(super) fn health_summary(health: &Health) -> String {
    let mut lines: Vec<String> = Vec::new();
    for problem in &health.problems {
        lines.push(format!("problem: {problem}"));
    }
    for note in &health.notes {
        lines.push(format!("note: {note}"));
    }
    let seconds = |ms: u64| ms / 1000;
    for member in health.membership.members.iter().filter(|m| m.promote) {
        let condition = member.reason.as_deref().unwrap_or("is healthy");
        let lasting = member.lasting_ms.map_or(0, seconds);
        lines.push(format!(
            "note: node {} is waiting for promotion; it {condition}, for {lasting} s now",
            member.id
        ));
    }
    for member in &health.membership.members {
        if let Some(snapshot) = &member.snapshot_sending {
            lines.push(format!(
                "note: node {} is receiving a snapshot: {} % of {} bytes",
                member.id, snapshot.percent, snapshot.bytes
            ));
        }
    }
    let writing = health.voters_writing;
    let writers = if writing == health.voters_alive {
        String::new()
    } else {
        format!(", {writing} of them can write")
    };
    lines.push(format!(
        "{}: {} of {} voters respond{writers}; failure tolerance {} ({} at best)",
        if health.healthy {
            "healthy"
        } else {
            "not healthy"
        },
        health.voters_alive,
        health.voters,
        health.failure_tolerance,
        health.failure_tolerance_at_best
    ));
    lines.join("\n")
}

/// A line for each member that does not reach all others.
fn link_lines(members: &Membership) -> impl Iterator<Item = String> {
    members.members.iter().filter_map(|member| {
        let unreached = member.unreached.as_ref().filter(|ids| !ids.is_empty())?;
        Some(format!(
            "\nmaster {} does not reach {}",
            member.id,
            abridged_ids(unreached)
        ))
    })
}

/// A line for each zone, with its members.
fn zone_lines(members: &Membership) -> impl Iterator<Item = String> {
    let mut ids_by_zone: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for member in &members.members {
        if let Some(zone) = &member.zone {
            ids_by_zone.entry(zone).or_default().push(member.id);
        }
    }
    let zones = ids_by_zone.into_iter();
    zones.map(|(zone, ids)| format!("\nzone {zone}: {}", abridged_ids(&ids)))
}

/// The feature level, and what each member runs and supports.
fn feature_level_lines(members: &Membership) -> String {
    let mut text = format!("\nfeature level {}", members.feature_level);
    let mut programs: BTreeMap<(&str, u32), Vec<String>> = BTreeMap::new();
    for member in &members.members {
        // This master did not respond, or was not asked.
        let (Some(version), Some(max)) = (&member.version, member.feature_level_max) else {
            continue;
        };
        let ids = programs.entry((version.as_str(), max)).or_default();
        ids.push(member.id.to_string());
    }
    for ((version, max), ids) in programs {
        let masters = if ids.len() > 1 { "masters" } else { "master" };
        let ids = ids.join(", ");
        text.push_str(&format!(
            "\n{masters} {ids}: version {version}, feature level {max} at most"
        ));
    }
    text
}

/// The last few ids, so that a long list fits a terminal.
fn abridged_ids(all: &[u64]) -> String {
    let skipped = all.len().saturating_sub(IDS_MAX);
    let last_ids: Vec<String> = all[skipped..].iter().map(u64::to_string).collect();
    let before = if skipped == 0 { "" } else { "..., " };
    format!("{before}{}", last_ids.join(", "))
}

fn role(member: &Member) -> &'static str {
    match (member.leader, member.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
}

fn or_question_mark(text: Option<String>) -> String {
    text.unwrap_or_else(|| "?".to_owned())
}

#[cfg(test)]
mod tests {
    use regency_api::status::SnapshotTransfer;

    use super::*;

    fn member(id: u64, host: &str) -> Member {
        Member {
            id,
            raft: format!("{host}:5060"),
            http: format!("{host}:5050"),
            agent: format!("{host}:5061"),
            voter: id != 3,
            leader: id == 1,
            alive: Some(id != 2),
            lag_entries: Some(1_000_000),
            last_contact_ms: Some(123_456_789),
            version: Some("0.1.0".to_owned()),
            feature_level_max: Some(if id == 2 { 1 } else { 2 }),
            ..Member::default()
        }
    }

    fn three(host: &str) -> Membership {
        Membership {
            node_id: 1,
            leader: Some(1),
            joint: false,
            feature_level: 1,
            members: (1..=3).map(|id| member(id, host)).collect(),
            former_ids: (4..=13).collect(),
            ..Membership::default()
        }
    }

    #[test]
    fn long_names_do_not_make_the_table_wider() {
        let text = members(&three("a-rather-long-name.of-a-machine.example.org"));
        for line in text.lines() {
            assert!(
                line.chars().count() <= usize::from(crate::commands::table::WIDTH),
                "{line}"
            );
        }
    }

    #[test]
    fn the_table_has_role_liveness_address_and_version_of_each_member() {
        let text = members(&three("m.example"));
        let rows: Vec<&str> = text.lines().collect();
        assert_eq!(
            rows[5..],
            [
                "feature level 1",
                "master 2: version 0.1.0, feature level 1 at most",
                "masters 1, 3: version 0.1.0, feature level 2 at most",
            ]
        );
        assert!(rows[4].ends_with("never reused: ..., 6, 7, 8, 9, 10, 11, 12, 13"));
        assert!(
            rows[1].contains("leader") && rows[1].contains("yes"),
            "{text}"
        );
        assert!(
            rows[2].contains("voter") && rows[2].contains("NO"),
            "{text}"
        );
        assert!(rows[3].contains("learner"), "{text}");
        assert!(rows[1].contains("m.example:5060"), "{text}");
    }

    #[test]
    fn missing_links_and_zones_follow_the_table() {
        let mut some = three("h");
        for (member, zone) in some.members.iter_mut().zip(["b", "a", "b"]) {
            member.zone = Some(zone.to_owned());
        }
        some.members[0].unreached = Some(Vec::new());
        some.members[1].unreached = Some(vec![1, 3]);
        let text = members(&some);
        let lines = "13\nmaster 2 does not reach 1, 3\nzone a: 2\nzone b: 1, 3\n";
        assert!(text.contains(lines), "{text}");
    }

    #[test]
    fn members_with_an_unknown_version_are_omitted_from_the_version_list() {
        let mut some = three("h");
        some.members[0].version = None;
        some.members[1].feature_level_max = None;
        let text = feature_level_lines(&some);
        let expected = "\nfeature level 1\nmaster 3: version 0.1.0, feature level 2 at most";
        assert_eq!(text, expected);
    }

    #[test]
    fn a_snapshot_transfer_is_printed_with_its_progress() {
        let mut members = three("h");
        members.members[2].snapshot_sending = Some(SnapshotTransfer {
            percent: 42,
            done_bytes: 420,
            bytes: 1000,
        });
        let text = super::members(&members);
        assert!(text.contains("snapshot 42 %"), "{text}");
        let text = health_summary(&Health {
            healthy: false,
            problems: Vec::new(),
            voters: 2,
            voters_alive: 2,
            voters_writing: 1,
            notes: vec!["a port is wrong".to_owned()],
            failure_tolerance: 0,
            failure_tolerance_at_best: 0,
            membership: members,
            ..Health::default()
        });
        assert!(
            text.contains("node 3 is receiving a snapshot: 42 % of 1000 bytes"),
            "{text}"
        );
        assert!(text.contains("note: a port is wrong\n"), "{text}");
        assert!(
            text.contains("2 of 2 voters respond, 1 of them can write;"),
            "{text}"
        );
    }

    #[test]
    fn a_report_from_a_follower_names_that_follower() {
        let mut members = three("h");
        members.node_id = 2;
        let text = super::members(&members);
        assert!(text.contains("reported by master 2"), "{text}");
    }
}
