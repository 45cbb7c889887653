//! The `regency snapshot restore` command, which creates the data directory of a new cluster from a snapshot file.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use regency_master::Peer;
use regency_master::backups::BackupContents;
use regency_raft_store::{EngineKind, RestoreOutcome, RestoreRequest, restore_snapshot};
use regency_runtime::RandomIds;
use serde_json::json;

use super::show::Backup;
use crate::commands::data_owner::DataOwner;

/// Flags of the command.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct Flags {
    /// Snapshot file written by `regency snapshot save`, or `-` for standard input.
    pub(super) file: PathBuf,

    /// Data directory to create for the first master of the new cluster. Must be empty or missing.
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// Id and address of that master, as others reach it: `ID=HOST:RAFT_PORT:HTTP_PORT:AGENT_PORT`. It starts as the
    /// only member; add the others with `regency members add`.
    #[arg(long, value_name = "MASTER")]
    member: Peer,

    /// User that the master runs as, by name or as `UID:GID`; root gives the files to it. Default: the owner of
    /// `--data-dir`, or of its nearest parent that exists.
    #[arg(long, value_name = "USER", value_parser = DataOwner::parse)]
    owner: Option<DataOwner>,

    /// Storage engine of the Raft log: `sled` or `segment`.
    #[arg(long, default_value_t = EngineKind::Sled, value_name = "ENGINE")]
    log_engine: EngineKind,

    /// Act on the backup without waiting for `regency snapshot release`: apps return to its versions and counts, and its
    /// drains go on. Never use it for a copy beside a running cluster.
    #[arg(long)]
    no_hold: bool,

    /// Print one JSON object instead of text.
    #[arg(long)]
    json: bool,
}

/// Restores the snapshot, and returns a summary. `file` is `flags.file`, or a temporary copy if that names
/// standard input or a pipe.
pub(super) fn run(flags: &Flags, file: &Path) -> anyhow::Result<String> {
    let backup = Backup::read(file)?;
    let request = RestoreRequest {
        snapshot: file.to_owned(),
        data_dir: flags.data_dir.clone(),
        member: flags.member.spec(),
        holds: !flags.no_hold,
        engine: flags.log_engine,
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    let dir = &flags.data_dir;
    let owner = match flags.owner {
        Some(owner) => owner,
        None => DataOwner::from_dir(dir)?,
    };
    let restored = restore_snapshot(&request, &RandomIds)?;
    // The owner changes only after a success, because a directory that the restore refuses may be in use.
    // If changing the owner fails, the error tells the operator that the restore itself has succeeded.
    owner
        .chown_if_root_except(dir, &["lost+found".into()])
        .context("the snapshot was restored")?;
    let reminders = reminders(&backup.contents, &DataOwner::from_dir(dir)?.name());
    Ok(if flags.json {
        let mut object = json!({
            "cluster_id": restored.cluster.to_string(),
            "data_dir": flags.data_dir.display().to_string(),
            "node_id": flags.member.id,
            "incarnation": restored.incarnation.to_string(),
            "log_engine": flags.log_engine.name(),
            "reminders": reminders,
        });
        object["snapshot"] = backup.json();
        object.to_string()
    } else {
        format!(
            "{}\n{}",
            text(flags, &backup, &restored),
            reminders.join("\n")
        )
    })
}

fn text(flags: &Flags, backup: &Backup, restored: &RestoreOutcome) -> String {
    let dir = flags.data_dir.display();
    let mut text = backup.table();
    let _ = write!(
        text,
        "restored into {dir} as the new cluster {}\n\
         Start the master: regency master --id {} --data-dir {dir} --log-engine {} --peers … (as in --member)\n\
         then add empty masters: regency members add ID=HOST:…\n\
         Never start a master of the old cluster again.",
        restored.cluster, flags.member.id, flags.log_engine,
    );
    text
}

/// What the operator has to do beside starting the master.
fn reminders(contents: &BackupContents, owner: &str) -> Vec<String> {
    let mut reminders = vec![format!(
        "The files are owned by {owner}; if the master runs as another user, chown -R them."
    )];
    if contents.secrets > 0 {
        reminders.push(format!("{} secret(s) have the values of the backup, and need the --secrets-key-file of that time.", contents.secrets));
    }
    if contents.tokens > 0 {
        reminders.push(format!("{} token(s) are valid until they expire, even if they were revoked after the backup: check 'regency token list', and revoke those again.", contents.tokens));
    }
    reminders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_and_tokens_are_mentioned_if_the_backup_has_some() {
        assert_eq!(reminders(&BackupContents::default(), "root").len(), 1);
        let contents = BackupContents {
            secrets: 1,
            tokens: 2,
            ..BackupContents::default()
        };
        let text = reminders(&contents, "root").concat();
        assert!(
            text.contains("--secrets-key-file") && text.contains("2 token(s)"),
            "{text}"
        );
    }
}
