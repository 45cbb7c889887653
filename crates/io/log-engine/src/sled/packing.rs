//! The conversion of log entries into sled values with at most `PIECE_BYTES_MAX` (2 KiB) of entries each.
//!
//! Small entries are *packed*: three of 600 bytes share one value, and a fourth begins the next. An entry of 5 KiB is
//! split into three *pieces*. A packed value or first piece begins with a *link*, which holds `chain`, the running
//! checksum of all earlier entries. The values are added to the *step*, the writes that the next sync makes durable.

use std::io;

use super::entries::{EntryCursor, entry_key, first_index_in_value, link_record};
use super::{PIECE_BYTES_MAX, SledEngine};
use crate::checksum_chain::ChecksumChain;
use crate::engine::LogEngine as _;
use crate::record::Record;

/// The small entries that are being packed into one value.
pub(super) struct PackedEntries {
    value: Vec<u8>,
    /// The size of `value` without its link.
    entry_bytes: usize,
    first_index: u64,
}

impl PackedEntries {
    pub(super) fn new() -> Self {
        Self {
            value: Vec::with_capacity(PIECE_BYTES_MAX),
            entry_bytes: 0,
            first_index: 0,
        }
    }
}

impl SledEngine {
    /// Adds entries to the step. Also rewrites the entries that remain of a truncated value.
    pub(super) fn put_entries(&mut self, records: &[Record]) -> io::Result<()> {
        for record in records {
            let bytes = record.encoded_bytes();
            if self.packed.entry_bytes + bytes > PIECE_BYTES_MAX {
                self.put_packed_value()?;
            }
            if bytes <= PIECE_BYTES_MAX {
                self.pack_small_entry(record);
            } else {
                self.put_large_entry(record)?;
            }
        }
        Ok(())
    }

    fn pack_small_entry(&mut self, record: &Record) {
        if self.packed.value.is_empty() {
            self.packed.first_index = record.at.index;
            link_record(record.at, self.chain).encode_to(&mut self.packed.value);
        }
        let start = self.packed.value.len();
        record.encode_to(&mut self.packed.value);
        self.packed.entry_bytes += record.encoded_bytes();
        self.chain = self.chain_after(&self.packed.value[start..]);
    }

    /// Adds the packed value to the step, and starts a new one.
    pub(super) fn put_packed_value(&mut self) -> io::Result<()> {
        if self.packed.value.is_empty() {
            return Ok(());
        }
        let mut packed_value = std::mem::take(&mut self.packed.value);
        self.put(&entry_key(self.packed.first_index, 0), &packed_value)?;
        // The buffer is put back to reuse its allocation.
        packed_value.clear();
        self.packed.value = packed_value;
        self.packed.entry_bytes = 0;
        Ok(())
    }

    /// Splits an entry into pieces. Only the first piece begins with the link record.
    fn put_large_entry(&mut self, record: &Record) -> io::Result<()> {
        let mut value = link_record(record.at, self.chain).encode();
        let encoded = record.encode();
        self.chain = self.chain_after(&encoded);
        for (piece, part) in encoded.chunks(PIECE_BYTES_MAX).enumerate() {
            let piece = u16::try_from(piece)
                .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "entry too large"))?;
            value.extend_from_slice(part);
            self.put(&entry_key(record.at.index, piece), &value)?;
            value.clear();
        }
        Ok(())
    }

    /// Completes the removal of the entries from `index` on. The caller has removed all values that begin at or after
    /// `index`, but the value that is now the last may still contain such entries. For example, if it packs the entries
    /// 5 to 9 and `index` is 8, it is overwritten with 5 to 7.
    ///
    /// Also resets the running checksum to what it was after the last remaining entry.
    pub(super) fn truncate_last_value(&mut self, index: u64) -> io::Result<()> {
        let from = first_index_in_value(&self.db, index)?;
        let mut last_value = EntryCursor::starting_at(&self.db, from)?;
        let mut remaining = Vec::new();
        while let Some(entry) = last_value.next()?
            && entry.index < index
            && let Some(record) = entry.record
        {
            remaining.push(record);
        }
        self.chain = last_value
            .chain_before_value()
            .unwrap_or(ChecksumChain::START);
        // `remaining` holds either small entries of one packed value, or a single large entry. The size distinguishes
        // them: packed entries never exceed `PIECE_BYTES_MAX` together, and a large entry always does.
        let is_packed =
            remaining.iter().map(Record::encoded_bytes).sum::<usize>() <= PIECE_BYTES_MAX;
        if is_packed {
            self.put_entries(&remaining)?;
            return self.sync();
        }
        // The last remaining entry is a large one in pieces. It stays as it is, and only the checksum is recomputed.
        for record in remaining {
            self.chain = self.chain_after(&record.encode());
        }
        Ok(())
    }
}
