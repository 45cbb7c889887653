//! The metadata file of a log: vote, commit index, purge marker and last durable entry, in two redundant slots.
//!
//! Both slots hold the same data. Each is written and synced separately, the first before the second. A crash during
//! one write leaves the other slot intact, with either the acknowledged data or the new data. Alternating between the
//! slots would halve the syncs, but a newest slot that was damaged later would then look like an unfinished write, and
//! a vote would be lost silently.
//!
//! The slots are followed by the *tail hint*: the position of the last synced entry. The hint is written after each
//! sync of entries and never synced itself, so it costs nothing; it survives a process crash, but not always a power
//! cut. It is valid only with slots of the same sequence number, and the slots are rewritten before entries are
//! removed. An unreadable hint is ignored.
//!
//! The *chain* is a running checksum over the entries of the log.
//!
//! | offset in a slot | size | what |
//! |---|---|---|
//! | 0 | 4 | magic `RGMT` |
//! | 4 | 1 | format version, 1 |
//! | 5 | 1 | flags: 1 vote, 2 committed, 4 purged, 8 durable, 16 the vote is committed |
//! | 6 | 2 | 0 |
//! | 8 | 8 | sequence number |
//! | 16 | 16 | vote: term, node id |
//! | 32 | 16 | committed: term, index |
//! | 48 | 16 | purged: term, index |
//! | 64 | 24 | durable: term, index, check value of the chain |
//! | 88 | 4 | CRC-32 of bytes 0 to 87 |
//!
//! | offset in the tail hint | size | what |
//! |---|---|---|
//! | 0 | 4 | magic `RGMK` |
//! | 4 | 1 | format version, 1 |
//! | 5 | 3 | 0 |
//! | 8 | 8 | sequence number of the slots |
//! | 16 | 24 | durable: term, index, check value of the chain |
//! | 40 | 4 | CRC-32 of bytes 0 to 39 |

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

use crate::durable::{self, mark_sync_failure};
use crate::error::EngineError;
use crate::record::Position;
use crate::vote::Vote;
use crate::{failpoint, metrics};

/// Maximum time by which the durable marker and the commit index may lag.
pub(crate) const META_SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Name of the file.
pub(crate) const FILE: &str = "meta";
/// The slots lie in different blocks, so that no write touches both.
const SLOT_DISTANCE_BYTES: usize = 4096;
const SLOT_BYTES: usize = 92;
const CRC_AT: usize = 88;
const MAGIC: [u8; 4] = *b"RGMT";
const HINT_AT: usize = 2 * SLOT_DISTANCE_BYTES;
const HINT_BYTES: usize = 44;
const HINT_CRC_AT: usize = 40;
const HINT_MAGIC: [u8; 4] = *b"RGMK";
const VERSION: u8 = 1;

// The flags of a slot.
const HAS_VOTE: u8 = 1;
const HAS_COMMITTED: u8 = 2;
const HAS_PURGED: u8 = 4;
const HAS_DURABLE: u8 = 8;
const VOTE_IS_COMMITTED: u8 = 16;

/// The contents of the metadata file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Meta {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<Position>,
    pub(crate) purged: Option<Position>,
    /// An entry that was durable when this was written; entries up to it may never be cut.
    pub(crate) durable: Option<DurableEntry>,
}

/// An entry that is certainly on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DurableEntry {
    pub(crate) at: Position,
    /// The running checksum after it; 0 for engines without one.
    pub(crate) chain: u64,
}

/// The open file.
pub(crate) struct MetaFile {
    file: File,
    sequence: u64,
    has_tail_hint: bool,
}

