//! A wrapper that detects when an engine has silently lost synced data.
//!
//! A database that finds a damaged page near the end of its own log may take it for the end of the data, and silently
//! drop everything after it, including acknowledged entries and the vote. sled does so after a crash. So the vote, the
//! purge marker and the position of a durable entry are also recorded in a separate file (`witness/meta`), always after
//! the engine has synced. An engine that opens with less is reported as damaged.
//!
//! The vote is recorded at each change. The durable entry is recorded with it, on a clean close, and otherwise with a
//! sync at most every [`META_SAVE_INTERVAL`]. Every sync also writes that entry's position as an unsynced *tail hint*.
//! So any loss after a process crash is detected, but after a power cut the loss of entries newer than the last synced
//! record may not be.
//!
//! The *purge marker* is the position of the last entry that was removed from the front of the log.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use crate::disk_watch::DiskWatch;
use crate::durable::sync_dir;
use crate::engine::{LogBytes, LogEngine, LogRead, RecoveredLog};
use crate::error::EngineError;
use crate::meta::{DurableEntry, META_SAVE_INTERVAL, Meta, MetaFile};
use crate::record::{Position, Record};
use crate::vote::Vote;

/// The `chain` of a durable entry, for an engine that keeps no running checksum.
const NO_CHECKSUM: u64 = 0;

/// An engine, and the metadata file that it is checked against when it is opened.
pub(crate) struct VerifiedEngine<E: LogEngine> {
    engine: E,
    file: MetaFile,
    /// What the file is to record after the next sync of the engine. Until then, its entry may not be durable yet.
    meta: Meta,
    /// The contents of the file as last saved.
    saved_meta: Meta,
    saved_at: Instant,
    is_tail_hint_outdated: bool,
    has_failed: bool,
}

impl<E: LogEngine> VerifiedEngine<E> {
    /// Compares what `engine` recovered with the metadata file in `dir`, which is a subdirectory of the log's
    /// directory. Creates that file for an older log that has none.
    pub(crate) fn open(
        dir: &Path,
        engine: E,
        recovered: &RecoveredLog,
    ) -> Result<Self, EngineError> {
        std::fs::create_dir_all(dir).map_err(EngineError::io("make", dir))?;
        // A log without entries reports its purge marker as `last`.
        let last = recovered
            .last
            .filter(|last| Some(*last) != recovered.purged);
        let meta = Meta {
            vote: recovered.vote,
            committed: None,
            purged: recovered.purged,
            durable: last.map(|at| DurableEntry {
                at,
                chain: NO_CHECKSUM,
            }),
        };
        let (file, saved_meta) = match MetaFile::open(dir)? {
            Some((file, recorded)) => {
                let log_dir = dir.parent().unwrap_or(dir);
                check_nothing_lost(log_dir, &engine, &recorded, recovered)?;
                (file, recorded)
            }
            None => {
                let file = MetaFile::create(dir)?;
                if let Some(parent) = dir.parent() {
                    sync_dir(parent).map_err(EngineError::io("sync", parent))?;
                }
                (file, Meta::default())
            }
        };
        let mut verified = Self {
            engine,
            file,
            meta,
            saved_meta,
            saved_at: Instant::now(),
            is_tail_hint_outdated: false,
            has_failed: false,
        };
        // Recovered data may be only in the page cache, so sync it before recording it as durable.
        verified
            .engine
            .sync()
            .map_err(EngineError::io("sync", dir))?;
        verified
            .save_meta()
            .map_err(EngineError::io("write", dir))?;
        Ok(verified)
    }

    /// Writes down what the engine has synced.
    fn save_meta(&mut self) -> io::Result<()> {
        // Saving also voids the tail hint, which may name an entry that is about to be truncated.
        if self.meta != self.saved_meta || self.file.has_tail_hint() {
            self.file.save(&self.meta)?;
            self.saved_meta = self.meta;
        }
        self.saved_at = Instant::now();
        Ok(())
    }

    /// Runs `write`. If it fails, the engine counts as broken, and is not synced when it is dropped.
    fn track_failure<T>(
        &mut self,
        write: impl FnOnce(&mut Self) -> io::Result<T>,
    ) -> io::Result<T> {
        let result = write(self);
        self.has_failed |= result.is_err();
        result
    }
}

