//! The checkpoint log file: recovery, appending and compaction.
//!
//! The file is a *preface* followed by *frames*. The preface holds the *epoch*, the id that the log got when it was
//! created. A frame is one batch of records with a checksum. A *rewrite* compacts the log to a single snapshot record.
//!
//! A crash can leave the last frame incomplete; recovery cuts off such a *torn tail*. Each frame notes how much of the
//! file was synced before it, so damage to an earlier frame is told apart and reported as an error.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use regency_agent_core::{DurableState, Record};
use regency_agent_stored::{CheckpointError, VERSION};
use regency_types::AgentEpoch;

use crate::os::files;

use super::frame::{self, HEADER_BYTES, Header};
use super::preallocation::Preallocation;

/// First bytes of the file.
const MAGIC: &[u8; 8] = b"RGNCYAG\x01";

/// This release, as its checkpoints name it.
const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// Bytes before the first frame: [`MAGIC`], the epoch (16), a checksum of both (4).
const PREFACE_BYTES: usize = MAGIC.len() + 16 + 4;

/// The log is compacted when it is longer than this many times its last snapshot…
const GROWTH_MAX: u64 = 4;
/// …and longer than this, in bytes.
const REWRITE_BYTES_MIN: u64 = 1024 * 1024;
/// The number of further bytes after which a compaction that found the disk full is retried.
const REWRITE_AGAIN_BYTES: u64 = 128 * 1024;

/// The reason that the log cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    /// The operating system refused.
    #[error("cannot use the checkpoints in {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The file is something else.
    #[error(
        "{} is not a checkpoint log of this program. Restore the file, or move it away: the agent \
         then kills the tasks it finds and joins under a new id",
        path.display()
    )]
    NotALog {
        /// The file.
        path: PathBuf,
    },
    /// Something that had been synced cannot be read back.
    #[error(
        "the checkpoints in {} are damaged at byte {offset}: {description}; what this agent runs can \
         not be known from them. Restore the file, or move it away: the agent then kills the \
         tasks it finds and joins under a new id",
        path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The offset of the damage.
        offset: u64,
        /// A description of the damage.
        description: String,
    },
    /// Written in a form that this program does not read.
    #[error(
        "the checkpoints in {} were written by {}, in version {version} of their form; this is \
         release {RELEASE}, which reads up to version {VERSION}. Start the release that wrote them, \
         or a later one; nothing was changed",
        path.display(),
        release.as_ref().map_or("another release".to_owned(), |release| format!("release {release}"))
    )]
    Version {
        /// The file.
        path: PathBuf,
        /// The format version.
        version: u32,
        /// The release that wrote the records, if they name it.
        release: Option<String>,
    },
}

/// The reason that a batch is not durable. Unless the disk is full, the content of the file is no longer known, and
/// the log must be rewritten.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WriteError {
    /// There is no space for it. The log is as it was.
    #[error("no space for the checkpoints in {}", path.display())]
    Full {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The operating system refused.
    #[error("cannot write the checkpoints in {}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A batch beyond the bound of a frame.
    #[error("a checkpoint of {bytes} bytes is larger than allowed")]
    TooLarge {
        /// Its size.
        bytes: usize,
    },
}

/// The incomplete bytes that were cut off the end of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TornTail {
    /// The end of the readable part.
    pub offset: u64,
    /// The number of bytes after the readable part.
    pub bytes: u64,
}

/// An opened log, with the state that was read from it.
#[derive(Debug)]
pub(crate) struct RecoveredLog {
    /// Ready to append.
    pub log: Log,
    /// Identity of the log. It is in the log itself, so that neither is ever found without the
    /// other.
    pub epoch: AgentEpoch,
    /// The state that results from applying all of the log's records.
    pub durable: DurableState,
    /// The tail that was cut off, if the last write was incomplete.
    pub torn: Option<TornTail>,
}

/// An open checkpoint log.
#[derive(Debug)]
pub(crate) struct Log {
    path: PathBuf,
    epoch: AgentEpoch,
    file: File,
    /// Length of the file, all of it synced.
    synced: u64,
    /// Length of the file when it was last rewritten.
    snapshot_bytes: u64,
    /// Whether some records have the format of an earlier release.
    outdated: bool,
    /// The length in bytes up to which growth causes no rewrite.
    rewrite_threshold: u64,
    /// The disk space that is reserved beyond the end of the file.
    preallocation: Preallocation,
}

