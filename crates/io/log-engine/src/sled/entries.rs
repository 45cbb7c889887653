//! The layout of log entries as keys and values in sled.
//!
//! sled has a high overhead for each key. So small entries that are synced together share one value, under the index
//! of the first; only a large entry is split into pieces.
//!
//! The *chain* is a running checksum over all entries. Each value begins with a *link record*, which holds the chain up
//! to the previous entry. If the log was truncated and rewritten, a value left over from before is intact in itself, but
//! breaks the chain. Values written by older versions have no link record.

use std::io;

use bytes::Bytes;
use sled::{Db, IVec};

use crate::checksum_chain::ChecksumChain;
use crate::error::damaged;
use crate::record::{HEADER_BYTES, Position, Record, RecordKind};

/// First byte of the keys of entries.
const ENTRY_KEY_PREFIX: u8 = 1;
/// The position in a key of the log index, which follows the prefix.
const INDEX_OFFSET: usize = 1;
/// The position in a key of the number of the piece, which follows the index.
const PIECE_OFFSET: usize = INDEX_OFFSET + size_of::<u64>();
const KEY_BYTES: usize = PIECE_OFFSET + size_of::<u16>();
/// Size of the link record at the start of a value.
pub(super) const LINK_BYTES: usize = HEADER_BYTES + 8;

/// Returns the key of a value: the byte `ENTRY_KEY_PREFIX`, the index (8 bytes) and the number of the piece (2 bytes).
pub(super) fn entry_key(index: u64, piece: u16) -> [u8; KEY_BYTES] {
    let mut key = [ENTRY_KEY_PREFIX; KEY_BYTES];
    key[INDEX_OFFSET..PIECE_OFFSET].copy_from_slice(&index.to_be_bytes());
    key[PIECE_OFFSET..].copy_from_slice(&piece.to_be_bytes());
    key
}

pub(super) fn index_in_key(key: &[u8]) -> Option<u64> {
    if key.len() != KEY_BYTES || key[0] != ENTRY_KEY_PREFIX {
        return None;
    }
    Some(u64::from_be_bytes(
        key[INDEX_OFFSET..PIECE_OFFSET].try_into().ok()?,
    ))
}

fn piece_in_key(key: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(
        key.get(PIECE_OFFSET..KEY_BYTES)?.try_into().ok()?,
    ))
}

/// Returns the index of the first entry in the value that holds entry `index`. If that entry is missing, uses the
/// preceding value, or else returns `index` itself.
pub(super) fn first_index_in_value(db: &Db, index: u64) -> io::Result<u64> {
    let upto = ..=entry_key(index, u16::MAX);
    let last = db.range::<[u8; KEY_BYTES], _>(upto).keys().next_back();
    let last = last.transpose().map_err(sled_error)?;
    Ok(last.and_then(|key| index_in_key(&key)).unwrap_or(index))
}

/// Creates the link record that precedes the entries of a value; `first` is its first entry.
pub(super) fn link_record(first: Position, before: ChecksumChain) -> Record {
    Record {
        kind: RecordKind::Chain,
        at: first,
        payload: Bytes::copy_from_slice(&before.0.to_be_bytes()),
    }
}

/// An entry that an [`EntryCursor`] has read.
pub(super) struct StoredEntry {
    pub(super) index: u64,
    /// `None` if pieces of the entry are missing.
    pub(super) record: Option<Record>,
}

/// Reads entries out of their values, or puts them together from their pieces.
pub(super) struct EntryCursor {
    values: std::iter::Peekable<sled::Iter>,
    /// Index of the first entry that is wanted.
    first: u64,
    /// The value that is being read.
    value: IVec,
    /// The offset of the next entry in `value`.
    offset: usize,
    /// The index of that entry.
    index: u64,
    /// The preceding checksum, as stored in the value.
    chain_before_value: Option<ChecksumChain>,
    /// The running checksum after the last entry read, if known.
    chain: Option<ChecksumChain>,
    /// Whether the checksum chain between values is verified.
    verifies_chain: bool,
}

impl EntryCursor {
    /// Creates a cursor over the entries from index `first` on.
    pub(super) fn starting_at(db: &Db, first: u64) -> io::Result<Self> {
        let from = first_index_in_value(db, first)?;
        Ok(Self {
            values: db.range(entry_key(from, 0)..).peekable(),
            first,
            value: IVec::default(),
            offset: 0,
            index: 0,
            chain_before_value: None,
            chain: None,
            verifies_chain: false,
        })
    }

    /// Creates a cursor that also verifies the checksum chain between entries. Only for the writer: values replaced
    /// concurrently would break the chain.
    pub(super) fn verifying_from(db: &Db, first: u64) -> io::Result<Self> {
        let entries = Self::starting_at(db, first)?;
        Ok(Self {
            verifies_chain: true,
            ..entries
        })
    }

    /// Returns the preceding checksum stored in the value of the last entry read.
    pub(super) fn chain_before_value(&self) -> Option<ChecksumChain> {
        self.chain_before_value
    }

    /// The running checksum after the last entry read.
    pub(super) fn chain(&self) -> Option<ChecksumChain> {
        self.chain
    }

