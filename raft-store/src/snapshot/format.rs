//! The snapshot file format, with its writer and reader.
//!
//! Magic (8 bytes), format version (4), minimum reader version (4), length of the header (4), CRC-32 of all that and
//! the header (4), the header (a `SnapshotHeader` message), the body: the state in its stored form, compressed. Numbers
//! are big-endian. The layout up to and including the checksum never changes, so that every version can distinguish
//! damage from a newer format.
//!
//! In version 1 the body is uncompressed, and the checksum covers only the header. Version 2 compresses the body and
//! has a digest of the compressed bytes, so that damage is detected before decompression. Both can be read.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt as _;
use std::sync::PoisonError;

use bytes::Bytes;
use prost::Message as _;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_state::State;
use regency_stored::{StateDigester, StoredError};
use regency_types::ClusterId;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::error::{SnapshotError, io_error};
use super::file::SnapshotFile;
use crate::convert;
use crate::removed_members::RemovedMembers;
use crate::types::SnapshotMeta;

const MAGIC: [u8; 8] = *b"RGNCYSNP";
/// Version that is written.
const FORMAT: u32 = 2;
/// Oldest program version that can read what is written, in terms of [`FORMAT`].
const READER_MIN: u32 = 2;
const PREFIX_BYTES: usize = 24;
/// A header is a membership and a few numbers.
const HEADER_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Level of zstd. Higher ones cost several times the processor and save a few percent: a state
/// is many records that resemble each other, which the lowest one finds already.
const ZSTD_LEVEL: i32 = 1;
/// Bytes digested per step.
const PIECE_BYTES: usize = 1024 * 1024;
/// Maximum memory reserved for a body before its first byte is read.
const RESERVE_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The decoded header of a snapshot file.
#[derive(Debug)]
pub(super) struct Header {
    /// Version of the format it is written in.
    pub(super) format: u32,
    pub(super) cluster: ClusterId,
    /// After a restore: the cluster of the backup, whose id the state still has.
    pub(super) parent: Option<ClusterId>,
    pub(super) meta: SnapshotMeta,
    /// The former members.
    pub(super) removed_members: RemovedMembers,
    /// The program that wrote it.
    pub(super) written_by: String,
    /// Digest of the state.
    pub(super) state_digest: u128,
    pub(super) body: BodyLayout,
}

/// The position, compression and checksums of the state in the file.
#[derive(Debug)]
pub(super) struct BodyLayout {
    offset: u64,
    pub(super) compression: proto::SnapshotCompression,
    /// Size in the file.
    pub(super) stored_bytes: u64,
    /// Digest of what is in the file; older formats have none.
    stored_digest: Option<u128>,
    /// Size and CRC-32 of what it unpacks to.
    pub(super) bytes: u64,
    crc32: u32,
}

/// Writes a whole file. The encoded state is never in memory as a whole, only its compressed form.
pub(super) fn write(
    file: &mut impl Write,
    cluster: ClusterId,
    parent: Option<ClusterId>,
    meta: &SnapshotMeta,
    removed_members: &RemovedMembers,
    state: &State,
    written_by: &str,
) -> io::Result<()> {
    let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
    let mut digester = StateDigester::default();
    let mut crc = crc32fast::Hasher::new();
    let mut bytes = 0;
    let mut write_result = Ok(());
    regency_stored::write_state(state, |piece| {
        digester.update(piece);
        crc.update(piece);
        bytes += piece.len() as u64;
        if write_result.is_ok() {
            write_result = encoder.write_all(piece);
        }
    });
    write_result?;
    let body = encoder.finish()?;
    let header = proto::SnapshotHeader {
        cluster_id: convert::cluster_to_proto(cluster),
        last_log_id: meta.last_log_id.as_ref().map(convert::log_id_to_proto),
        last_membership: Some(convert::stored_membership_to_proto(&meta.last_membership)),
        body_bytes: bytes,
        body_crc32: crc.finalize(),
        state_digest: digest_to_proto(digester.finish()),
        written_by: written_by.to_owned(),
        compression: proto::SnapshotCompression::Zstd.into(),
        stored_bytes: body.len() as u64,
        stored_digest: digest_to_proto(xxh3_128(&body)),
        former_members: removed_members.to_proto(),
        parent_cluster_id: parent.map(convert::cluster_to_proto).unwrap_or_default(),
    }
    .encode_to_vec();
    file.write_all(&prefix(&header))?;
    file.write_all(&header)?;
    file.write_all(&body)
}