impl Log {
    /// Opens the log at `path`; when there is none, makes an empty one of the epoch `new_epoch`.
    ///
    /// # Errors
    /// When the file cannot be used, or what it had synced cannot be read back.
    pub(crate) fn open(path: &Path, new_epoch: AgentEpoch) -> Result<RecoveredLog, OpenError> {
        let io_error = |source| OpenError::Io {
            path: path.to_owned(),
            source,
        };
        let (scan, file_bytes) = match std::fs::read(path) {
            Ok(bytes) => (scan(path, &bytes)?, bytes.len() as u64),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                files::write_durably(path, &preface(new_epoch)).map_err(io_error)?;
                (Scan::without_frames(new_epoch), PREFACE_BYTES as u64)
            }
            Err(error) => return Err(io_error(error)),
        };
        let file = OpenOptions::new()
            .append(true)
            .open(path)
            .map_err(io_error)?;
        let torn = (scan.end < file_bytes).then(|| TornTail {
            offset: scan.end,
            bytes: file_bytes - scan.end,
        });
        if torn.is_some() {
            file.set_len(scan.end)
                .and_then(|()| file.sync_all())
                .map_err(io_error)?;
        }
        Ok(RecoveredLog {
            epoch: scan.epoch,
            log: Self {
                path: path.to_owned(),
                epoch: scan.epoch,
                file,
                synced: scan.end,
                snapshot_bytes: scan.snapshot_bytes,
                outdated: scan.outdated,
                rewrite_threshold: REWRITE_BYTES_MIN,
                preallocation: Preallocation::default(),
            },
            durable: scan.durable,
            torn,
        })
    }

    /// Makes `records` durable. With a `snapshot`, which includes them, the log is compacted to it; if the disk has no
    /// space for that, they are appended.
    ///
    /// # Errors
    /// When they are not durable. After [`WriteError::Io`] only [`Self::rewrite`] may follow.
    pub(crate) fn write(
        &mut self,
        records: &[Record],
        snapshot: Option<DurableState>,
    ) -> Result<(), WriteError> {
        let Some(snapshot) = snapshot else {
            return self.append(records);
        };
        match self.rewrite(snapshot) {
            Err(WriteError::Full { .. }) => {
                self.rewrite_threshold = self.synced.saturating_add(REWRITE_AGAIN_BYTES);
                self.append(records)
            }
            result => result,
        }
    }

    /// Writes `records` as one unit and returns once they are on the disk.
    ///
    /// # Errors
    /// As [`Self::write`].
    fn append(&mut self, records: &[Record]) -> Result<(), WriteError> {
        let mut bytes = Vec::new();
        encode(&mut bytes, records, self.synced)?;
        let n_bytes = bytes.len() as u64;
        let reservation = self.preallocation.reserve(&self.file, self.synced, n_bytes);
        reservation.map_err(|source| self.disk_full_error(source))?;
        if let Err(error) = self.file.write_all(&bytes) {
            // A partial frame must be cut off before the next append.
            self.preallocation.reset_after_truncation();
            let is_rolled_back =
                files::is_disk_full(&error) && self.file.set_len(self.synced).is_ok();
            return Err(if is_rolled_back {
                self.disk_full_error(error)
            } else {
                self.io_error(error)
            });
        }
        self.file
            .sync_data()
            .map_err(|source| self.io_error(source))?;
        self.synced += n_bytes;
        Ok(())
    }

    /// Whether some of the log has the form of an earlier release.
    #[must_use]
    pub(crate) fn is_outdated(&self) -> bool {
        self.outdated
    }

    /// Whether the log is to be rewritten: it has grown enough, or an earlier release wrote it.
    #[must_use]
    pub(crate) fn wants_rewrite(&self) -> bool {
        let growth_limit = self.snapshot_bytes.saturating_mul(GROWTH_MAX);
        self.outdated || self.synced > self.rewrite_threshold.max(growth_limit)
    }

    /// Replaces the log by one that holds just `durable`.
    ///
    /// # Errors
    /// As [`Self::write`].
    pub(crate) fn rewrite(&mut self, durable: DurableState) -> Result<(), WriteError> {
        let mut bytes = preface(self.epoch);
        let snapshot = Record::Snapshot(Box::new(durable));
        encode(&mut bytes, &[snapshot], PREFACE_BYTES as u64)?;
        if let Err(error) = files::write_temporary(&self.path, &bytes) {
            // The partial file would only waste space.
            let is_removed = match std::fs::remove_file(files::temporary_path(&self.path)) {
                Ok(()) => true,
                // A disk without free inodes refuses even to create the file.
                Err(removal_error) => removal_error.kind() == io::ErrorKind::NotFound,
            };
            return Err(if files::is_disk_full(&error) && is_removed {
                self.disk_full_error(error)
            } else {
                self.io_error(error)
            });
        }
        let file = files::commit_temporary(&self.path)
            .and_then(|()| OpenOptions::new().append(true).open(&self.path))
            .map_err(|source| self.io_error(source))?;
        self.file = file;
        self.preallocation = Preallocation::default();
        self.synced = bytes.len() as u64;
        self.snapshot_bytes = self.synced;
        self.outdated = false;
        self.rewrite_threshold = REWRITE_BYTES_MIN;
        Ok(())
    }

    /// Length of the log in bytes.
    #[must_use]
    pub(crate) fn len_bytes(&self) -> u64 {
        self.synced
    }

    fn disk_full_error(&self, source: io::Error) -> WriteError {
        WriteError::Full {
            path: self.path.clone(),
            source,
        }
    }

    fn io_error(&self, source: io::Error) -> WriteError {
        WriteError::Io {
            path: self.path.clone(),
            source,
        }
    }
}