impl MetaFile {
    /// Makes the file of an empty log.
    pub(crate) fn create(dir: &Path) -> Result<Self, EngineError> {
        let path = dir.join(FILE);
        let temporary_path = dir.join("meta.new");
        let mut bytes = vec![0; 3 * SLOT_DISTANCE_BYTES];
        let slot = encode_slot(1, &Meta::default());
        for at in [0, SLOT_DISTANCE_BYTES] {
            bytes[at..at + SLOT_BYTES].copy_from_slice(&slot);
        }
        let write = || -> io::Result<File> {
            let file = File::options()
                .read(true)
                .write(true)
                .create(true)
                .truncate(true)
                .open(&temporary_path)?;
            file.write_all_at(&bytes, 0)?;
            mark_sync_failure(durable::sync_all(&file))?;
            failpoint!("meta.create.synced");
            std::fs::rename(&temporary_path, &path)?;
            failpoint!("meta.create.renamed");
            mark_sync_failure(durable::sync_all(&File::open(dir)?))?;
            Ok(file)
        };
        let file = write().map_err(EngineError::io("make", &path))?;
        Ok(Self {
            file,
            sequence: 1,
            has_tail_hint: false,
        })
    }

    /// Reads the file; a slot that a crash or a fault spoilt is repaired from the other. `None`
    /// when there is no file.
    pub(crate) fn open(dir: &Path) -> Result<Option<(Self, Meta)>, EngineError> {
        let path = dir.join(FILE);
        let bytes = match std::fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(EngineError::io("read", path)(error)),
        };
        let damaged = |detail: String| EngineError::Damaged {
            path: path.clone(),
            detail,
        };
        let slots = [0, SLOT_DISTANCE_BYTES]
            .map(|at| decode_slot(bytes.get(at..at + SLOT_BYTES).unwrap_or_default()));
        let NewestSlot {
            sequence,
            mut meta,
            slot_to_repair,
        } = newest_slot(&slots).map_err(damaged)?;
        let file = File::options()
            .read(true)
            .write(true)
            .open(&path)
            .map_err(EngineError::io("open", &path))?;
        let mut meta_file = Self {
            file,
            sequence,
            has_tail_hint: false,
        };
        if let Some(slot_to_repair) = slot_to_repair {
            tracing::warn!(
                path = %path.display(),
                slot = slot_to_repair,
                "metadata slot is incomplete or damaged; repaired from the other slot"
            );
            metrics::count_repair("meta");
            meta_file
                .write_slot(slot_to_repair, &meta)
                .map_err(EngineError::io("repair", &path))?;
        }
        let hint = decode_tail_hint(bytes.get(HINT_AT..).unwrap_or_default(), sequence);
        if let Some(hint) = hint
            && meta
                .durable
                .is_none_or(|durable| durable.at.index <= hint.at.index)
        {
            meta.durable = Some(hint);
            meta_file.has_tail_hint = true;
        }
        Ok(Some((meta_file, meta)))
    }

    /// Records an entry as durable, for the next open after a process crash. Neither it nor an earlier entry may be
    /// removed before the next [`Self::save`].
    pub(crate) fn write_tail_hint(&mut self, durable: &DurableEntry) -> io::Result<()> {
        self.has_tail_hint = true;
        let hint = encode_tail_hint(self.sequence, durable);
        self.file.write_all_at(&hint, HINT_AT as u64)
    }

    /// Whether a tail hint was written since the last save. If so, the slots must be saved before entries are removed.
    pub(crate) fn has_tail_hint(&self) -> bool {
        self.has_tail_hint
    }

    /// Whether nothing was ever saved.
    pub(crate) fn is_new(&self) -> bool {
        self.sequence == 1
    }

    /// Replaces the file's content; durable on return.
    pub(crate) fn save(&mut self, meta: &Meta) -> io::Result<()> {
        self.sequence += 1;
        self.write_slot(0, meta)?;
        self.write_slot(1, meta)?;
        self.has_tail_hint = false;
        Ok(())
    }

    fn write_slot(&mut self, slot: usize, meta: &Meta) -> io::Result<()> {
        let at = (slot * SLOT_DISTANCE_BYTES) as u64;
        failpoint!("meta.slot.write");
        self.file
            .write_all_at(&encode_slot(self.sequence, meta), at)?;
        failpoint!("meta.slot.written");
        mark_sync_failure(durable::sync_data(&self.file))?;
        failpoint!("meta.slot.synced");
        Ok(())
    }
}