fn digest_to_proto(digest: u128) -> Bytes {
    Bytes::copy_from_slice(&digest.to_be_bytes())
}

fn prefix(header: &[u8]) -> [u8; PREFIX_BYTES] {
    let mut prefix = [0; PREFIX_BYTES];
    prefix[..8].copy_from_slice(&MAGIC);
    prefix[8..12].copy_from_slice(&FORMAT.to_be_bytes());
    prefix[12..16].copy_from_slice(&READER_MIN.to_be_bytes());
    // Bounded by the number of members.
    let len = u32::try_from(header.len()).unwrap_or(u32::MAX);
    prefix[16..20].copy_from_slice(&len.to_be_bytes());
    let crc = header_crc(FORMAT, &prefix[..20], header);
    prefix[20..].copy_from_slice(&crc.to_be_bytes());
    prefix
}

fn header_crc(format: u32, before: &[u8], header: &[u8]) -> u32 {
    let mut crc = crc32fast::Hasher::new();
    if format != 1 {
        crc.update(before);
    }
    crc.update(header);
    crc.finalize()
}

/// Reads a whole snapshot and checks everything that can be checked about it.
pub(crate) fn load(
    snapshot: &SnapshotFile,
    cluster: Option<ClusterId>,
) -> Result<LoadedSnapshot, SnapshotError> {
    let header = read_header(snapshot)?;
    if let Some(expected) = cluster.filter(|expected| *expected != header.cluster) {
        return Err(SnapshotError::OtherCluster {
            path: snapshot.path.to_path_buf(),
            found: header.cluster,
            expected,
        });
    }
    Ok(LoadedSnapshot {
        state: read_state(snapshot, &header)?,
        meta: header.meta,
        removed_members: header.removed_members,
    })
}

/// Reads a whole file, checks it against its own checksums, and gives the digest of all its bytes.
/// The state is not unpacked.
pub(super) fn checked_digest(snapshot: &SnapshotFile) -> Result<u128, SnapshotError> {
    let header = read_header(snapshot)?;
    let mut file_hasher = Xxh3::new();
    let mut body_hasher = Xxh3::new();
    let mut offset = 0;
    while offset < snapshot.bytes {
        let piece = snapshot
            .read_at(offset, PIECE_BYTES)
            .map_err(io_error("read", &snapshot.path))?;
        file_hasher.update(&piece);
        let before_body = header.body.offset.saturating_sub(offset);
        let before_body = usize::try_from(before_body).unwrap_or(usize::MAX);
        body_hasher.update(&piece[before_body.min(piece.len())..]);
        offset += piece.len() as u64;
    }
    match header.body.stored_digest {
        Some(expected) if expected != body_hasher.digest128() => Err(SnapshotError::Damaged {
            path: snapshot.path.to_path_buf(),
            detail: "the digest of the stored state does not match".to_owned(),
        }),
        _ => Ok(file_hasher.digest128()),
    }
}