fn encode(out: &mut Vec<u8>, records: &[Record], synced: u64) -> Result<(), WriteError> {
    let payload = regency_agent_stored::encode(records, RELEASE);
    frame::write(out, &payload, synced).map_err(|bytes| WriteError::TooLarge { bytes })
}

fn preface(epoch: AgentEpoch) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&epoch.to_bytes());
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

/// The epoch of the log that begins with `bytes`; `None` when no log does.
fn read_preface(bytes: &[u8]) -> Option<AgentEpoch> {
    let epoch = AgentEpoch::from_bytes(bytes.get(MAGIC.len()..MAGIC.len() + 16)?)?;
    (bytes.get(..PREFACE_BYTES)? == preface(epoch)).then_some(epoch)
}

/// The result of reading a log.
struct Scan {
    epoch: AgentEpoch,
    durable: DurableState,
    /// The end of the last complete frame.
    end: u64,
    snapshot_bytes: u64,
    outdated: bool,
}

impl Scan {
    fn without_frames(epoch: AgentEpoch) -> Self {
        Self {
            epoch,
            durable: DurableState::default(),
            end: PREFACE_BYTES as u64,
            snapshot_bytes: PREFACE_BYTES as u64,
            outdated: false,
        }
    }
}

fn scan(path: &Path, bytes: &[u8]) -> Result<Scan, OpenError> {
    let Some(epoch) = read_preface(bytes) else {
        return Err(OpenError::NotALog {
            path: path.to_owned(),
        });
    };
    let mut scan = Scan::without_frames(epoch);
    let mut offset = PREFACE_BYTES;
    while offset < bytes.len() {
        let damaged = |description: &str| OpenError::Damaged {
            path: path.to_owned(),
            offset: offset as u64,
            description: description.to_owned(),
        };
        let Some((header, payload)) = whole_frame(&bytes[offset..]) else {
            if was_synced(bytes, offset) {
                return Err(damaged(
                    "a checksum does not fit, and later records are there",
                ));
            }
            // A torn tail, which the caller cuts off at `scan.end`.
            return Ok(scan);
        };
        let records = match regency_agent_stored::decode(header.version, payload) {
            Ok(records) => records,
            Err(CheckpointError::Version { version, release }) => {
                return Err(OpenError::Version {
                    path: path.to_owned(),
                    version,
                    release,
                });
            }
            // The checksum fits, so these are the bytes that were written: nothing torn about them.
            Err(error @ CheckpointError::Malformed { .. }) => {
                return Err(damaged(&error.to_string()));
            }
        };
        scan.outdated |= header.version < VERSION;
        let end = (offset + HEADER_BYTES + payload.len()) as u64;
        for record in &records {
            if matches!(record, Record::Snapshot(_)) {
                scan.snapshot_bytes = end;
            }
            scan.durable.apply(record);
        }
        offset += HEADER_BYTES + payload.len();
        scan.end = end;
    }
    Ok(scan)
}

