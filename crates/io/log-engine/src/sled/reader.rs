//! The reader of a sled log, which runs concurrently with the writer.

use std::io;
use std::ops::Range;
use std::sync::{Arc, RwLock};

use sled::Db;

use super::entries::{EntryCursor, StoredEntry};
use crate::engine::LogRead;
use crate::record::Record;

/// The active database, shared with readers and replaced by a rebuild.
pub(super) type SharedDb = Arc<RwLock<Db>>;

/// Reads from any thread.
pub(super) struct SledReader(pub(super) SharedDb);

impl LogRead for SledReader {
    fn read(&self, range: Range<u64>, bytes_max: usize) -> io::Result<Vec<Record>> {
        let mut records = Vec::new();
        let mut bytes = 0;
        // If a rebuild replaces the database, the old one stays open until this read ends.
        let db = self.0.read().unwrap_or_else(|e| e.into_inner()).clone();
        let mut entries = EntryCursor::starting_at(&db, range.start)?;
        while let Some(StoredEntry { index, record }) = entries.next()? {
            if index >= range.end {
                break;
            }
            let Some(record) = record else {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("entry {index} is incomplete"),
                ));
            };
            bytes += record.payload.len();
            if bytes > bytes_max && !records.is_empty() {
                break;
            }
            records.push(record);
        }
        Ok(records)
    }
}
