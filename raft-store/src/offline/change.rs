//! Conversion of a stopped master's log to another log engine.
//!
//! The old log stays in the directory `log` while it is copied to `log.new` (the *incomplete* path). The verified copy
//! is renamed to `log.ENGINE` (the *pending* path). Writing the new engine into the data directory's identity file then
//! commits the conversion. Finally the old log moves to `log.before` (the *replaced* path), and the copy to `log`.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use regency_log_engine as engine;
use regency_log_engine::durable::sync_dir;
use regency_log_engine::{EngineKind, LogEngine, Record, RecoveredLog};
use regency_types::NodeId;

use super::data_dir::{READ_BYTES_MAX, identity_of, lock};
use super::error::{OfflineError, io_error};
use crate::data_dir::{identity, log_dir};

/// The result of converting a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineChange {
    /// The node id of the master.
    pub node: NodeId,
    /// The previous engine.
    pub from: EngineKind,
    /// The current engine; equal to `from` if there was nothing to do.
    pub to: EngineKind,
    /// Entries in the log.
    pub entries: u64,
    /// Term and index of the last entry. For an empty log, those of the last entry that was purged after a snapshot.
    pub last: Option<(u64, u64)>,
    /// Size of the old log's files.
    pub bytes_before: u64,
    /// Size of the new log's files.
    pub bytes_after: u64,
    /// Path of the old log, if it was kept.
    pub kept: Option<PathBuf>,
}

/// The steps of a conversion. A crash is possible after each.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConversionStep {
    /// The new log is complete, and was compared with the old one.
    Written,
    /// The new log is renamed to its pending name.
    RenamedToPending,
    /// The directory's identity file names the new engine, which commits the conversion.
    Committed,
    /// The old log is renamed to `log.before`.
    OldLogMovedAside,
    /// The new log is in its place.
    NewLogInPlace,
}

/// Rewrites the log in the data directory `dir` for the engine `to`, with the vote and all markers.
/// A crash at any moment leaves a directory that a master can use, with the one or the other engine,
/// and the change may be asked for again. Blocks on the disk, which needs room for both logs.
///
/// # Errors
/// When a master uses `dir`, it is no data directory, its log is damaged, or the disk fails. Nothing is
/// changed then, unless the disk failed after the change was decided; the next start completes it.
pub fn change_engine(
    dir: &Path,
    to: EngineKind,
    keep_old: bool,
) -> Result<EngineChange, OfflineError> {
    change(dir, to, keep_old, &mut |_| Ok(()))
}

/// Performs the conversion. Tests interrupt it by returning an error from `after_step`.
fn change(
    dir: &Path,
    to: EngineKind,
    keep_old: bool,
    after_step: &mut dyn FnMut(ConversionStep) -> Result<(), OfflineError>,
) -> Result<EngineChange, OfflineError> {
    let _lock = lock(dir)?;
    let identity = identity_of(dir)?;
    let from = identity.engine;
    // An earlier conversion may have been interrupted.
    let log = log_dir::finish_conversion(dir, from).map_err(io_error("settle the log in", dir))?;
    let replaced_path = log_dir::replaced_path(dir);
    let is_in_the_way = replaced_path
        .try_exists()
        .map_err(io_error("look for", &replaced_path))?;
    if from != to && is_in_the_way {
        return Err(OfflineError::InTheWay(replaced_path));
    }
    if identity.cluster.is_some() {
        // A member's missing log must not be converted into an empty one.
        engine::expect_log(from, &log)?;
    }
    let (old, recovered) = engine::open(from, &log)?;
    let bytes_before = bytes_below(&log).map_err(io_error("measure", &log))?;
    let indexes = entry_indexes(&recovered);
    let mut outcome = EngineChange {
        node: identity.member.node,
        from,
        to,
        entries: indexes.end - indexes.start,
        last: recovered.last.map(|at| (at.term, at.index)),
        bytes_before,
        bytes_after: bytes_before,
        kept: None,
    };
    if from == to {
        return Ok(outcome);
    }
    let incomplete_path = log_dir::incomplete_path(dir);
    write_verified_copy(to, &incomplete_path, old.as_ref(), &recovered)?;
    drop(old);
    outcome.bytes_after =
        bytes_below(&incomplete_path).map_err(io_error("measure", &incomplete_path))?;
    after_step(ConversionStep::Written)?;
    switch_to_copy(dir, &log, identity, to, after_step)?;
    if keep_old {
        outcome.kept = Some(replaced_path);
    } else {
        std::fs::remove_dir_all(&replaced_path).map_err(io_error("remove", &replaced_path))?;
    }
    Ok(outcome)
}