/// Checks that the engine recovered at least the vote, the purge marker and the entry that were recorded.
fn check_nothing_lost(
    path: &Path,
    engine: &impl LogEngine,
    recorded: &Meta,
    recovered: &RecoveredLog,
) -> Result<(), EngineError> {
    let damaged = |detail: String| EngineError::Damaged {
        path: path.to_path_buf(),
        detail,
    };
    let has_recovered = |vote: &Vote| recovered.vote.is_some_and(|found| found >= *vote);
    if let Some(vote) = &recorded.vote
        && !has_recovered(vote)
    {
        return Err(damaged(format!(
            "the vote is {:?}, but {vote:?} was durable",
            recovered.vote
        )));
    }
    let index = |at: Option<Position>| at.map(|at| at.index);
    if index(recovered.purged) < index(recorded.purged) {
        return Err(damaged(format!(
            "it begins behind {:?}, but {:?} was purged",
            recovered.purged, recorded.purged
        )));
    }
    let Some(DurableEntry { at, .. }) = recorded.durable else {
        return Ok(());
    };
    let was_purged_since = index(recovered.purged) >= Some(at.index);
    if was_purged_since {
        return Ok(());
    }
    let records = engine
        .reader()
        .read(at.index..at.index + 1, usize::MAX)
        .map_err(EngineError::reading("read", path))?;
    if records.first().map(|record| record.at) != Some(at) {
        return Err(damaged(format!(
            "it ends with {:?}, but {at:?} was durable",
            recovered.last
        )));
    }
    Ok(())
}

impl<E: LogEngine> LogEngine for VerifiedEngine<E> {
    fn append(&mut self, records: &[Record]) -> io::Result<()> {
        self.track_failure(|this| {
            this.engine.append(records)?;
            if let Some(last) = records.last() {
                this.is_tail_hint_outdated = true;
                this.meta.durable = Some(DurableEntry {
                    at: last.at,
                    chain: NO_CHECKSUM,
                });
            }
            Ok(())
        })
    }

    fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.track_failure(|this| {
            this.engine.save_vote(vote)?;
            this.meta.vote = Some(*vote);
            Ok(())
        })
    }

    fn save_committed(&mut self, at: Position) -> io::Result<()> {
        self.track_failure(|this| this.engine.save_committed(at))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.track_failure(|this| {
            this.engine.sync()?;
            if this.meta.vote != this.saved_meta.vote
                || this.saved_at.elapsed() >= META_SAVE_INTERVAL
            {
                return this.save_meta();
            }
            match this.meta.durable {
                Some(durable) if this.is_tail_hint_outdated => {
                    this.is_tail_hint_outdated = false;
                    this.file.write_tail_hint(&durable)
                }
                _ => Ok(()),
            }
        })
    }

    fn truncate_from(&mut self, index: u64) -> io::Result<()> {
        self.track_failure(|this| {
            this.engine.sync()?;
            if this
                .meta
                .durable
                .is_some_and(|durable| durable.at.index >= index)
            {
                let previous_index = index.saturating_sub(1);
                let last_kept = this
                    .engine
                    .reader()
                    .read(previous_index..index, usize::MAX)?;
                this.meta.durable = last_kept.first().map(|record| DurableEntry {
                    at: record.at,
                    chain: NO_CHECKSUM,
                });
                // Move the durable marker back first, or the next open would report the truncated entries as lost.
                this.save_meta()?;
            }
            this.engine.truncate_from(index)
        })
    }

    fn purge_upto(&mut self, at: Position) -> io::Result<()> {
        self.track_failure(|this| {
            this.engine.purge_upto(at)?;
            this.meta.purged = Some(at);
            this.meta.durable = this
                .meta
                .durable
                .filter(|durable| durable.at.index > at.index);
            // The engine's `purge_upto` has made the purge and all earlier writes durable, so no further sync is needed.
            this.save_meta()
        })
    }

    fn tidy(&mut self) -> io::Result<bool> {
        self.track_failure(|this| this.engine.tidy())
    }

    fn reader(&self) -> Arc<dyn LogRead> {
        self.engine.reader()
    }

    fn bytes(&self) -> io::Result<LogBytes> {
        self.engine.bytes()
    }

    fn watched_by(&mut self, watch: Arc<DiskWatch>) {
        self.engine.watched_by(watch);
    }

    fn group_bytes_max(&self) -> usize {
        self.engine.group_bytes_max()
    }
}