/// Reads and validates a file's header, including the file size.
pub(super) fn read_header(snapshot: &SnapshotFile) -> Result<Header, SnapshotError> {
    let damaged = |detail: String| SnapshotError::Damaged {
        path: snapshot.path.to_path_buf(),
        detail,
    };
    let truncated = || damaged("it ends within its header".to_owned());
    let prefix = read_at(snapshot, 0, PREFIX_BYTES)?.ok_or_else(truncated)?;
    let u32_at = |at: usize| {
        u32::from_be_bytes([prefix[at], prefix[at + 1], prefix[at + 2], prefix[at + 3]])
    };
    if prefix[..8] != MAGIC {
        return Err(damaged("it does not begin like a snapshot".to_owned()));
    }
    let format = u32_at(8);
    let reader_min = u32_at(12);
    let header_bytes = u32_at(16) as usize;
    let stored_crc = u32_at(20);
    if header_bytes > HEADER_BYTES_MAX {
        return Err(damaged(format!(
            "a header of {header_bytes} bytes is impossible"
        )));
    }
    let header = read_at(snapshot, PREFIX_BYTES as u64, header_bytes)?.ok_or_else(truncated)?;
    if header_crc(format, &prefix[..20], &header) != stored_crc {
        return Err(damaged(
            "the checksum of the header does not match".to_owned(),
        ));
    }
    if reader_min > FORMAT {
        return Err(SnapshotError::TooNew {
            path: snapshot.path.to_path_buf(),
            needs: reader_min,
            reads: FORMAT,
        });
    }
    let header = proto::SnapshotHeader::decode(header).map_err(|e| damaged(e.to_string()))?;
    let offset = (PREFIX_BYTES + header_bytes) as u64;
    parse(&header, format, offset, snapshot.bytes).map_err(|error| damaged(error.to_string()))
}

/// Reads exactly `len` bytes; `None` if the file ends earlier.
fn read_at(snapshot: &SnapshotFile, at: u64, len: usize) -> Result<Option<Bytes>, SnapshotError> {
    let bytes = snapshot
        .read_at(at, len)
        .map_err(io_error("read", &snapshot.path))?;
    Ok((bytes.len() == len).then_some(bytes))
}

