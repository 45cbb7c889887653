//! The `regency raft` commands, which inspect or convert the data directory of a stopped master.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use regency_raft_store::EngineKind;
use regency_raft_store::offline::{
    DataDir, DataDirSummary, EngineChange, KnownMembers, LogContent, LogEntry, StoredSnapshot,
    change_engine,
};
use serde_json::{Value, json};

use super::data_owner::DataOwner;
use super::snapshot::show;

/// Subcommands of `regency raft`.
#[derive(Debug, Clone, clap::Subcommand)]
pub(crate) enum RaftCommand {
    /// Print the entries of the Raft log, one JSON object per line.
    Log(LogFlags),
    /// Print ids, vote, log positions, known members and snapshots of the master as one JSON object.
    State(StateFlags),
    /// Convert the Raft log to another storage engine, preserving the vote and all markers.
    Convert(ConvertFlags),
}

/// Flags of `regency raft log`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct LogFlags {
    /// Data directory of a stopped master. It is not modified.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// Index of the first log entry to print; 0 prints all.
    #[arg(long, default_value_t = 0, value_name = "INDEX")]
    from: u64,

    /// Also print the content of commands, in a debug format that may change.
    #[arg(long)]
    details: bool,
}

/// Flags of `regency raft state`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct StateFlags {
    /// Data directory of a stopped master. It is not modified.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
}

/// Flags of `regency raft convert`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct ConvertFlags {
    /// Data directory of a stopped master. Its disk needs space for both the old and the new log.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// The new log engine: `sled` or `segment`. Afterwards start the master with the same `--log-engine`.
    #[arg(long, value_name = "ENGINE")]
    to: EngineKind,

    /// Keep the old log as `log.before` in the data directory. By default it is removed once the new log has been
    /// verified against it and has replaced it.
    #[arg(long)]
    keep_old: bool,

    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

/// Runs the command; nothing but its result is printed.
pub(crate) fn run(command: RaftCommand) -> anyhow::Result<ExitCode> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    let result = match command {
        RaftCommand::Log(flags) => {
            let data = DataDir::open(&flags.data_dir)?;
            data.entries(|log_entry| {
                if log_entry.index < flags.from {
                    return Ok(());
                }
                writeln!(out, "{}", entry_json(&log_entry, flags.details))
            })
        }
        RaftCommand::State(flags) => {
            let data = DataDir::open(&flags.data_dir)?;
            let snapshots = data.snapshots()?;
            let members = data.members(&snapshots)?;
            let mut object = state_json(data.summary());
            object["membership"] = members.as_ref().map(membership_json).into();
            object["snapshots"] = snapshots.iter().map(snapshot_json).collect();
            writeln!(out, "{object}")
        }
        RaftCommand::Convert(flags) => {
            let dir = &flags.data_dir;
            let change = DataOwner::from_dir(dir)?
                .change_then_chown(dir, || change_engine(dir, flags.to, flags.keep_old))?;
            if flags.json {
                writeln!(out, "{}", conversion_json(&change))
            } else {
                writeln!(out, "{}", conversion_text(&change))
            }
        }
    };
    match result.and_then(|()| out.flush()) {
        // The reader closed the pipe.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        other => other?,
    }
    Ok(ExitCode::SUCCESS)
}

fn entry_json(entry: &LogEntry, detailed: bool) -> Value {
    let mut object = match &entry.content {
        LogContent::Blank => json!({"kind": "blank"}),
        LogContent::Membership { voters } => json!({"kind": "membership", "voters": voters}),
        LogContent::Proposal {
            command,
            details,
            proposed_at_ms,
            wall_ms,
        } => {
            let mut object = json!({
                "kind": "proposal",
                "command": command,
                "proposed_at_ms": proposed_at_ms,
                "wall_ms": wall_ms,
            });
            if detailed {
                object["details"] = details.as_str().into();
            }
            object
        }
        LogContent::Unreadable { detail } => json!({"kind": "unreadable", "detail": detail}),
    };
    object["index"] = entry.index.into();
    object["term"] = entry.term.into();
    object["bytes"] = entry.bytes.into();
    if entry.skipped {
        object["skipped"] = true.into();
    }
    object
}

