//! The buffer of unread records of an event stream, bounded in bytes.
//!
//! When a slow reader is cut off, its unread records are freed immediately. Its connection may stay open for minutes if
//! the peer does not read, and would hold them until then.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures::Stream;

/// Creates the two ends of a stream. Dropping the sender ends the stream after the buffered records.
pub(crate) fn record_channel(bytes_max: usize) -> (RecordSender, RecordReceiver) {
    let shared = Arc::new(Mutex::new(Buffer {
        records: VecDeque::new(),
        bytes: 0,
        bytes_max,
        open: true,
        reader: None,
        writer: None,
    }));
    (RecordSender(Arc::clone(&shared)), RecordReceiver(shared))
}

#[derive(Debug)]
struct Buffer {
    records: VecDeque<Bytes>,
    bytes: usize,
    bytes_max: usize,
    open: bool,
    reader: Option<Waker>,
    /// A writer that waits until no more than this many bytes are unread.
    writer: Option<(usize, Waker)>,
}

impl Buffer {
    /// Ends the stream, and frees the unread records.
    fn close_and_discard(&mut self) {
        self.open = false;
        self.records = VecDeque::new();
        self.bytes = 0;
        self.wake_writer_if_ready();
    }

    fn wake_writer_if_ready(&mut self) {
        let Some((unread_bytes_max, _)) = &self.writer else {
            return;
        };
        if self.open && self.bytes > *unread_bytes_max {
            return;
        }
        if let Some((_, writer)) = self.writer.take() {
            writer.wake();
        }
    }
}

fn lock(shared: &Mutex<Buffer>) -> MutexGuard<'_, Buffer> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The reason why a record was not taken. The stream has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PushError {
    /// The unread records would exceed the limit.
    TooSlow,
    /// The stream has no reader any more.
    Gone,
}

/// The sending end of a stream.
#[derive(Debug)]
pub(crate) struct RecordSender(Arc<Mutex<Buffer>>);

impl RecordSender {
    /// Sets the limit to `bytes_max` in addition to what is unread now.
    pub(crate) fn allow_more_bytes(&self, bytes_max: usize) {
        let mut buffer = lock(&self.0);
        buffer.bytes_max = buffer.bytes.saturating_add(bytes_max);
    }

    /// The size of the unread records.
    pub(crate) fn unread_bytes(&self) -> usize {
        lock(&self.0).bytes
    }

    /// Ready once no more than `bytes_max` are unread, or the stream has ended. For one writer at a time.
    pub(crate) fn poll_unread_at_most(&self, bytes_max: usize, cx: &Context<'_>) -> Poll<()> {
        let mut buffer = lock(&self.0);
        if !buffer.open || buffer.bytes <= bytes_max {
            return Poll::Ready(());
        }
        buffer.writer = Some((bytes_max, cx.waker().clone()));
        Poll::Pending
    }

    /// Ends the stream, and frees what is unread.
    pub(crate) fn close_and_discard(self) {
        lock(&self.0).close_and_discard();
    }

    /// Adds a record, or ends the stream if the buffer is full. An empty buffer accepts a record of any size: otherwise
    /// a record above the limit could never be sent, even on a new stream.
    pub(crate) fn push(&self, record: Bytes) -> Result<(), PushError> {
        let mut buffer = lock(&self.0);
        if !buffer.open {
            return Err(PushError::Gone);
        }
        let is_full = buffer.bytes.saturating_add(record.len()) > buffer.bytes_max;
        let result = if is_full && !buffer.records.is_empty() {
            buffer.close_and_discard();
            Err(PushError::TooSlow)
        } else {
            buffer.bytes += record.len();
            buffer.records.push_back(record);
            Ok(())
        };
        let reader = buffer.reader.take();
        drop(buffer);
        if let Some(reader) = reader {
            reader.wake();
        }
        result
    }
}

impl Drop for RecordSender {
    fn drop(&mut self) {
        let mut buffer = lock(&self.0);
        buffer.open = false;
        buffer.wake_writer_if_ready();
        let reader = buffer.reader.take();
        drop(buffer);
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

/// The receiving end of a stream.
#[derive(Debug)]
pub(crate) struct RecordReceiver(Arc<Mutex<Buffer>>);

impl Stream for RecordReceiver {
    type Item = Bytes;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        let mut buffer = lock(&self.0);
        if let Some(record) = buffer.records.pop_front() {
            buffer.bytes -= record.len();
            buffer.wake_writer_if_ready();
            return Poll::Ready(Some(record));
        }
        if !buffer.open {
            return Poll::Ready(None);
        }
        buffer.reader = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for RecordReceiver {
    fn drop(&mut self) {
        lock(&self.0).close_and_discard();
    }
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt as _, StreamExt as _};

    use super::*;

    #[test]
    fn a_reader_that_is_cut_off_keeps_nothing() {
        let (backlog, mut records) = record_channel(10);
        let record = Bytes::from(vec![b'x'; 4]);
        assert_eq!(backlog.push(record.clone()), Ok(()));
        assert_eq!(backlog.push(record.clone()), Ok(()));
        assert!(!record.is_unique(), "it waits");
        assert_eq!(backlog.unread_bytes(), 8);
        assert_eq!(backlog.push(record.clone()), Err(PushError::TooSlow));
        assert!(
            record.is_unique(),
            "nothing of it is left, though the reader is"
        );
        assert_eq!(backlog.push(record), Err(PushError::Gone));
        assert_eq!(records.next().now_or_never(), Some(None));
    }

    #[test]
    fn a_single_record_and_the_initial_records_may_exceed_the_limit() {
        let (backlog, _records) = record_channel(10);
        assert_eq!(backlog.push(Bytes::from(vec![b'x'; 30])), Ok(()));
        backlog.allow_more_bytes(10);
        assert_eq!(backlog.push(Bytes::from(vec![b'x'; 10])), Ok(()));
        assert_eq!(
            backlog.push(Bytes::from_static(b"x")),
            Err(PushError::TooSlow)
        );
    }

    #[test]
    fn a_stream_ends_after_its_buffered_records() {
        let (backlog, mut records) = record_channel(10);
        assert_eq!(records.next().now_or_never(), None, "it is open");
        assert_eq!(backlog.push(Bytes::from_static(b"last")), Ok(()));
        drop(backlog);
        let last = records.next().now_or_never();
        assert_eq!(last, Some(Some(Bytes::from_static(b"last"))));
        assert_eq!(records.next().now_or_never(), Some(None));
    }

    #[test]
    fn nothing_is_kept_for_a_reader_that_left() {
        let (backlog, records) = record_channel(10);
        let record = Bytes::from(vec![b'x'; 4]);
        assert_eq!(backlog.push(record.clone()), Ok(()));
        drop(records);
        assert!(record.is_unique());
        assert_eq!(backlog.push(record), Err(PushError::Gone));
    }
}