/// The decoded content of one slot.
#[derive(Clone, Copy, PartialEq)]
struct Slot {
    sequence: u64,
    meta: Meta,
}

/// The content of the slot that is in force.
struct NewestSlot {
    sequence: u64,
    meta: Meta,
    /// The number of the other slot, if that slot is outdated or unreadable.
    slot_to_repair: Option<usize>,
}

/// Chooses between the two decoded slots. The error describes the damage to the file.
fn newest_slot(slots: &[Result<Slot, SlotError>; 2]) -> Result<NewestSlot, String> {
    let (Slot { sequence, meta }, slot_to_repair) = match slots {
        [Ok(first), Ok(second)] if first == second => (*first, None),
        // The first slot is written first, so a crash can leave the second slot behind by one save.
        [Ok(first), Ok(second)] if first.sequence == second.sequence + 1 => (*first, Some(1)),
        [Ok(first), Ok(second)] => {
            return Err(format!(
                "its slots with sequence numbers {} and {} contradict each other",
                first.sequence, second.sequence
            ));
        }
        [Ok(first), Err(_)] => (*first, Some(1)),
        [Err(_), Ok(second)] => (*second, Some(0)),
        [Err(first), Err(second)] => {
            return Err(format!(
                "both of its slots are unreadable: {first}; {second}"
            ));
        }
    };
    Ok(NewestSlot {
        sequence,
        meta,
        slot_to_repair,
    })
}

fn encode_slot(sequence: u64, meta: &Meta) -> [u8; SLOT_BYTES] {
    let mut out = [0; SLOT_BYTES];
    let mut flags = 0;
    let mut put = |at: usize, value: u64| out[at..at + 8].copy_from_slice(&value.to_be_bytes());
    put(8, sequence);
    if let Some(vote) = &meta.vote {
        flags |= HAS_VOTE;
        if vote.committed {
            flags |= VOTE_IS_COMMITTED;
        }
        put(16, vote.term);
        put(24, vote.node);
    }
    let durable = meta.durable.map(|durable| durable.at);
    for (flag, at, position) in [
        (HAS_COMMITTED, 32, meta.committed),
        (HAS_PURGED, 48, meta.purged),
        (HAS_DURABLE, 64, durable),
    ] {
        if let Some(position) = position {
            flags |= flag;
            put(at, position.term);
            put(at + 8, position.index);
        }
    }
    put(80, meta.durable.map_or(0, |durable| durable.chain));
    out[..4].copy_from_slice(&MAGIC);
    out[4] = VERSION;
    out[5] = flags;
    let crc = crc32fast::hash(&out[..CRC_AT]);
    out[CRC_AT..].copy_from_slice(&crc.to_be_bytes());
    out
}

/// The reason that a slot is unreadable.
#[derive(Debug, PartialEq, thiserror::Error)]
enum SlotError {
    #[error("{0} bytes instead of {SLOT_BYTES}")]
    Short(usize),
    #[error("it does not begin like a slot")]
    Magic,
    #[error("its checksum does not match")]
    Checksum,
    #[error("it was written in format {0}, this program reads format {VERSION}")]
    Version(u8),
}

