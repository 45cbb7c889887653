//! Length-prefixed framing of ZooKeeper requests and replies, with a limit on concurrent large requests.

use std::io;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::codec::{Decoder, Encoder, LengthDelimitedCodec};

/// Requests that are larger than [`SMALL_BYTES_MAX`] and may be received at a time.
pub(crate) const LARGE_REQUESTS_MAX: usize = 16;
/// The buffer that each connection has anyway (`INITIAL_CAPACITY` in tokio-util's `framed_impl.rs`).
const SMALL_BYTES_MAX: u32 = 8 << 10;

/// A frame codec that needs a permit for each large frame, because [`LengthDelimitedCodec`] allocates a frame's
/// announced length and keeps it.
#[derive(Debug)]
pub(crate) struct Codec {
    frames: LengthDelimitedCodec,
    /// The permits for large frames, which all connections share.
    large_frame_permits: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
    /// Whether the length of the current frame has been read.
    is_within_frame: bool,
}

impl Codec {
    pub(crate) fn new(bytes_max: usize, large_frame_permits: Arc<Semaphore>) -> Self {
        let mut frames = LengthDelimitedCodec::new();
        frames.set_max_frame_length(bytes_max);
        Self {
            frames,
            large_frame_permits,
            permit: None,
            is_within_frame: false,
        }
    }
}

impl Decoder for Codec {
    type Item = BytesMut;
    type Error = io::Error;

    fn decode(&mut self, buffer: &mut BytesMut) -> io::Result<Option<BytesMut>> {
        if !self.is_within_frame
            && let Some(length) = buffer.first_chunk()
        {
            self.is_within_frame = true;
            if u32::from_be_bytes(*length) > SMALL_BYTES_MAX {
                let permit = Arc::clone(&self.large_frame_permits).try_acquire_owned();
                self.permit = Some(permit.map_err(|_| io::ErrorKind::OutOfMemory)?);
            }
        }
        let frame = self.frames.decode(buffer)?;
        if frame.is_some() {
            self.is_within_frame = false;
            if self.permit.is_some() {
                self.permit = None;
                // Copy the remaining bytes to a new buffer, so that the large allocation is freed with the frame.
                *buffer = BytesMut::from(&buffer[..]);
            }
        }
        Ok(frame)
    }
}

impl Encoder<Bytes> for Codec {
    type Error = io::Error;

    fn encode(&mut self, frame: Bytes, buffer: &mut BytesMut) -> io::Result<()> {
        self.frames.encode(frame, buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_request_without_a_permit_is_refused_and_a_small_one_passes() {
        let large_frame_permits = Arc::new(Semaphore::new(1));
        let [mut first, mut second] =
            [(); 2].map(|()| Codec::new(1 << 20, Arc::clone(&large_frame_permits)));
        let announced = || BytesMut::from(&100_000_u32.to_be_bytes()[..]);
        let mut buffer = announced();
        assert_eq!(first.decode(&mut buffer).unwrap(), None);
        assert!(
            second
                .decode(&mut BytesMut::from(&[0, 0, 0, 1, 7][..]))
                .unwrap()
                .is_some()
        );
        let refused = second.decode(&mut announced()).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::OutOfMemory);
        buffer.resize(100_001, 0);
        assert_eq!(first.decode(&mut buffer).unwrap().unwrap().len(), 100_000);
        assert_eq!(
            (large_frame_permits.available_permits(), buffer.capacity()),
            (1, 1)
        );
    }
}
