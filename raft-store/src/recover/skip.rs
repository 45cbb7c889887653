//! Skipping of a poisoned log entry that no master can apply.
//!
//! The entry stays in the log, so that logs remain equal and verifiable. Each data directory records its index and
//! digest as skipped. The entry then changes nothing, not even cluster time, and its verdict is a refusal: the same on
//! every master that skips it.

use std::path::Path;

use regency_log_engine::RecordKind;

use super::error::{RecoverError, io_error};
use crate::data_dir::identity::{self, SkippedEntry};
use crate::offline::{self, DataDir, LogContent};
use crate::snapshot::SnapshotStore;

/// The description of an entry that can be skipped.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipPlan {
    /// Its index.
    pub index: u64,
    /// Its term.
    pub term: u64,
    /// The entry's content.
    pub content: LogContent,
    /// The command in it, in full, when it can be read.
    pub command: Option<String>,
    /// The bytes in it.
    pub payload: Vec<u8>,
    /// Digest of the bytes: equal on all masters.
    pub digest: u128,
    /// Whether the directory already skips it.
    pub is_already_skipped: bool,
    /// Whether this directory records the entry as committed. An uncommitted entry may still be replaced.
    pub committed: bool,
}

/// Describes the entry that would be skipped; changes nothing. Blocks on the disk.
///
/// # Errors
/// When the directory cannot be read, or the entry cannot be skipped.
pub fn plan(dir: &Path, index: u64) -> Result<SkipPlan, RecoverError> {
    inspect_entry(dir, index).map(|(plan, _)| plan)
}

/// Leaves the entry out from the next start on, if it is the one with this digest.
///
/// # Errors
/// As [`plan`]; when the digest is another one, or the disk fails.
pub fn run(dir: &Path, index: u64, digest: u128) -> Result<SkipPlan, RecoverError> {
    // The directory stays locked until it is written.
    let (plan, data) = inspect_entry(dir, index)?;
    if plan.digest != digest {
        return Err(RecoverError::NotSkippable {
            index,
            why: format!(
                "its digest is {:032x}, not {digest:032x}; it is not the entry that was looked at",
                plan.digest
            ),
        });
    }
    if !plan.is_already_skipped {
        let mut content = data.identity().clone();
        content.skips.retain(|skip| skip.index != index);
        content.skips.push(SkippedEntry { index, digest });
        content.skips.sort_by_key(|skip| skip.index);
        identity::write(dir, &content)?;
    }
    Ok(plan)
}

fn inspect_entry(dir: &Path, index: u64) -> Result<(SkipPlan, DataDir), RecoverError> {
    let not_skippable = |reason: &str| RecoverError::NotSkippable {
        index,
        why: reason.to_owned(),
    };
    let data = DataDir::open(dir)?;
    let cluster = data.summary().cluster;
    let newest = SnapshotStore::read_only(&dir.join("snapshots")).load_newest(cluster)?;
    let applied = newest.and_then(|(loaded, _)| loaded.meta.last_log_id);
    if applied.is_some_and(|applied| applied.index >= index) {
        return Err(not_skippable(
            "this master applied it and has it in a snapshot; nothing stops at it here",
        ));
    }
    let record = data
        .record(index)
        .map_err(io_error(&dir.join("log")))?
        .filter(|record| record.at.index == index)
        .ok_or_else(|| {
            not_skippable(
                "there is no such entry in this log; 'regency raft log' shows those there are",
            )
        })?;
    if record.kind != RecordKind::Proposal {
        return Err(not_skippable(
            "it is no command; such entries are always applied",
        ));
    }
    let digest = SkippedEntry::digest_of(&record.payload);
    let skip = SkippedEntry { index, digest };
    let command = crate::compression::decode_entry(&record.payload);
    let plan = SkipPlan {
        index,
        term: record.at.term,
        content: offline::content(&record),
        command: command
            .ok()
            .map(|proposal| format!("{:?}", proposal.command)),
        payload: record.payload.to_vec(),
        digest,
        is_already_skipped: data.identity().skips.contains(&skip),
        committed: data
            .summary()
            .committed
            .is_some_and(|(_, committed)| committed >= index),
    };
    Ok((plan, data))
}

#[cfg(test)]
mod tests;
