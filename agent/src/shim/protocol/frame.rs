//! The frames that carry a container's input and output between agent and shim: a kind, a length and bytes.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt};

/// Most bytes of one frame.
pub(crate) const FRAME_BYTES_MAX: usize = 32 * 1024;
/// One byte for the kind, and four for the big-endian length.
const HEAD_BYTES: usize = 5;

/// The type of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StdioFrameKind {
    /// To the shim: input, or the end of input if empty. The next one is sent only after [`StdioFrameKind::Taken`].
    Stdin,
    /// To the shim: rows and columns of the terminal.
    Size,
    /// From the shim: output.
    Stdout,
    /// From the shim: output for errors.
    Stderr,
    /// From the shim: the command took the input.
    Taken,
}

impl StdioFrameKind {
    /// Each kind with its byte on the wire.
    const ALL: [(Self, u8); 5] = [
        (Self::Stdin, b'i'),
        (Self::Size, b'w'),
        (Self::Stdout, b'o'),
        (Self::Stderr, b'e'),
        (Self::Taken, b't'),
    ];
}

/// One message between agent and shim about a container's standard streams or terminal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StdioFrame {
    pub(crate) kind: StdioFrameKind,
    pub(crate) data: Vec<u8>,
}

impl StdioFrame {
    /// `data` must not be longer than [`FRAME_BYTES_MAX`].
    pub(crate) fn new(kind: StdioFrameKind, data: Vec<u8>) -> Self {
        debug_assert!(data.len() <= FRAME_BYTES_MAX);
        Self { kind, data }
    }

    pub(crate) fn window_size(rows: u16, columns: u16) -> Self {
        let data = [rows.to_be_bytes(), columns.to_be_bytes()].concat();
        Self::new(StdioFrameKind::Size, data)
    }

    /// Decodes the rows and columns of a [`StdioFrameKind::Size`] frame.
    pub(crate) fn size(&self) -> Option<(u16, u16)> {
        let [a, b, c, d] = self.data[..] else {
            return None;
        };
        Some((u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])))
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let entry = StdioFrameKind::ALL
            .iter()
            .find(|(kind, _)| *kind == self.kind);
        let byte = entry.map_or(0, |(_, byte)| *byte);
        let length = u32::try_from(self.data.len()).unwrap_or(u32::MAX);
        [&[byte], &length.to_be_bytes()[..], &self.data].concat()
    }
}

/// The next frame; `None` at the end.
///
/// # Errors
/// When the kind is unknown, the frame is too long, or the stream ends within it.
pub(crate) async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<StdioFrame>> {
    let mut head = [0; HEAD_BYTES];
    if from.read(&mut head[..1]).await? == 0 {
        return Ok(None);
    }
    from.read_exact(&mut head[1..]).await?;
    let [byte, length @ ..] = head;
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    let kind = StdioFrameKind::ALL.iter().find(|(_, known)| *known == byte);
    let Some((kind, _)) = kind.filter(|_| length <= FRAME_BYTES_MAX) else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    let mut data = vec![0; length];
    from.read_exact(&mut data).await?;
    Ok(Some(StdioFrame { kind: *kind, data }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn frames_are_read_as_they_were_written() {
        let frames = [
            StdioFrame::new(StdioFrameKind::Stdin, b"a".to_vec()),
            StdioFrame::window_size(24, 80),
            StdioFrame::new(StdioFrameKind::Taken, Vec::new()),
            StdioFrame::new(StdioFrameKind::Stdout, vec![0; FRAME_BYTES_MAX]),
        ];
        let bytes: Vec<u8> = frames.iter().flat_map(StdioFrame::to_bytes).collect();
        let mut from = &bytes[..];
        for frame in &frames {
            assert_eq!(
                read(&mut from).await.expect("a frame").as_ref(),
                Some(frame)
            );
        }
        assert_eq!(frames[1].size(), Some((24, 80)));
        assert_eq!(read(&mut from).await.expect("the end"), None);
    }

    #[tokio::test]
    async fn anything_else_is_an_error() {
        for bad in [
            &b"x\0\0\0\0"[..],
            b"i\xff\xff\xff\xff",
            b"i\0\0\0\x02a",
            b"i\0",
        ] {
            assert!(read(&mut &bad[..]).await.is_err(), "{bad:?}");
        }
    }
}
