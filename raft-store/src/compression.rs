//! The compression of log entries that hold many commands or tasks.
//!
//! The instances of an app differ in a few bytes, and each byte of the log is sent to every follower and written to
//! every disk. A compressed entry is one zstd frame. Any other begins with the field `Proposal.version`, so the first
//! bytes tell them apart.

use std::borrow::Cow;

use regency_state::{Command, Proposal};
use regency_stored::StoredError;

/// Smaller entries cost little beside their round.
const BYTES_MIN: usize = 16 << 10;
/// Larger entries stay as they are, so a reader can refuse a frame that claims more.
const BYTES_MAX: usize = 64 << 20;
const ZSTD_LEVEL: i32 = 1;
/// RFC 8878, section 3.1.1.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The form in which an encoded proposal goes into the log.
pub(crate) fn compress(encoded: Vec<u8>, command: &Command) -> Vec<u8> {
    let is_worthwhile = matches!(command, Command::Batch(_) | Command::Transaction(_))
        && (BYTES_MIN..=BYTES_MAX).contains(&encoded.len());
    if !is_worthwhile {
        return encoded;
    }
    match zstd::bulk::compress(&encoded, ZSTD_LEVEL) {
        // A copy has no spare room, which the cache of entries would not count.
        Ok(frame) if frame.len() < encoded.len() => frame.as_slice().to_vec(),
        Ok(_) => encoded,
        Err(error) => {
            tracing::warn!(%error, "cannot compress log entry; storing it as it is");
            encoded
        }
    }
}

/// The size of an entry before its compression.
pub(crate) fn expanded_len(entry: &[u8]) -> usize {
    frame_content_len(entry).unwrap_or(entry.len())
}

fn frame_content_len(entry: &[u8]) -> Option<usize> {
    let frame = entry.starts_with(&ZSTD_MAGIC).then_some(entry)?;
    let len = zstd::zstd_safe::get_frame_content_size(frame).ok()??;
    usize::try_from(len).ok().filter(|it| *it <= BYTES_MAX)
}

/// As [`regency_stored::decode_proposal`], for an entry in either form.
///
/// # Errors
/// When the entry is damaged, or of a later release.
pub fn decode_entry(entry: &[u8]) -> Result<Proposal, StoredError> {
    let encoded = match frame_content_len(entry) {
        Some(len) => Cow::Owned(
            zstd::bulk::decompress(entry, len)
                .map_err(|error| StoredError::malformed("Proposal", error))?,
        ),
        None => Cow::Borrowed(entry),
    };
    regency_stored::decode_proposal(&encoded)
}

#[cfg(test)]
mod tests {
    use regency_state::{Batch, ExpireFilters};
    use regency_types::{ClusterTime, WallTime};

    use super::*;

    fn batch(n_commands: usize) -> Proposal {
        Proposal {
            proposed_at: ClusterTime(1),
            wall: WallTime(2),
            command: Command::Batch(Batch {
                commands: vec![Command::ExpireFilters(ExpireFilters); n_commands],
            }),
        }
    }

    #[test]
    fn only_a_large_batch_is_compressed() {
        for (n_commands, is_compressed) in [(9_000, true), (9, false)] {
            let proposal = batch(n_commands);
            let encoded = regency_stored::encode_proposal(&proposal);
            let entry = compress(encoded.clone(), &proposal.command);
            assert_eq!(entry != encoded, is_compressed, "{n_commands}");
            assert_eq!(expanded_len(&entry), encoded.len());
            assert_eq!(decode_entry(&entry), Ok(proposal));
        }
    }

    #[test]
    fn a_frame_that_is_cut_is_damage() {
        let proposal = batch(9_000);
        let encoded = regency_stored::encode_proposal(&proposal);
        let entry = compress(encoded, &proposal.command);
        for len in 0..entry.len() {
            assert!(decode_entry(&entry[..len]).is_err(), "{len}");
        }
    }
}