fn state_json(summary: &DataDirSummary) -> Value {
    let position = |position: Option<(u64, u64)>| {
        position.map(|(term, index)| json!({"term": term, "index": index}))
    };
    json!({
        "node_id": summary.node.0,
        "incarnation": summary.incarnation.to_string(),
        "cluster_id": summary.cluster.map(|cluster| cluster.to_string()),
        "parents": summary.parents.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "log_engine": summary.engine.name(),
        "vote": summary.vote.map(|vote| json!({
            "term": vote.term,
            "node_id": vote.node,
            "committed": vote.committed,
        })),
        "purged": position(summary.purged),
        "last": position(summary.last),
        "committed": position(summary.committed),
        "unfinished_index": summary.unfinished,
    })
}

fn membership_json(membership: &KnownMembers) -> Value {
    json!({
        "index": membership.index,
        "joint": membership.joint,
        "members": show::members(&membership.members),
    })
}

fn snapshot_json(snapshot: &StoredSnapshot) -> Value {
    let mut object = match &snapshot.facts {
        Ok(summary) => show::json(summary),
        Err(error) => json!({"unreadable": error.to_string()}),
    };
    object["path"] = snapshot.path.display().to_string().into();
    object
}

fn conversion_json(change: &EngineChange) -> Value {
    json!({
        "node_id": change.node.0,
        "from": change.from.name(),
        "to": change.to.name(),
        "changed": change.from != change.to,
        "entries": change.entries,
        "last": change.last.map(|(term, index)| json!({"term": term, "index": index})),
        "bytes_before": change.bytes_before,
        "bytes_after": change.bytes_after,
        "kept": change.kept.as_ref().map(|path| path.display().to_string()),
    })
}

fn conversion_text(change: &EngineChange) -> String {
    let node = change.node;
    let to = change.to;
    if change.from == to {
        return format!("the log of node {node} already uses '{to}'; nothing was changed");
    }
    let old = match &change.kept {
        Some(path) => format!("the old log is in {}", path.display()),
        None => "the old log was removed".to_owned(),
    };
    format!(
        "converted the log of node {node} from '{}' to '{to}' with {} entries, {} bytes before, {} \
         bytes now; {old}\n\
         start the master with --log-engine {to}",
        change.from, change.entries, change.bytes_before, change.bytes_after
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change() -> EngineChange {
        EngineChange {
            node: regency_types::NodeId(2),
            from: EngineKind::Sled,
            to: EngineKind::Segment,
            entries: 7,
            last: Some((3, 9)),
            bytes_before: 100,
            bytes_after: 50,
            kept: None,
        }
    }

    #[test]
    fn a_conversion_is_reported_with_the_next_step() {
        let text = conversion_text(&change());
        assert!(
            text.contains("from 'sled' to 'segment' with 7 entries"),
            "{text}"
        );
        assert!(text.contains("--log-engine segment"), "{text}");
        assert_eq!(
            conversion_json(&change())["last"],
            json!({"term": 3, "index": 9})
        );
        let nothing = EngineChange {
            from: EngineKind::Segment,
            ..change()
        };
        assert!(conversion_text(&nothing).contains("nothing was changed"));
        assert_eq!(conversion_json(&nothing)["changed"], false);
    }

    #[test]
    fn an_entry_is_one_object_with_its_position_and_content() {
        let of = LogEntry {
            term: 2,
            index: 7,
            bytes: 30,
            skipped: false,
            content: LogContent::Proposal {
                command: "register_agent",
                details: "RegisterAgent(\n)".to_owned(),
                proposed_at_ms: 5,
                wall_ms: 6,
            },
        };
        let object = entry_json(&of, false);
        let expected = json!({
            "index": 7, "term": 2, "bytes": 30, "kind": "proposal",
            "command": "register_agent", "proposed_at_ms": 5, "wall_ms": 6,
        });
        assert_eq!(object, expected);
        let object = entry_json(&of, true);
        assert_eq!(object["details"], "RegisterAgent(\n)");
        assert!(!object.to_string().contains('\n'));
    }

    #[test]
    fn an_empty_directory_is_refused_and_left_unchanged() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let error = run(RaftCommand::State(StateFlags {
            data_dir: dir.path().to_path_buf(),
        }))
        .expect_err("no directory of a master");
        assert!(error.to_string().contains("lock"), "{error:#}");
        assert_eq!(std::fs::read_dir(dir.path()).expect("listed").count(), 0);
    }
}
