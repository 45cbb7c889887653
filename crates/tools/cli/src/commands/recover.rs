//! The `regency recover` command: last-resort repairs of the data directory of a stopped master.
//!
//! Nothing is changed unless the user repeats a value from the preview; a plain flag would be typed by habit.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::bail;
use regency_raft_store::IdentityError;
use regency_raft_store::offline::OfflineError;
use regency_raft_store::recover::skip::{self, SkipPlan};
use regency_raft_store::recover::{self, RecoverError, Recovery, RecoveryOutcome, RecoveryPlan};
use regency_runtime::RandomIds;
use serde_json::{Value, json};

use super::data_owner::DataOwner;

/// Limit for the displayed part of a command.
const PREVIEW_CHARS_MAX: usize = 400;
/// Digits of the digest that must be repeated.
const CONFIRM_DIGITS: usize = 8;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Data directory of a stopped master.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// Make this master the only member of a new cluster, dropping the members with these comma-separated ids. They
    /// must be all other members. Without this flag, only a preview is printed.
    #[arg(
        long,
        value_name = "IDS",
        value_delimiter = ',',
        conflicts_with = "skip_index"
    )]
    drop: Vec<u64>,

    /// Skip the log entry with this index, instead of recovering from a loss of quorum. Run the same command on all
    /// masters.
    #[arg(long, value_name = "INDEX")]
    skip_index: Option<u64>,

    /// Confirm `--skip-index` with at least the first 8 hex digits of the entry's digest. Without this flag, the entry
    /// and its digest are only printed.
    #[arg(long, value_name = "DIGITS", requires = "skip_index")]
    confirm: Option<String>,

    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

