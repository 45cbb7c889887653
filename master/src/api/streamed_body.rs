//! Response bodies that the read pool writes as the client reads them.
//!
//! The *read pool* is the set of threads that encode responses. serde cannot suspend, so a writer that waits for its
//! client holds a thread of the pool. It therefore waits only while no other response needs one. After that it writes
//! the rest into memory, and a slow client delays nobody else. That memory counts towards the port's budget for unread
//! responses.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::{self, Thread};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::Extensions;
use futures::{StreamExt as _, stream};
use regency_http::server::{ResponseAccount, ResponseCharge};
use tokio::sync::mpsc;

use super::read_pool::{has_waiting_work, spawn_on_read_pool};

/// A smaller body is sent whole, with a `Content-Length`.
const CHUNK_BYTES: usize = 1 << 20;
/// The writer waits while this many chunks are unread.
const UNREAD_CHUNKS_MAX: usize = 2;
/// Interval at which a waiting writer looks whether its thread is needed.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs `write` on the read pool, and returns the body once its first chunk is ready; `None` if `write` failed before
/// that. A later failure aborts the body with an error.
pub(crate) async fn streamed_body(
    request: &Extensions,
    write: impl FnOnce(&mut BodyWriter) -> io::Result<()> + Send + 'static,
) -> Option<Body> {
    let (sender, mut chunks) = mpsc::unbounded_channel();
    let n_unread = Arc::new(AtomicUsize::new(0));
    let mut writer = BodyWriter {
        buffer: Vec::new(),
        account: request.get().cloned(),
        chunks: sender,
        n_unread: Arc::clone(&n_unread),
    };
    let writing = spawn_on_read_pool(move || write(&mut writer).and_then(|()| writer.finish()));
    regency_runtime::spawn(async move {
        match writing.await.unwrap_or_else(|panic| Err(panic.into())) {
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                tracing::error!(%error, "cannot encode response");
            }
            // Written, or the client has gone.
            _ => {}
        }
    });
    let first = chunks.recv().await?;
    if first.is_last {
        return Some(first.bytes.into());
    }
    Some(chunked_body(first, chunks, n_unread))
}

/// The body of `first` and the chunks after it. Each chunk that is read wakes the writer.
fn chunked_body(
    first: Chunk,
    chunks: mpsc::UnboundedReceiver<Chunk>,
    n_unread: Arc<AtomicUsize>,
) -> Body {
    // `None` means that the writer ended before its last chunk.
    let consume_chunk = move |chunk: Option<Chunk>| {
        let chunk = chunk.ok_or_else(|| io::Error::other("the response could not be completed"))?;
        n_unread.fetch_sub(1, Relaxed);
        chunk.writer.unpark();
        io::Result::Ok(chunk.bytes)
    };
    // The receiver is dropped after the last chunk, which ends the stream.
    let rest = stream::unfold(Some(chunks), |chunks| async {
        let mut chunks = chunks?;
        let chunk = chunks.recv().await;
        let has_more = chunk.as_ref().is_some_and(|chunk| !chunk.is_last);
        Some((chunk, has_more.then_some(chunks)))
    });
    Body::from_stream(stream::iter([Some(first)]).chain(rest).map(consume_chunk))
}

struct Chunk {
    bytes: Bytes,
    is_last: bool,
    /// The thread to wake when this chunk has been read.
    writer: Thread,
    /// Charges the bytes to the response budget until the server takes them and counts them itself.
    _charge: Option<ResponseCharge>,
}

/// The writing end of a streamed body.
pub(crate) struct BodyWriter {
    buffer: Vec<u8>,
    /// Absent if the request came from within this process.
    account: Option<Arc<ResponseAccount>>,
    chunks: mpsc::UnboundedSender<Chunk>,
    n_unread: Arc<AtomicUsize>,
}

impl BodyWriter {
    fn send(&mut self, is_last: bool) -> io::Result<()> {
        let chunk = Chunk {
            _charge: self
                .account
                .as_ref()
                .map(|account| account.charge(self.buffer.len())),
            bytes: std::mem::take(&mut self.buffer).into(),
            is_last,
            writer: thread::current(),
        };
        self.n_unread.fetch_add(1, Relaxed);
        self.chunks
            .send(chunk)
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    #[cold]
    fn send_and_wait(&mut self) -> io::Result<()> {
        let is_last = false;
        self.send(is_last)?;
        while self.n_unread.load(Relaxed) >= UNREAD_CHUNKS_MAX && self.may_wait() {
            thread::park_timeout(POLL_INTERVAL);
        }
        self.buffer.reserve(CHUNK_BYTES);
        Ok(())
    }

    /// Whether the client is still connected, and nothing else needs this thread. The simulator has one thread, so the
    /// writer never waits there.
    fn may_wait(&self) -> bool {
        !(self.chunks.is_closed() || has_waiting_work() || regency_runtime::simulated())
    }

    fn finish(&mut self) -> io::Result<()> {
        let is_last = true;
        self.send(is_last)
    }
}

impl Write for BodyWriter {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.buffer.len() + bytes.len() > CHUNK_BYTES {
            self.send_and_wait()?;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use axum::body::{HttpBody as _, to_bytes};
    use futures::future::join_all;

    use super::*;

    const LINE: [u8; 1000] = [b'x'; 1000];

    async fn lines(n: usize, end: io::Result<()>) -> Option<Body> {
        streamed_body(&Extensions::new(), move |out| {
            (0..n).try_for_each(|_| out.write_all(&LINE)).and(end)
        })
        .await
    }

    #[tokio::test]
    async fn a_small_body_has_a_length_and_a_failure_is_never_a_complete_body() {
        let small = lines(3, Ok(())).await.expect("it is written");
        assert_eq!(small.size_hint().exact(), Some(3000));
        assert!(lines(3, Err(io::Error::other("early"))).await.is_none());
        let broken = lines(3000, Err(io::Error::other("late")))
            .await
            .expect("it begins");
        assert!(to_bytes(broken, usize::MAX).await.is_err());
    }

    #[tokio::test]
    async fn more_clients_than_threads_get_a_beginning_without_reading_and_then_all_of_it() {
        let n_clients = std::thread::available_parallelism().map_or(1, usize::from) + 2;
        for body in join_all((0..n_clients).map(|_| lines(6000, Ok(())))).await {
            let bytes = to_bytes(body.expect("it begins"), usize::MAX).await;
            assert_eq!(bytes.expect("it is complete").len(), 6_000_000);
        }
    }
}