impl<E: LogEngine> Drop for VerifiedEngine<E> {
    fn drop(&mut self) {
        if self.has_failed {
            return;
        }
        let closed = self.track_failure(|this| {
            this.engine.sync()?;
            this.save_meta()
        });
        if let Err(error) = closed {
            tracing::error!(%error, "cannot close log cleanly");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::open::{EngineKind, open};
    use crate::record::RecordKind;

    fn at(term: u64, index: u64) -> Position {
        Position { term, index }
    }

    fn entries(term: u64, n: u64) -> Vec<Record> {
        let marker = |index| Record::marker(RecordKind::Blank, at(term, index));
        (0..n).map(marker).collect()
    }

    /// A log that was closed in order, after a vote.
    fn make(dir: &Path, term: u64, n: u64) {
        let (mut engine, _) = open(EngineKind::Sled, dir).expect("opens");
        engine.append(&entries(term, n)).expect("appended");
        engine.save_vote(&Vote::new(term, 2)).expect("saved");
        engine.sync().expect("synced");
    }

    /// Returns the error for a database that is older than the metadata file says.
    fn replaced_by(make_other: impl FnOnce(&Path)) -> String {
        replaced_by_after(|_| {}, make_other)
    }

    /// Like `replaced_by`, but first runs `go_on` on the log.
    fn replaced_by_after(go_on: impl FnOnce(&Path), make_other: impl FnOnce(&Path)) -> String {
        let root = tempfile::tempdir().expect("temporary directory");
        let dir = root.path().join("log");
        let other = root.path().join("other");
        make(&dir, 3, 10);
        go_on(&dir);
        make_other(&other);
        std::fs::remove_dir_all(other.join("witness")).expect("removed");
        std::fs::rename(dir.join("witness"), other.join("witness")).expect("moved");
        match open(EngineKind::Sled, &other) {
            Err(error) => error.to_string(),
            Ok((_, recovered)) => panic!("it was accepted: {recovered:?}"),
        }
    }

    #[test]
    fn a_database_that_lost_its_end_is_damaged() {
        let text = replaced_by(|dir| make(dir, 3, 9));
        assert!(text.contains("was durable"), "{text}");
        assert!(text.contains("new master"), "{text}");
    }

    #[test]
    fn a_database_that_lost_what_came_after_the_last_note_is_damaged() {
        let text = replaced_by_after(
            |dir| {
                let (mut engine, _) = open(EngineKind::Sled, dir).expect("opens");
                let more = [10, 11].map(|index| Record::marker(RecordKind::Blank, at(3, index)));
                engine.append(&more).expect("appended");
                engine.sync().expect("synced");
                // Killed: the witness stays as it is now, whatever closing adds to it.
                std::fs::copy(dir.join("witness/meta"), dir.join("meta.now")).expect("copied");
                drop(engine);
                std::fs::rename(dir.join("meta.now"), dir.join("witness/meta")).expect("moved");
            },
            |dir| make(dir, 3, 10),
        );
        assert!(text.contains("was durable"), "{text}");
    }

    #[test]
    fn a_forgotten_or_an_older_vote_is_damage() {
        let text = replaced_by(|dir| make(dir, 2, 10));
        assert!(text.contains("the vote is"), "{text}");
        let text = replaced_by(|dir| {
            let (mut engine, _) = open(EngineKind::Sled, dir).expect("opens");
            engine.append(&entries(3, 10)).expect("appended");
        });
        assert!(text.contains("the vote is None"), "{text}");
    }

    #[test]
    fn deliberate_removal_is_not_damage_and_an_older_log_gets_a_metadata_file() {
        let dir = tempfile::tempdir().expect("temporary directory");
        make(dir.path(), 3, 10);
        let (mut engine, _) = open(EngineKind::Sled, dir.path()).expect("opens");
        engine.truncate_from(5).expect("truncated");
        drop(engine);
        let (mut engine, recovered) = open(EngineKind::Sled, dir.path()).expect("opens");
        assert_eq!(recovered.last, Some(at(3, 4)));
        engine.purge_upto(at(3, 20)).expect("purged");
        drop(engine);
        std::fs::remove_dir_all(dir.path().join("witness")).expect("removed");
        let (_, recovered) = open(EngineKind::Sled, dir.path()).expect("opens");
        assert_eq!(recovered.purged, Some(at(3, 20)));
        assert!(dir.path().join("witness").exists());
    }
}