fn decode_slot(slot: &[u8]) -> Result<Slot, SlotError> {
    if slot.len() < SLOT_BYTES {
        return Err(SlotError::Short(slot.len()));
    }
    if slot[..4] != MAGIC {
        return Err(SlotError::Magic);
    }
    if crc32fast::hash(&slot[..CRC_AT]).to_be_bytes() != slot[CRC_AT..SLOT_BYTES] {
        return Err(SlotError::Checksum);
    }
    if slot[4] != VERSION {
        return Err(SlotError::Version(slot[4]));
    }
    let has = |flag: u8| slot[5] & flag != 0;
    let position = |flag: u8, at: usize| {
        has(flag).then(|| Position {
            term: u64_at(slot, at),
            index: u64_at(slot, at + 8),
        })
    };
    Ok(Slot {
        sequence: u64_at(slot, 8),
        meta: Meta {
            vote: has(HAS_VOTE).then(|| Vote {
                term: u64_at(slot, 16),
                node: u64_at(slot, 24),
                committed: has(VOTE_IS_COMMITTED),
            }),
            committed: position(HAS_COMMITTED, 32),
            purged: position(HAS_PURGED, 48),
            durable: position(HAS_DURABLE, 64).map(|at| DurableEntry {
                at,
                chain: u64_at(slot, 80),
            }),
        },
    })
}

fn encode_tail_hint(sequence: u64, durable: &DurableEntry) -> [u8; HINT_BYTES] {
    let mut out = [0; HINT_BYTES];
    out[..4].copy_from_slice(&HINT_MAGIC);
    out[4] = VERSION;
    let DurableEntry { at, chain } = durable;
    for (nth, value) in [sequence, at.term, at.index, *chain]
        .into_iter()
        .enumerate()
    {
        out[8 + 8 * nth..16 + 8 * nth].copy_from_slice(&value.to_be_bytes());
    }
    let crc = crc32fast::hash(&out[..HINT_CRC_AT]);
    out[HINT_CRC_AT..].copy_from_slice(&crc.to_be_bytes());
    out
}

