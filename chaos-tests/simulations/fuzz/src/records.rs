//! Fuzz target for the RecordIO decoder: the records of a stream do not depend on how it is split into chunks.

use regency_wire::recordio::{Decoder, RecordError, frame};

const RECORD_BYTES_MAX: usize = 1000;

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    vec![[frame(b"{}"), frame(b""), frame(b"12\n1234567890")].concat()]
}

pub(crate) fn run(input: &[u8]) -> bool {
    let whole = records(input, usize::MAX);
    for piece_bytes in [1, 7] {
        assert_eq!(records(input, piece_bytes), whole);
    }
    whole.is_ok()
}

fn records(input: &[u8], piece_bytes: usize) -> Result<Vec<Vec<u8>>, RecordError> {
    let mut decoder = Decoder::new(RECORD_BYTES_MAX);
    let mut all = Vec::new();
    for piece in input.chunks(piece_bytes) {
        decoder.feed(piece);
        while let Some(record) = decoder.next_record()? {
            assert!(record.len() <= RECORD_BYTES_MAX);
            all.push(record.into());
        }
    }
    decoder.finish().map(|()| all)
}