fn whole_frame(bytes: &[u8]) -> Option<(Header, &[u8])> {
    let header = Header::read(bytes)?;
    let payload = bytes.get(HEADER_BYTES..)?.get(..header.payload_bytes)?;
    (crc32fast::hash(payload) == header.payload_crc).then_some((header, payload))
}

/// Whether a later frame proves that the byte at `offset` had been synced.
fn was_synced(bytes: &[u8], offset: usize) -> bool {
    (offset + 1..bytes.len()).any(|later| {
        Header::read(&bytes[later..]).is_some_and(|header| header.synced > offset as u64)
    })
}

#[cfg(test)]
mod tests {
    use regency_types::BootId;

    use super::*;

    fn records(n: u64) -> Vec<Record> {
        vec![Record::CommandSeq(n), Record::Booted(BootId(u128::from(n)))]
    }

    fn open(path: &Path) -> Result<RecoveredLog, OpenError> {
        Log::open(path, AgentEpoch(7))
    }

    /// A log of `n` batches, closed again; the bytes of its file.
    fn written(folder: &Path, n: u64) -> (PathBuf, Vec<u8>) {
        let path = folder.join("log");
        let mut log = open(&path).expect("a new log").log;
        for batch in 1..=n {
            log.append(&records(batch)).expect("a writable disk");
        }
        let bytes = std::fs::read(&path).expect("the log");
        (path, bytes)
    }