    /// Returns the next entry, or `None` at the end of the log.
    pub(super) fn next(&mut self) -> io::Result<Option<StoredEntry>> {
        loop {
            let read = if self.offset < self.value.len() {
                Some(self.next_in_value()?)
            } else {
                self.next_value()?
            };
            match read {
                // Skip earlier entries that are packed into the same value.
                Some(entry) if entry.index < self.first => {}
                read => return Ok(read),
            }
        }
    }

    fn next_in_value(&mut self) -> io::Result<StoredEntry> {
        let index = self.index;
        let rest = &self.value[self.offset..];
        let needed_bytes =
            Record::size_from_header(rest).map_err(|e| damaged(format!("entry {index}"), e))?;
        let bytes = rest.get(..needed_bytes).unwrap_or(rest);
        let record = decode(index, bytes)?;
        self.chain = self.chain_after(bytes);
        self.offset += needed_bytes;
        self.index += 1;
        Ok(StoredEntry {
            index,
            record: Some(record),
        })
    }

    /// Moves to the next value, and reads its first entry.
    fn next_value(&mut self) -> io::Result<Option<StoredEntry>> {
        let Some(first) = self.values.next() else {
            return Ok(None);
        };
        let (key, value) = first.map_err(sled_error)?;
        let (Some(index), Some(0)) = (index_in_key(&key), piece_in_key(&key)) else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("key {key:?} begins no entry"),
            ));
        };
        let entries_offset = self.read_link(index, &value)?;
        let needed_bytes = Record::size_from_header(&value[entries_offset..])
            .map_err(|e| damaged(format!("entry {index}"), e))?;
        let is_in_one_piece = entries_offset + needed_bytes <= value.len();
        if is_in_one_piece {
            self.value = value;
            self.offset = entries_offset;
            self.index = index;
            return self.next_in_value().map(Some);
        }
        let record = self.read_split_entry(index, &value[entries_offset..], needed_bytes)?;
        Ok(Some(StoredEntry { index, record }))
    }

    /// Reads an entry that spans several values; `None` if pieces are missing.
    fn read_split_entry(
        &mut self,
        index: u64,
        first_piece: &[u8],
        needed_bytes: usize,
    ) -> io::Result<Option<Record>> {
        let bytes = self.join_pieces(index, first_piece)?;
        if bytes.len() < needed_bytes {
            self.chain = None;
            return Ok(None);
        }
        let record = decode(index, &bytes)?;
        self.chain = self.chain_after(&bytes);
        Ok(Some(record))
    }

    fn chain_after(&self, encoded_entry: &[u8]) -> Option<ChecksumChain> {
        Some(self.chain?.extended_with(&encoded_entry[..HEADER_BYTES]))
    }

    /// The bytes of an entry that is larger than one value: `first_piece` and those after it, until one is missing.
    fn join_pieces(&mut self, index: u64, first_piece: &[u8]) -> io::Result<Vec<u8>> {
        let mut bytes = first_piece.to_vec();
        for piece in 1..=u16::MAX {
            let wanted_key = entry_key(index, piece);
            // A piece that cannot be read is not a missing one.
            let next = self
                .values
                .next_if(|item| !matches!(item, Ok((key, _)) if key[..] != wanted_key[..]));
            let Some(next) = next else { break };
            let (_, value) = next.map_err(sled_error)?;
            bytes.extend_from_slice(&value);
        }
        Ok(bytes)
    }

    /// Reads the checksum in the link record of a value, and continues the chain from it. Returns the offset of its entries.
    fn read_link(&mut self, index: u64, value: &[u8]) -> io::Result<usize> {
        let has_link_record = Record::claimed_kind(value) == Some(RecordKind::Chain);
        self.chain_before_value = None;
        if has_link_record {
            self.chain_before_value = decode_link(index, value)?;
        }
        let breaks_chain = self.chain.is_some() && self.chain_before_value != self.chain;
        if self.verifies_chain && breaks_chain {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("entry {index} does not continue the entries before it"),
            ));
        }
        self.chain = self.chain_before_value;
        Ok(if has_link_record { LINK_BYTES } else { 0 })
    }
}

/// The checksum in the link record of the value that begins with entry `index`.
fn decode_link(index: u64, value: &[u8]) -> io::Result<Option<ChecksumChain>> {
    let bytes = value.get(..LINK_BYTES).unwrap_or(value);
    let link =
        Record::decode(bytes).map_err(|e| damaged(format!("what entry {index} continues"), e))?;
    if link.at.index != index {
        return Err(wrong_entry_error(index, link.at));
    }
    let before = <[u8; 8]>::try_from(&link.payload[..]).ok();
    Ok(before.map(|before| ChecksumChain(u64::from_be_bytes(before))))
}

/// The record of entry `index`.
fn decode(index: u64, bytes: &[u8]) -> io::Result<Record> {
    let record = Record::decode(bytes).map_err(|e| damaged(format!("entry {index}"), e))?;
    if record.at.index != index || !record.kind.is_entry() {
        return Err(wrong_entry_error(index, record.at));
    }
    Ok(record)
}

fn wrong_entry_error(index: u64, at: Position) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("entry {index} is that of {at:?}"),
    )
}

/// Converts a sled error to an I/O error.
pub(super) fn sled_error(error: sled::Error) -> io::Error {
    match error {
        sled::Error::Io(error) => error,
        other => io::Error::new(io::ErrorKind::InvalidData, other.to_string()),
    }
}