/// Runs the command; nothing but its result is printed.
pub(crate) fn run(flags: &Flags) -> anyhow::Result<ExitCode> {
    let CommandOutput { text, object } = match flags.skip_index {
        Some(index) => skip_entry(flags, index)?,
        None => recover_as_only_member(flags)?,
    };
    let mut out = std::io::stdout();
    if flags.json {
        writeln!(out, "{object}")?;
    } else {
        writeln!(out, "{text}")?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The result of the command in both output formats.
struct CommandOutput {
    text: String,
    object: Value,
}

/// Previews or carries out the recovery that makes this master the only member of a new cluster.
fn recover_as_only_member(flags: &Flags) -> anyhow::Result<CommandOutput> {
    let dir = &flags.data_dir;
    let recovery = match Recovery::plan(dir) {
        Err(error) if is_interrupted_recovery(&error) => return finish_interrupted_recovery(flags),
        other => other?,
    };
    let plan = recovery.recovery_plan().clone();
    let object = plan_json(&plan);
    if flags.drop.is_empty() {
        return Ok(CommandOutput {
            text: plan_text(dir, &plan),
            object,
        });
    }
    let confirmation: BTreeSet<u64> = flags.drop.iter().copied().collect();
    let members: BTreeSet<u64> = plan.drops.iter().map(|m| m.node.0).collect();
    if confirmation != members {
        bail!(
            "--drop {} does not match the members to drop: {}; run the command without --drop \
             first",
            join_ids(&confirmation),
            join_ids(&members)
        );
    }
    let recovered = DataOwner::from_dir(dir)?
        .change_then_chown(dir, || recovery.run(&RandomIds, env!("CARGO_PKG_VERSION")))?;
    Ok(recovery_result(dir, &recovered, object))
}

/// Whether the directory's identity file is marked by a recovery that did not end. The mark begins with the name of the
/// operation, which could also be a restore.
fn is_interrupted_recovery(error: &RecoverError) -> bool {
    let RecoverError::Offline(OfflineError::Identity(error)) = error else {
        return false;
    };
    matches!(error, IdentityError::Unfinished { work, .. } if work.starts_with("recover "))
}

fn finish_interrupted_recovery(flags: &Flags) -> anyhow::Result<CommandOutput> {
    let dir = &flags.data_dir;
    if flags.drop.is_empty() {
        bail!(
            "a recovery of {} was interrupted; to finish it, give --drop with the same ids",
            dir.display()
        );
    }
    match DataOwner::from_dir(dir)?.change_then_chown(dir, || recover::finish(dir))? {
        Some(recovered) => Ok(recovery_result(dir, &recovered, json!({}))),
        None => bail!("{} has no interrupted recovery", dir.display()),
    }
}

fn recovery_result(dir: &Path, recovered: &RecoveryOutcome, mut object: Value) -> CommandOutput {
    object["done"] = true.into();
    object["new_cluster_id"] = recovered.cluster.to_string().into();
    object["kept"] = recovered.kept.display().to_string().into();
    let text = format!(
        "{} now belongs to the new cluster {}, with this master as its only member.\n\
         The old files are in {}; delete them when you no longer need them.\n\
         Start the master with only itself in --peers, then add empty masters under new ids:\n\
         regency members add ID=HOST:…",
        dir.display(),
        recovered.cluster,
        recovered.kept.display(),
    );
    CommandOutput { text, object }
}

fn join_ids(ids: &BTreeSet<u64>) -> String {
    let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
    ids.join(",")
}

fn plan_json(plan: &RecoveryPlan) -> Value {
    let position = |position: Option<(u64, u64)>| {
        position.map(|(term, index)| json!({"term": term, "index": index}))
    };
    let drops: Vec<Value> = plan
        .drops
        .iter()
        .map(|member| {
            json!({
                "id": member.node.0,
                "incarnation": member.incarnation.to_string(),
                "voter": member.voter,
                "raft": member.raft,
                "http": member.http,
            })
        })
        .collect();
    json!({
        "done": false,
        "node_id": plan.node.0,
        "incarnation": plan.incarnation.to_string(),
        "voter": plan.voter,
        "cluster_id": plan.cluster.to_string(),
        "last": position(plan.last),
        "committed": position(plan.committed),
        "snapshot_index": plan.snapshot,
        "drops": drops,
    })
}

fn plan_text(dir: &Path, plan: &RecoveryPlan) -> String {
    let index = |position: Option<(u64, u64)>| {
        position.map_or("none".to_owned(), |(_, index)| index.to_string())
    };
    let mut text = format!(
        "Preview, nothing was changed. Recovery of {}:\n\
         master      {} of cluster {}{}\n\
         log         ends at entry {}; committed up to {} at least; newest snapshot at {}\n",
        dir.display(),
        plan.node,
        plan.cluster,
        if plan.voter {
            ""
        } else {
            " (a learner: others may have more)"
        },
        index(plan.last),
        index(plan.committed),
        plan.snapshot
            .map_or("none".to_owned(), |position| position.to_string()),
    );
    for member in &plan.drops {
        let _ = writeln!(
            text,
            "dropped     {} {}, http {}, raft {}",
            member.node.0,
            if member.voter { "voter" } else { "learner" },
            member.http,
            member.raft
        );
    }
    let dropped: BTreeSet<u64> = plan.drops.iter().map(|m| m.node.0).collect();
    let _ = write!(
        text,
        "If a majority is only down, not lost, start it instead; then nothing is lost.\n\
         This master becomes the only member of a new cluster, with all entries in its log.\n\
         Entries that it never received are lost: if another master survives, compare 'last' of\n\
         'regency raft state', and recover the one with the highest term, then index.\n\
         The dropped masters must never run again: together they would still be the old cluster.\n\
         To recover: regency recover --data-dir {} --drop {}",
        dir.display(),
        join_ids(&dropped)
    );
    text
}

fn skip_entry(flags: &Flags, index: u64) -> anyhow::Result<CommandOutput> {
    let plan = skip::plan(&flags.data_dir, index)?;
    let digest = format!("{:032x}", plan.digest);
    let Some(confirmation) = &flags.confirm else {
        let is_done = false;
        return Ok(CommandOutput {
            text: skip_text(&flags.data_dir, &plan),
            object: skip_json(&plan, is_done),
        });
    };
    if confirmation.len() < CONFIRM_DIGITS || !digest.starts_with(&confirmation.to_lowercase()) {
        bail!(
            "--confirm {confirmation} does not match the digest of entry {index} ({}…); run the command \
             without --confirm first",
            &digest[..CONFIRM_DIGITS]
        );
    }
    let dir = &flags.data_dir;
    let plan =
        DataOwner::from_dir(dir)?.change_then_chown(dir, || skip::run(dir, index, plan.digest))?;
    let text = format!(
        "This master skips entry {index} from its next start on.\n\
         Run the same command on all masters before any of them starts, with --confirm {}.",
        &digest[..CONFIRM_DIGITS]
    );
    let is_done = true;
    Ok(CommandOutput {
        text,
        object: skip_json(&plan, is_done),
    })
}

fn skip_json(plan: &SkipPlan, is_done: bool) -> Value {
    json!({
        "done": is_done,
        "index": plan.index,
        "term": plan.term,
        "bytes": plan.payload.len(),
        "digest": format!("{:032x}", plan.digest),
        "command": plan.command,
        "payload": hex(&plan.payload),
        "committed": plan.committed,
        "skipped": plan.is_already_skipped || is_done,
    })
}

fn skip_text(dir: &Path, plan: &SkipPlan) -> String {
    let digest = format!("{:032x}", plan.digest);
    let content = match &plan.command {
        Some(command) => truncated(command),
        None => format!(
            "unknown to this program: {}",
            truncated(&hex(&plan.payload))
        ),
    };
    let state = match (plan.is_already_skipped, plan.committed) {
        (true, _) => "already skipped",
        (false, true) => "committed",
        (false, false) => "not known to be committed; the other masters may discard it anyway",
    };
    format!(
        "Preview, nothing was changed. Entry {} of {}:\n\
         term        {}\n\
         size        {} bytes, digest {digest}\n\
         content     {content}\n\
         state       {state}\n\
         If a newer program can read this entry, upgrade instead.\n\
         A skipped entry has no effect, and its proposer gets an error. Skip it on ALL masters or\n\
         on none: a master that applies it has another state than the others, and halts.\n\
         To skip it, on each stopped master: regency recover --data-dir {} --skip-index {} --confirm {}",
        plan.index,
        dir.display(),
        plan.term,
        plan.payload.len(),
        dir.display(),
        plan.index,
        &digest[..CONFIRM_DIGITS]
    )
}

fn truncated(text: &str) -> String {
    match text.char_indices().nth(PREVIEW_CHARS_MAX) {
        Some((position, _)) => format!("{}…", &text[..position]),
        None => text.to_owned(),
    }
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2);
    for byte in bytes {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

#[cfg(test)]
mod tests {
    use regency_raft_store::SnapshotMember;
    use regency_raft_store::offline::LogContent;
    use regency_types::{ClusterId, Incarnation, NodeId};

    use super::*;

    fn member(node: u64) -> SnapshotMember {
        SnapshotMember {
            node: NodeId(node),
            incarnation: Incarnation(7),
            voter: true,
            raft: format!("m{node}.example:5060"),
            http: format!("m{node}.example:5050"),
            agent: format!("m{node}.example:5061"),
        }
    }

    #[test]
    fn the_preview_lists_the_dropped_members_and_ends_with_the_command() {
        let plan = RecoveryPlan {
            node: NodeId(1),
            incarnation: Incarnation(1),
            cluster: ClusterId(5),
            last: Some((3, 40)),
            committed: Some((3, 39)),
            snapshot: None,
            voter: true,
            drops: vec![member(2), member(3)],
        };
        let text = plan_text(Path::new("/d"), &plan);
        assert!(text.lines().all(|line| line.len() <= 100), "{text}");
        assert!(
            text.ends_with("regency recover --data-dir /d --drop 2,3"),
            "{text}"
        );
        assert!(
            text.contains("m3.example:5060") && text.contains("entry 40"),
            "{text}"
        );
        let json = plan_json(&plan);
        assert_eq!(json["drops"][1]["id"], 3);
        assert_eq!(json["last"]["index"], 40);
    }

    #[test]
    fn the_preview_of_an_entry_has_the_digits_to_confirm() {
        let plan = SkipPlan {
            index: 9,
            term: 2,
            content: LogContent::Blank,
            command: None,
            payload: vec![0xff; 1000],
            digest: 0xabcd_ef01 << 96,
            is_already_skipped: false,
            committed: true,
        };
        let text = skip_text(Path::new("/d"), &plan);
        assert!(
            text.ends_with("--skip-index 9 --confirm abcdef01"),
            "{text}"
        );
        assert!(text.contains("ffff") && text.len() < 2000, "{text}");
        assert_eq!(skip_json(&plan, false)["bytes"], 1000);
    }
}