    #[test]
    fn what_was_appended_is_read_back() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, _) = written(folder.path(), 3);
        let opened = open(&path).expect("a sound log");
        assert_eq!(opened.torn, None);
        assert_eq!(opened.epoch, AgentEpoch(7));
        assert_eq!(opened.durable.command_seq, 3);
        assert_eq!(opened.durable.boot, Some(BootId(3)));
    }

    #[test]
    fn a_tail_cut_anywhere_is_repaired_to_the_last_whole_batch() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, two) = written(folder.path(), 2);
        let mut log = open(&path).expect("a sound log").log;
        log.append(&records(3)).expect("a writable disk");
        drop(log);
        let three = std::fs::read(&path).expect("the log");
        for cut in two.len() + 1..three.len() {
            std::fs::write(&path, &three[..cut]).expect("a writable disk");
            let opened = open(&path).expect("a torn log opens");
            let torn = TornTail {
                offset: two.len() as u64,
                bytes: (cut - two.len()) as u64,
            };
            assert_eq!(opened.torn, Some(torn));
            assert_eq!(opened.durable.command_seq, 2);
            // And what is appended after the repair is read back.
            let mut log = opened.log;
            log.append(&records(9)).expect("a writable disk");
            let again = open(&path).expect("a sound log");
            assert_eq!((again.torn, again.durable.command_seq), (None, 9));
        }
    }

    #[test]
    fn a_last_batch_with_a_wrong_byte_counts_as_torn() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, mut bytes) = written(folder.path(), 2);
        let last = bytes.len() - 1;
        bytes[last] ^= 0x40;
        std::fs::write(&path, &bytes).expect("a writable disk");
        let opened = open(&path).expect("a torn log opens");
        assert_eq!(opened.durable.command_seq, 1);
        assert!(opened.torn.is_some());
    }

    #[test]
    fn a_wrong_byte_before_the_last_batch_refuses_the_start() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, one) = written(folder.path(), 1);
        std::fs::remove_file(&path).expect("the log");
        let (path, three) = written(folder.path(), 3);
        for offset in PREFACE_BYTES..one.len() {
            let mut bytes = three.clone();
            bytes[offset] ^= 0x01;
            std::fs::write(&path, &bytes).expect("a writable disk");
            let error = open(&path).expect_err("a damaged log");
            assert!(
                matches!(error, OpenError::Damaged { offset: 28, .. }),
                "{offset}: {error}"
            );
            // Nothing was truncated, so the file can still be rescued.
            assert_eq!(std::fs::read(&path).expect("the log"), bytes);
        }
    }

    #[test]
    fn a_strange_file_is_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("log");
        for strange in [&b""[..], b"RGNCYAG", b"RGNCYAG\x01 and then something else"] {
            std::fs::write(&path, strange).expect("a writable disk");
            let error = open(&path).expect_err("no log");
            assert!(matches!(error, OpenError::NotALog { .. }), "{error}");
        }
    }

    #[test]
    fn a_compacted_log_has_the_same_state_and_takes_appends() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, _) = written(folder.path(), 40);
        let RecoveredLog {
            mut log, durable, ..
        } = open(&path).expect("a sound log");
        let before = log.len_bytes();
        log.rewrite(durable.clone()).expect("a writable disk");
        assert!(log.len_bytes() < before);
        assert_eq!(open(&path).expect("a sound log").durable, durable);
        log.append(&records(41)).expect("a writable disk");
        let opened = open(&path).expect("a sound log");
        assert_eq!((opened.torn, opened.durable.command_seq), (None, 41));
    }
    /// A log written by the first release.
    const RELEASED: &[u8] = include_bytes!("../../../tests/released/meta/agent/checkpoint.log");

    fn versions(bytes: &[u8]) -> Vec<u32> {
        let mut versions = Vec::new();
        let mut rest = &bytes[PREFACE_BYTES..];
        while let Some((header, payload)) = whole_frame(rest) {
            versions.push(header.version);
            rest = &rest[HEADER_BYTES + payload.len()..];
        }
        assert!(rest.is_empty(), "whole records");
        versions
    }

    #[test]
    fn a_log_of_the_first_release_is_upgraded_as_a_whole_or_not_at_all() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("log");
        std::fs::write(&path, RELEASED).expect("a writable disk");
        // Of an upgrade that was killed before its end.
        std::fs::write(folder.path().join("log.new"), "half of it").expect("a writable disk");
        let RecoveredLog {
            mut log,
            mut durable,
            ..
        } = open(&path).expect("a log of the first release");
        assert_eq!(durable.tasks.len(), 5);
        assert_eq!(std::fs::read(&path).expect("the log"), RELEASED);
        assert!(versions(RELEASED).iter().all(|version| *version == 5));

        assert!(log.is_outdated() && log.wants_rewrite());
        durable.apply(&Record::CommandSeq(1_000));
        log.rewrite(durable.clone()).expect("a writable disk");
        assert!(!log.is_outdated() && !log.wants_rewrite());
        log.append(&records(1_001)).expect("a writable disk");
        let bytes = std::fs::read(&path).expect("the log");
        assert_eq!(versions(&bytes), [VERSION, VERSION]);
        let opened = open(&path).expect("a sound log");
        assert!(!opened.log.is_outdated());
        assert_eq!(opened.durable.command_seq, 1_001);
        assert_eq!(opened.durable.tasks, durable.tasks);
    }

    #[test]
    fn a_log_of_a_later_release_is_refused_and_left_as_it_is() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, mut bytes) = written(folder.path(), 2);
        let mut later = Vec::new();
        let payload = regency_agent_stored::encode(&[], "7.1.0");
        frame::write(&mut later, &payload, bytes.len() as u64).expect("a small record");
        later[4..8].copy_from_slice(&(VERSION + 1).to_le_bytes());
        let crc = crc32fast::hash(&later[..HEADER_BYTES - 4]);
        later[HEADER_BYTES - 4..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
        bytes.extend_from_slice(&later);
        bytes.extend_from_slice(b"a torn tail");
        std::fs::write(&path, &bytes).expect("a writable disk");
        let error = open(&path).expect_err("a later log").to_string();
        assert!(error.contains("written by release 7.1.0"), "{error}");
        assert_eq!(std::fs::read(&path).expect("the log"), bytes);
    }
}