/// The tail hint in `bytes`, if it belongs to the slots with this sequence number.
fn decode_tail_hint(bytes: &[u8], sequence: u64) -> Option<DurableEntry> {
    let hint = bytes.get(..HINT_BYTES)?;
    let crc = crc32fast::hash(&hint[..HINT_CRC_AT]).to_be_bytes();
    let is_intact = hint[..4] == HINT_MAGIC && hint[4] == VERSION && hint[HINT_CRC_AT..] == crc;
    (is_intact && u64_at(hint, 8) == sequence).then(|| DurableEntry {
        at: Position {
            term: u64_at(hint, 16),
            index: u64_at(hint, 24),
        },
        chain: u64_at(hint, 32),
    })
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut raw = [0; 8];
    raw.copy_from_slice(&bytes[at..at + 8]);
    u64::from_be_bytes(raw)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meta(term: u64) -> Meta {
        let at = |index| Position { term, index };
        Meta {
            vote: Some(Vote::new_committed(term, 2)),
            committed: Some(at(30)),
            purged: Some(at(10)),
            durable: Some(DurableEntry {
                at: at(40),
                chain: 99,
            }),
        }
    }

    fn open(dir: &Path) -> Meta {
        MetaFile::open(dir).expect("readable").expect("there").1
    }

    #[test]
    fn what_was_saved_is_read_again() {
        let dir = tempfile::tempdir().expect("temporary directory");
        assert!(MetaFile::open(dir.path()).expect("readable").is_none());
        let mut file = MetaFile::create(dir.path()).expect("made");
        assert_eq!(open(dir.path()), Meta::default());
        file.save(&meta(3)).expect("saved");
        assert_eq!(open(dir.path()), meta(3));
    }

    /// Computed by hand from the table above.
    #[test]
    fn a_slot_on_disk_is_as_documented() {
        let slot = encode_slot(5, &meta(3));
        let digits: Vec<String> = slot.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(
            digits.concat(),
            "52474d54011f0000000000000000000500000000000000030000000000000002000000000000\
             0003000000000000001e0000000000000003000000000000000a000000000000000300000000\
             00000028000000000000006352f814c4"
        );
    }

    #[test]
    fn a_tail_hint_counts_until_the_slots_are_written_again() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut file = MetaFile::create(dir.path()).expect("made");
        file.save(&meta(3)).expect("saved");
        let hint = DurableEntry {
            at: Position { term: 3, index: 41 },
            chain: 7,
        };
        file.write_tail_hint(&hint).expect("marked");
        assert!(file.has_tail_hint());
        let with_hint = Meta {
            durable: Some(hint),
            ..meta(3)
        };
        assert_eq!(open(dir.path()), with_hint);
        let path = dir.path().join(FILE);
        let good = std::fs::read(&path).expect("readable");
        for at in HINT_AT..HINT_AT + HINT_BYTES {
            let mut corrupt = good.clone();
            corrupt[at] ^= 1 << (at % 8);
            std::fs::write(&path, &corrupt).expect("writable");
            let found = open(dir.path());
            // What lies between its fields belongs to the checksum as well.
            assert_eq!(found, meta(3), "byte {at}");
        }
        // A file from before there were tail hints.
        std::fs::write(&path, &good[..HINT_AT]).expect("writable");
        assert_eq!(open(dir.path()), meta(3));
        std::fs::write(&path, &good).expect("writable");
        let (mut file, found) = MetaFile::open(dir.path())
            .expect("readable")
            .expect("there");
        assert!(file.has_tail_hint());
        file.save(&meta(3)).expect("saved");
        assert_eq!(open(dir.path()), meta(3));
        assert_eq!(found, with_hint);
    }

    #[test]
    fn any_flipped_bit_is_repaired_with_nothing_forgotten() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let mut file = MetaFile::create(dir.path()).expect("made");
        file.save(&meta(3)).expect("saved");
        file.save(&meta(4)).expect("saved");
        let path = dir.path().join(FILE);
        let good = std::fs::read(&path).expect("readable");
        for at in (0..SLOT_BYTES).chain(SLOT_DISTANCE_BYTES..SLOT_DISTANCE_BYTES + SLOT_BYTES) {
            let mut corrupt = good.clone();
            corrupt[at] ^= 1 << (at % 8);
            std::fs::write(&path, &corrupt).expect("writable");
            assert_eq!(open(dir.path()), meta(4), "byte {at}");
            assert_eq!(std::fs::read(&path).expect("readable"), good, "byte {at}");
        }
    }

    #[test]
    fn a_write_that_a_crash_stopped_leaves_the_old_or_the_new() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join(FILE);
        let mut file = MetaFile::create(dir.path()).expect("made");
        file.save(&meta(3)).expect("saved");
        let old = std::fs::read(&path).expect("readable");
        file.save(&meta(4)).expect("saved");
        let new = std::fs::read(&path).expect("readable");
        for cut in 0..old.len() {
            let mixed = [&new[..cut], &old[cut..]].concat();
            std::fs::write(&path, mixed).expect("writable");
            let read = open(dir.path());
            assert!(read == meta(3) || read == meta(4), "cut at {cut}");
            assert!(cut < SLOT_BYTES || read == meta(4), "cut at {cut}");
            if cut == SLOT_BYTES + 1 {
                break;
            }
        }
    }

    #[test]
    fn slots_that_contradict_each_other_or_are_both_bad_are_damage() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let path = dir.path().join(FILE);
        let mut file = MetaFile::create(dir.path()).expect("made");
        let stale = std::fs::read(&path).expect("readable");
        file.save(&meta(3)).expect("saved");
        file.save(&meta(4)).expect("saved");
        let good = std::fs::read(&path).expect("readable");
        let refused = |bytes: Vec<u8>| {
            std::fs::write(&path, bytes).expect("writable");
            match MetaFile::open(dir.path()) {
                Err(error) => error.to_string(),
                Ok(_) => panic!("it was accepted"),
            }
        };
        let mixed = [&good[..SLOT_DISTANCE_BYTES], &stale[SLOT_DISTANCE_BYTES..]].concat();
        assert!(refused(mixed).contains("contradict"));
        let mut corrupt = good;
        corrupt[20] ^= 1;
        corrupt[SLOT_DISTANCE_BYTES + 20] ^= 1;
        assert!(refused(corrupt).contains("both"));
        assert!(refused(Vec::new()).contains("both"));
    }
}
