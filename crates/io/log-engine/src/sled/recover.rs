//! Recovery of an existing sled log at startup, which checks every record.

use std::collections::VecDeque;
use std::io;
use std::path::Path;

use super::entries::{EntryCursor, StoredEntry, first_index_in_value, sled_error};
use super::open::damaged;
use super::{COMMITTED_KEY, PURGED_KEY, SledEngine, VOTE_KEY, entry_size};
use crate::checksum_chain::ChecksumChain;
use crate::engine::{LogEngine as _, RecoveredLog};
use crate::error::EngineError;
use crate::progress::Progress;
use crate::record::{Position, Record, RecordKind};
use crate::vote::Vote;

struct LogEnd {
    /// The last complete entry, or else the last purged one.
    last: Option<Position>,
    /// An entry after it that was only partly written.
    torn_entry_index: Option<u64>,
}

impl SledEngine {
    /// Reads the log that an earlier process left.
    pub(super) fn recover(
        &mut self,
        dir: &Path,
        progress: &Progress,
    ) -> Result<RecoveredLog, EngineError> {
        let damage = |detail: String| damaged(dir, detail);
        let read_error = EngineError::reading("read the log in", dir);
        let read_record = |key: &[u8]| -> Result<Option<Record>, EngineError> {
            let value = self.db.get(key).map_err(|e| read_error(sled_error(e)))?;
            value
                .map(|value| Record::decode(&value))
                .transpose()
                .map_err(|e| damage(format!("record {key:?}: {e}")))
        };
        let purged = read_record(&PURGED_KEY)?.map(|record| record.at);
        let committed = read_record(&COMMITTED_KEY)?.map(|record| record.at);
        let vote = match read_record(&VOTE_KEY)? {
            None => None,
            Some(record) => Some(decode_vote(&record).map_err(|e| damage(e.to_string()))?),
        };

        let first = purged.map_or(0, |at| at.index + 1);
        self.first_live_index = first;
        let LogEnd {
            last,
            torn_entry_index,
        } = self.scan_entries(dir, purged, progress)?;
        if let Some(index) = torn_entry_index {
            self.truncate_from(index)
                .map_err(EngineError::reading("repair", dir))?;
        }
        // Purged entries before `garbage_end` are deleted gradually. One sled value holds several entries, so the value
        // with the first live entry stays whole.
        self.garbage_end = first_index_in_value(&self.db, first).map_err(read_error)?;
        Ok(RecoveredLog {
            purged,
            last,
            vote,
            committed,
            torn_entry_index,
        })
    }

    /// Verifies the entries that follow `purged`, and restores their sizes and their running checksum.
    fn scan_entries(
        &mut self,
        dir: &Path,
        purged: Option<Position>,
        progress: &Progress,
    ) -> Result<LogEnd, EngineError> {
        let damage = |detail: String| damaged(dir, detail);
        let read_error = EngineError::reading("read the log in", dir);
        let first = self.first_live_index;
        let mut last = purged;
        let mut torn_entry_index = None;
        let mut next = first;
        let mut sizes = VecDeque::new();
        let mut entries = EntryCursor::verifying_from(&self.db, first).map_err(&read_error)?;
        while let Some(read) = entries.next().map_err(&read_error)? {
            let StoredEntry { index, record } = read;
            if index != next {
                return Err(damage(format!("entry {index} where {next} is expected")));
            }
            let Some(record) = record else {
                // Only the very last entry can be cut short by a crash: later writes were never begun. That entry was
                // never acknowledged.
                let more = entries.next().map_err(&read_error)?;
                if more.is_some() {
                    return Err(damage(format!("entry {index} is incomplete")));
                }
                torn_entry_index = Some(index);
                break;
            };
            let has_term_decreased = last.is_some_and(|last| record.at.term < last.term);
            if has_term_decreased {
                return Err(damage(format!("entry {index} is that of {:?}", record.at)));
            }
            last = Some(record.at);
            next += 1;
            sizes.push_back(entry_size(&record));
            progress.advance(1);
        }
        self.chain = entries.chain().unwrap_or(ChecksumChain::START);
        drop(entries);
        self.live_bytes = sizes.iter().map(|size| u64::from(*size)).sum();
        self.entry_sizes = sizes;
        Ok(LogEnd {
            last,
            torn_entry_index,
        })
    }
}

/// The payload of a vote is 8 bytes of node id, and one byte that says whether it is committed.
fn decode_vote(record: &Record) -> io::Result<Vote> {
    let bad = || io::Error::new(io::ErrorKind::InvalidData, "the vote is not a vote");
    if record.kind != RecordKind::Vote || record.payload.len() != 9 {
        return Err(bad());
    }
    let node: [u8; 8] = record.payload[..8].try_into().map_err(|_| bad())?;
    Ok(Vote {
        term: record.at.term,
        node: u64::from_be_bytes(node),
        committed: record.payload[8] != 0,
    })
}
