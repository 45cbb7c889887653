//! The frame around each record in a segment: the running checksum and the record's sync group.
//!
//! | offset | size | what |
//! |---|---|---|
//! | 0 | 8 | running checksum after this record |
//! | 8 | 8 | index of the first entry of the group that was synced together with this one |
//! | 16 | | the record, see [`crate::record`] |
//!
//! The checksum chain covers everything before the payload, which includes the payload's own checksum. So a record that
//! is lost, repeated or swapped for another valid one breaks it. The group distinguishes an entry torn by a crash from
//! one damaged later: all entries below it were durable when this one was written.
//!
//! For example, entries 7 to 9 are synced together, and so are 10 and 11. If 8 is unreadable and only 9 follows, the
//! crash may have torn that write. If 10 is readable, 8 was durable once and is now damaged.

use crate::checksum_chain::ChecksumChain;
use crate::record::{HEADER_BYTES, Record, RecordError};

/// Size of the frame's fields before the record.
pub(super) const PREFIX_BYTES: usize = 16;
/// Size of a frame without payload.
pub(super) const FRAME_BYTES_MIN: usize = PREFIX_BYTES + HEADER_BYTES;

/// The value of the checksum chain after `record`.
fn checksum_after(chain: ChecksumChain, group_start: u64, record: &[u8]) -> ChecksumChain {
    chain
        .extended_with(&group_start.to_be_bytes())
        .extended_with(&record[..HEADER_BYTES])
}

/// A decoded frame.
#[derive(Debug)]
pub(super) struct DecodedFrame {
    pub(super) record: Record,
    pub(super) chain: ChecksumChain,
    /// Size of the whole frame.
    pub(super) bytes: usize,
}

/// The reason that bytes are not the next record of a log.
#[derive(Debug, thiserror::Error)]
pub(super) enum FrameError {
    /// It is no record.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// It is a record, but not the one that followed.
    #[error("it does not continue the chain of the entries before it")]
    Chain,
}

/// Appends the frame of `record` to `out`. Returns the running checksum after it.
pub(super) fn encode(
    out: &mut Vec<u8>,
    chain: ChecksumChain,
    group_start: u64,
    record: &Record,
) -> ChecksumChain {
    let start = out.len();
    out.extend_from_slice(&[0; 8]);
    out.extend_from_slice(&group_start.to_be_bytes());
    record.encode_to(out);
    let chain = checksum_after(chain, group_start, &out[start + PREFIX_BYTES..]);
    out[start..start + 8].copy_from_slice(&chain.0.to_be_bytes());
    chain
}

/// Size of a frame with `record`.
pub(super) fn encoded_bytes(record: &Record) -> usize {
    PREFIX_BYTES + record.encoded_bytes()
}

/// Decodes the frame at the start of `bytes`. `before` is the running checksum before it.
pub(super) fn decode(bytes: &[u8], before: ChecksumChain) -> Result<DecodedFrame, FrameError> {
    let short = |needed_bytes| RecordError::Short {
        have: bytes.len(),
        need: needed_bytes,
    };
    let record = bytes
        .get(PREFIX_BYTES..)
        .ok_or_else(|| short(FRAME_BYTES_MIN))?;
    let needed_bytes = Record::size_from_header(record)?;
    let record = record
        .get(..needed_bytes)
        .ok_or_else(|| short(PREFIX_BYTES + needed_bytes))?;
    let decoded = Record::decode(record)?;
    let chain = checksum_after(before, u64_at(bytes, 8), record);
    if chain.0 != u64_at(bytes, 0) {
        return Err(FrameError::Chain);
    }
    Ok(DecodedFrame {
        record: decoded,
        chain,
        bytes: PREFIX_BYTES + needed_bytes,
    })
}

/// The running checksum stored in a frame, unverified.
pub(super) fn claimed_chain(frame: &[u8]) -> ChecksumChain {
    ChecksumChain(u64_at(frame, 0))
}

/// Searches for an intact entry from a later sync group than entry `index`, and returns its index: it proves that entry
/// `index` was once durable. `bytes` start at the invalid frame.
pub(super) fn proof_of_durability(bytes: &[u8], index: u64) -> Option<u64> {
    // Every record begins with the magic `RG`. Skip the `R` of the invalid record, then try each later one.
    let mut at = PREFIX_BYTES + 1;
    while let Some(rest) = bytes.get(at..).filter(|rest| rest.len() >= HEADER_BYTES) {
        let Some(next) = rest.iter().position(|byte| *byte == b'R') else {
            break;
        };
        at += next;
        // The 8 bytes before a record hold the index at which its sync group begins.
        let group_start = u64_at(bytes, at - 8);
        if let Some(record) = intact_record_at(bytes, at)
            && record.kind.is_entry()
            && record.at.index > index
            && group_start > index
        {
            return Some(record.at.index);
        }
        at += 1;
    }
    None
}

fn intact_record_at(bytes: &[u8], at: usize) -> Option<Record> {
    let rest = bytes.get(at..)?;
    let record_bytes = Record::size_from_header(rest).ok()?;
    Record::decode(rest.get(..record_bytes)?).ok()
}

pub(super) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    let mut raw = [0; 8];
    raw.copy_from_slice(&bytes[at..at + 8]);
    u64::from_be_bytes(raw)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{Position, RecordKind};

    fn record(index: u64) -> Record {
        Record {
            kind: RecordKind::Proposal,
            at: Position { term: 1, index },
            payload: vec![index as u8; 20].into(),
        }
    }

    #[test]
    fn a_frame_is_only_itself_behind_its_predecessor() {
        let mut bytes = Vec::new();
        let first = encode(&mut bytes, ChecksumChain::START, 0, &record(0));
        let second = encode(&mut bytes, first, 1, &record(1));
        let frame = decode(&bytes, ChecksumChain::START).expect("whole");
        assert_eq!((frame.record, frame.chain), (record(0), first));
        let rest = &bytes[frame.bytes..];
        assert_eq!(decode(rest, first).expect("whole").chain, second);
        assert_eq!(claimed_chain(rest), second);
        assert!(matches!(
            decode(rest, ChecksumChain::START),
            Err(FrameError::Chain)
        ));
    }

    #[test]
    fn no_flipped_bit_goes_unnoticed() {
        let mut bytes = Vec::new();
        encode(&mut bytes, ChecksumChain::START, 0, &record(0));
        for bit in 0..bytes.len() * 8 {
            let mut bad = bytes.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&bad, ChecksumChain::START).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn only_a_later_group_proves_that_an_entry_was_durable() {
        let mut bytes = Vec::new();
        let chain = encode(&mut bytes, ChecksumChain::START, 5, &record(5));
        let chain = encode(&mut bytes, chain, 5, &record(6));
        assert_eq!(proof_of_durability(&bytes, 5), None);
        encode(&mut bytes, chain, 7, &record(7));
        assert_eq!(proof_of_durability(&bytes, 5), Some(7));
        assert_eq!(proof_of_durability(&bytes[1..], 5), Some(7));
    }
}