/// The reason that a decoded header is invalid.
#[derive(Debug, thiserror::Error)]
enum HeaderError {
    #[error("compression {0} is unknown")]
    Compression(i32),
    #[error("it has {actual} bytes, not {expected}")]
    FileSize { actual: u64, expected: u64 },
    #[error("it has no membership")]
    NoMembership,
    #[error("the digest of {subject} has {len} bytes, not 16")]
    DigestLength { subject: &'static str, len: usize },
    #[error(transparent)]
    Field(#[from] convert::ConvertError),
}

fn parse(
    header: &proto::SnapshotHeader,
    format: u32,
    offset: u64,
    file_bytes: u64,
) -> Result<Header, HeaderError> {
    let compression = proto::SnapshotCompression::try_from(header.compression)
        .map_err(|_| HeaderError::Compression(header.compression))?;
    let (stored_bytes, stored_digest) = match format {
        1 => (header.body_bytes, None),
        _ => (
            header.stored_bytes,
            Some(digest(&header.stored_digest, "the stored state")?),
        ),
    };
    let expected_bytes = offset.saturating_add(stored_bytes);
    if file_bytes != expected_bytes {
        return Err(HeaderError::FileSize {
            actual: file_bytes,
            expected: expected_bytes,
        });
    }
    let membership = header
        .last_membership
        .as_ref()
        .ok_or(HeaderError::NoMembership)?;
    Ok(Header {
        format,
        cluster: convert::cluster_from_proto(&header.cluster_id)?,
        parent: match header.parent_cluster_id.as_ref() {
            [] => None,
            id => Some(convert::cluster_from_proto(id)?),
        },
        meta: SnapshotMeta {
            last_log_id: header.last_log_id.as_ref().map(convert::log_id_from_proto),
            last_membership: convert::stored_membership_from_proto(membership)?,
        },
        removed_members: RemovedMembers::from_proto(&header.former_members)?,
        written_by: header.written_by.clone(),
        state_digest: digest(&header.state_digest, "the state")?,
        body: BodyLayout {
            offset,
            compression,
            stored_bytes,
            stored_digest,
            bytes: header.body_bytes,
            crc32: header.body_crc32,
        },
    })
}

fn digest(bytes: &[u8], subject: &'static str) -> Result<u128, HeaderError> {
    let bytes: [u8; 16] = bytes.try_into().map_err(|_| HeaderError::DigestLength {
        subject,
        len: bytes.len(),
    })?;
    Ok(u128::from_be_bytes(bytes))
}

/// Reads the state and validates it against the header.
pub(super) fn read_state(snapshot: &SnapshotFile, header: &Header) -> Result<State, SnapshotError> {
    let damaged = |detail: String| SnapshotError::Damaged {
        path: snapshot.path.to_path_buf(),
        detail,
    };
    let state = regency_stored::decode_state(&read_body(snapshot, &header.body)?);
    let state = state.map_err(|error| match error {
        StoredError::Malformed { .. } => damaged(error.to_string()),
        StoredError::Unknown { .. } | StoredError::TooNew { .. } => SnapshotError::NotUnderstood {
            path: snapshot.path.to_path_buf(),
            detail: error.to_string(),
        },
    })?;
    if regency_stored::state_digest(&state) != header.state_digest {
        return Err(damaged("the digest of the state does not match".to_owned()));
    }
    Ok(state)
}

fn read_body(snapshot: &SnapshotFile, body: &BodyLayout) -> Result<Vec<u8>, SnapshotError> {
    let damaged = |detail: String| SnapshotError::Damaged {
        path: snapshot.path.to_path_buf(),
        detail,
    };
    let mut stored = Vec::with_capacity(capped_capacity(body.stored_bytes));
    OffsetReader {
        file: &snapshot.file,
        offset: body.offset,
    }
    .take(body.stored_bytes)
    .read_to_end(&mut stored)
    .map_err(io_error("read", &snapshot.path))?;
    // The file may have been truncated since its size was checked.
    if stored.len() as u64 != body.stored_bytes {
        return Err(damaged("it ends within the state".to_owned()));
    }
    if let Some(expected) = body.stored_digest
        && xxh3_128(&stored) != expected
    {
        return Err(damaged(
            "the digest of the stored state does not match".to_owned(),
        ));
    }
    let bytes = match body.compression {
        proto::SnapshotCompression::None => stored,
        proto::SnapshotCompression::Zstd => unpack(&stored, body.bytes)
            .map_err(|error| damaged(format!("the state cannot be unpacked: {error}")))?,
    };
    if bytes.len() as u64 != body.bytes {
        return Err(damaged(format!(
            "the state does not have the {} bytes it should have",
            body.bytes
        )));
    }
    if crc32fast::hash(&bytes) != body.crc32 {
        return Err(damaged(
            "the checksum of the state does not match".to_owned(),
        ));
    }
    Ok(bytes)
}

/// Decompresses at most `bytes` plus one, so that a damaged file cannot exhaust memory.
fn unpack(stored: &[u8], bytes: u64) -> io::Result<Vec<u8>> {
    let mut unpacked = Vec::with_capacity(capped_capacity(bytes));
    zstd::stream::read::Decoder::with_buffer(stored)?
        .take(bytes.saturating_add(1))
        .read_to_end(&mut unpacked)?;
    Ok(unpacked)
}

fn capped_capacity(bytes: u64) -> usize {
    usize::try_from(bytes.min(RESERVE_BYTES_MAX)).unwrap_or(0)
}

/// Reads a file from an offset on, without moving the position that its other users share.
struct OffsetReader<'f> {
    file: &'f File,
    offset: u64,
}

impl Read for OffsetReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read_at(buffer, self.offset)?;
        self.offset += read as u64;
        Ok(read)
    }
}

impl SnapshotFile {
    /// Digest of the whole file, after it was checked against its own checksums. Files with the same
    /// digest are the same on all masters. Reads all of it the first time.
    pub(crate) fn digest(&self) -> Result<u128, SnapshotError> {
        let mut digest = self.digest.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(digest) = *digest {
            return Ok(digest);
        }
        let found = checked_digest(self)?;
        *digest = Some(found);
        Ok(found)
    }
}

/// A snapshot in memory.
#[derive(Debug)]
pub(crate) struct LoadedSnapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) removed_members: RemovedMembers,
    pub(crate) state: State,
}