/// Commits the conversion, and puts the verified copy in the place of `log`.
fn switch_to_copy(
    dir: &Path,
    log: &Path,
    identity: identity::IdentityFile,
    to: EngineKind,
    after_step: &mut dyn FnMut(ConversionStep) -> Result<(), OfflineError>,
) -> Result<(), OfflineError> {
    let incomplete_path = log_dir::incomplete_path(dir);
    let pending_path = log_dir::pending_path(dir, to);
    std::fs::rename(&incomplete_path, &pending_path)
        .and_then(|()| sync_dir(dir))
        .map_err(io_error("rename", &incomplete_path))?;
    after_step(ConversionStep::RenamedToPending)?;
    let next = identity::IdentityFile {
        engine: to,
        ..identity
    };
    identity::write(dir, &next)?;
    after_step(ConversionStep::Committed)?;
    log_dir::move_old_aside(dir, to).map_err(io_error("move", log))?;
    after_step(ConversionStep::OldLogMovedAside)?;
    log_dir::finish_conversion(dir, to).map_err(io_error("settle the log in", dir))?;
    after_step(ConversionStep::NewLogInPlace)
}

fn write_verified_copy(
    kind: EngineKind,
    dir: &Path,
    old: &dyn LogEngine,
    recovered: &RecoveredLog,
) -> Result<(), OfflineError> {
    let result = write(kind, dir, old, recovered).and_then(|()| compare(kind, dir, old, recovered));
    if let Err(error) = result {
        // Best effort: the next attempt removes any remains.
        let _ = std::fs::remove_dir_all(dir);
        return Err(error);
    }
    Ok(())
}

/// Makes a log in `dir` with all that `old` holds; durable on return.
fn write(
    kind: EngineKind,
    dir: &Path,
    old: &dyn LogEngine,
    recovered: &RecoveredLog,
) -> Result<(), OfflineError> {
    let (mut new, _) = engine::open(kind, dir)?;
    let mut copy = || -> io::Result<()> {
        // The vote first: no entry may be durable before the vote for its term.
        if let Some(vote) = &recovered.vote {
            new.save_vote(vote)?;
            new.sync()?;
        }
        if let Some(purged) = recovered.purged {
            new.purge_upto(purged)?;
        }
        let mut unsynced = 0;
        each_batch(old, recovered, |records| {
            unsynced += records.iter().map(Record::encoded_bytes).sum::<usize>();
            new.append(records)?;
            if unsynced >= new.group_bytes_max() {
                unsynced = 0;
                new.sync()?;
            }
            Ok(())
        })?;
        if let Some(committed) = recovered.committed {
            new.save_committed(committed)?;
        }
        new.sync()
    };
    copy().map_err(io_error("write", dir))
}

/// Opens the log in `dir` and compares all of it with `old`.
fn compare(
    kind: EngineKind,
    dir: &Path,
    old: &dyn LogEngine,
    recovered: &RecoveredLog,
) -> Result<(), OfflineError> {
    let differs = |detail: String| OfflineError::Differs {
        path: dir.to_path_buf(),
        detail,
    };
    let (new, reopened) = engine::open(kind, dir)?;
    // A torn last entry of the old log is not copied.
    let expected = RecoveredLog {
        torn_entry_index: None,
        ..recovered.clone()
    };
    if reopened != expected {
        return Err(differs(format!("{reopened:?} instead of {expected:?}")));
    }
    let reader = new.reader();
    let mut first_mismatch = None;
    each_batch(old, recovered, |records| {
        let (Some(first), Some(last)) = (records.first(), records.last()) else {
            return Ok(());
        };
        let copies = reader.read(first.at.index..last.at.index + 1, usize::MAX)?;
        if first_mismatch.is_none() && copies != records {
            let mismatch = records.iter().zip(&copies).find(|(old, new)| old != new);
            first_mismatch = Some(mismatch.map_or(last, |(old, _)| old).at.index);
        }
        Ok(())
    })
    .map_err(io_error("read", dir))?;
    match first_mismatch {
        None => Ok(()),
        Some(index) => Err(differs(format!("entry {index} is another one"))),
    }
}

/// The indexes of the entries that a log holds: those that were not purged after a snapshot.
fn entry_indexes(log: &RecoveredLog) -> Range<u64> {
    let start = log.purged.map_or(0, |purged| purged.index + 1);
    let end = log.last.map_or(0, |last| last.index + 1);
    start..end
}

/// Calls `visit` with batches of all entries of `log`; fails if one is missing.
fn each_batch(
    log: &dyn LogEngine,
    recovered: &RecoveredLog,
    mut visit: impl FnMut(&[Record]) -> io::Result<()>,
) -> io::Result<()> {
    let reader = log.reader();
    let Range {
        start: mut next,
        end,
    } = entry_indexes(recovered);
    while next < end {
        let records = reader.read(next..end, READ_BYTES_MAX)?;
        // Advance `next` over the consecutive indexes. If the batch is empty or has a gap, `next` stops at the missing
        // entry.
        for record in &records {
            if record.at.index != next {
                break;
            }
            next += 1;
        }
        let is_batch_complete = records.last().is_some_and(|last| last.at.index + 1 == next);
        if !is_batch_complete {
            let text = format!("entry {next} is missing");
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        visit(&records)?;
    }
    Ok(())
}

fn bytes_below(dir: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += if metadata.is_dir() {
            bytes_below(&entry.path())?
        } else {
            metadata.len()
        };
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests;
