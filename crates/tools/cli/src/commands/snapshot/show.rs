//! Formatting of snapshot metadata as one line, a table, or JSON.

use std::fmt::Write as _;
use std::path::Path;

use regency_master::backups::BackupContents;
use regency_raft_store::{SnapshotError, SnapshotMember, SnapshotSummary, read_snapshot};
use serde_json::{Value, json};

/// The summary of a snapshot, with the counts of what users have stored in it.
pub(super) struct Backup {
    summary: SnapshotSummary,
    pub(super) contents: BackupContents,
}

impl Backup {
    pub(super) fn read(file: &Path) -> Result<Self, SnapshotError> {
        let (summary, state) = read_snapshot(file)?;
        Ok(Self {
            summary,
            contents: BackupContents::from_state(&state),
        })
    }

    fn counts(&self) -> [(&'static str, usize); 5] {
        let contents = &self.contents;
        [
            ("apps", contents.apps),
            ("jobs", contents.jobs),
            ("volumes", contents.volumes),
            ("secrets", contents.secrets),
            ("tokens", contents.tokens),
        ]
    }

    pub(super) fn json(&self) -> Value {
        let mut object = json(&self.summary);
        for (name, count) in self.counts() {
            object[name] = count.into();
        }
        object["secret_keys"] = json!(self.contents.secret_keys);
        object
    }

    pub(super) fn table(&self) -> String {
        let mut text = table(&self.summary);
        for (name, count) in self.counts() {
            let _ = writeln!(text, "{name:<11} {count}");
        }
        for key in &self.contents.secret_keys {
            let _ = writeln!(
                text,
                "{:<11} {}",
                "secret key",
                regency_telemetry::printable(key)
            );
        }
        text
    }
}

/// A one-line summary.
pub(super) fn summary_line(summary: &SnapshotSummary) -> String {
    format!(
        "cluster {}, index {}, term {}, {} bytes",
        summary.cluster, summary.index, summary.term.0, summary.file_bytes
    )
}

/// One JSON object. Keys are stable; new ones may be added.
pub(in crate::commands) fn json(summary: &SnapshotSummary) -> Value {
    json!({
        "cluster_id": summary.cluster.to_string(),
        "ancestors": summary.ancestors.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "saved_ms": summary.saved_ms,
        "index": summary.index,
        "term": summary.term.0,
        "feature_level": summary.feature_level,
        "members": members(&summary.members),
        "agents": summary.agents,
        "frameworks": summary.frameworks,
        "frameworks_completed": summary.frameworks_completed,
        "tasks_active": summary.tasks_active,
        "tasks": summary.tasks,
        "offers": summary.offers,
        "file_bytes": summary.file_bytes,
        "state_bytes": summary.state_bytes,
        "state_digest": digest(summary),
        "format": summary.format,
        "compression": summary.compression,
        "written_by": summary.written_by,
    })
}

/// The members as a JSON array.
pub(in crate::commands) fn members(members: &[SnapshotMember]) -> Value {
    let member = |member: &SnapshotMember| {
        json!({
            "id": member.node.0,
            "incarnation": member.incarnation.to_string(),
            "voter": member.voter,
            "raft": member.raft,
            "http": member.http,
            "agent": member.agent,
        })
    };
    members.iter().map(member).collect()
}

/// Lines of a name and a value, at most 100 columns wide with ordinary host names.
fn table(summary: &SnapshotSummary) -> String {
    let rows = [
        ("cluster", summary.cluster.to_string()),
        ("index", summary.index.to_string()),
        ("term", summary.term.0.to_string()),
        ("saved", format_saved_time(summary)),
        ("agents", summary.agents.to_string()),
        (
            "frameworks",
            format!(
                "{} ({} completed)",
                summary.frameworks, summary.frameworks_completed
            ),
        ),
        (
            "tasks",
            format!("{} ({} active)", summary.tasks, summary.tasks_active),
        ),
        ("features", format!("level {}", summary.feature_level)),
        ("offers", summary.offers.to_string()),
        ("file", format!("{} bytes", summary.file_bytes)),
        (
            "state",
            format!("{} bytes, digest {}", summary.state_bytes, digest(summary)),
        ),
        (
            "format",
            format!(
                "{}, compression {}, written by regency {}",
                summary.format, summary.compression, summary.written_by
            ),
        ),
    ];
    let mut text = String::new();
    for ancestor in &summary.ancestors {
        let _ = writeln!(text, "{:<11} {ancestor}", "ancestor");
    }
    for (name, value) in rows {
        let _ = writeln!(text, "{name:<11} {value}");
    }
    for member in &summary.members {
        let _ = writeln!(
            text,
            "{:<11} {} {}, http {}, raft {}, agent {}",
            "member",
            member.node.0,
            if member.voter { "voter" } else { "learner" },
            member.http,
            member.raft,
            member.agent
        );
    }
    text
}

/// Formats the time of the last proposal in the snapshot.
fn format_saved_time(summary: &SnapshotSummary) -> String {
    let time = std::time::UNIX_EPOCH + std::time::Duration::from_millis(summary.saved_ms);
    humantime::format_rfc3339_seconds(time).to_string()
}

fn digest(summary: &SnapshotSummary) -> String {
    format!("{:032x}", summary.state_digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary() -> SnapshotSummary {
        let fixture = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../raft-store/tests/fixtures/snapshot-v2.bin"
        );
        regency_raft_store::inspect_snapshot(fixture.as_ref()).unwrap()
    }

    #[test]
    fn a_table_fits_a_terminal_and_names_every_member() {
        let table = table(&summary());
        assert!(table.lines().all(|line| line.len() <= 100), "{table}");
        for part in [
            "index       123456",
            "features    level 1",
            "member      1 voter, http 10.0.0.1:5050",
            "member      4 learner",
            "compression zstd",
        ] {
            assert!(table.contains(part), "no '{part}' in:\n{table}");
        }
    }

    #[test]
    fn the_json_has_the_same_facts_as_the_table() {
        let summary = summary();
        let json = json(&summary);
        assert_eq!(json["index"], 123_456);
        assert_eq!(json["cluster_id"], summary.cluster.to_string());
        assert_eq!(json["members"][3]["voter"], false);
        assert_eq!(json["state_digest"], digest(&summary));
        assert_eq!(json["agents"], summary.agents);
        assert_eq!(json["feature_level"], 1);
    }
}
