//! The end of a client's input during an HTTP/1 request.
//!
//! A client that has left sends the same FIN as one that only *half-closes* and still reads, such as `printf … | nc`.
//! hyper either aborts the request of both, or notices neither (`mid_message_detect_eof` in `src/proto/h1/conn.rs`). So
//! the end is hidden from hyper for as long as the client may wait for an answer:
//!
//! | state of the request | the end is hidden |
//! |---|---|
//! | no response yet | until a probe fails |
//! | a response of known length | until it is sent |
//! | a response of unknown length, which may be a stream | only if it came with the request, and until the response pauses |
//!
//! A *probe* sends the bytes with which every response begins. The host of a client that has left answers the first with
//! a reset, which fails the next. A write's handler pauses until the probe has passed: a master that was frozen must not
//! carry out what its clients have given up. A failed probe ends the connection, and its request with it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use regency_tls::Stream;
use tokio::io::AsyncWrite as _;
use tokio::time::{Instant, Sleep, sleep};

use super::progress::{ClientPresence, ConnectionProgress, RequestPhase};

/// The beginning of every response, of which a probe sends one byte in each step.
const PROBE: &[u8] = b"HTTP/1.";
/// The time between two steps. A probe thus waits 240 ms for a reset.
const STEP_INTERVAL: Duration = Duration::from_millis(40);
/// An end of input that comes later than this after the request is that of a client that leaves its stream.
const HALF_CLOSE_DELAY_MAX: Duration = Duration::from_millis(500);
/// The pause after which a read is probed, and a stream or an incomplete request ends.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// A connection whose input has ended.
#[derive(Debug)]
pub(super) struct HalfClose {
    since: Instant,
    came_with_request: bool,
    next_step: Pin<Box<Sleep>>,
    /// The part of [`PROBE`] that was not sent yet.
    unsent: &'static [u8],
    /// Bytes that were sent ahead, and that hyper's output must lose.
    n_sent_ahead: usize,
}

impl HalfClose {
    pub(super) fn new(last_input: Instant) -> Self {
        Self {
            since: Instant::now(),
            came_with_request: last_input.elapsed() <= HALF_CLOSE_DELAY_MAX,
            next_step: Box::pin(sleep(Duration::ZERO)),
            unsent: PROBE,
            n_sent_ahead: 0,
        }
    }

    /// Ready when hyper is to see the end of the input; with an error if the client has left.
    pub(super) fn poll_end(
        &mut self,
        stream: &mut Stream,
        progress: &ConnectionProgress,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            let has_paused = self.since.max(progress.last_sent()).elapsed() >= PAUSE_MAX;
            let is_blocked = progress.is_blocked();
            let needs_probe = match progress.request_phase() {
                // hyper may still hold the end of the last response.
                RequestPhase::Idle | RequestPhase::StreamedResponse if is_blocked => false,
                RequestPhase::Idle => return Poll::Ready(Ok(())),
                RequestPhase::StreamedResponse if has_paused || !self.came_with_request => {
                    return Poll::Ready(Ok(()));
                }
                RequestPhase::StreamedResponse | RequestPhase::SizedResponse => false,
                RequestPhase::Handler { .. } if has_paused && progress.awaits_body() => {
                    return Poll::Ready(Ok(()));
                }
                RequestPhase::Handler { is_read: true } => has_paused,
                RequestPhase::Handler { is_read: false } => {
                    progress.set_client(if self.unsent.is_empty() {
                        ClientPresence::Assumed
                    } else {
                        ClientPresence::InDoubt
                    });
                    true
                }
            };
            ready!(self.next_step.as_mut().poll(cx));
            if needs_probe && !is_blocked {
                ready!(self.poll_probe_step(stream, cx))?;
            }
            let next_step_at = Instant::now() + STEP_INTERVAL;
            self.next_step.as_mut().reset(next_step_at);
        }
    }

    fn poll_probe_step(
        &mut self,
        stream: &mut Stream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(byte) = self.unsent.get(..1) {
            let n_written = ready!(Pin::new(&mut *stream).poll_write(cx, byte))?;
            self.unsent = &self.unsent[n_written..];
            self.n_sent_ahead += n_written;
        }
        Pin::new(stream).poll_flush(cx)
    }

    /// Returns how many of the next `n_bytes` of hyper's output are already sent, and counts them as written.
    pub(super) fn skip_sent_bytes(&mut self, n_bytes: usize) -> usize {
        if self.n_sent_ahead == 0 {
            return 0;
        }
        // The response goes on from here, so no byte of the probe may follow.
        self.unsent = &[];
        let n_skipped = self.n_sent_ahead.min(n_bytes);
        self.n_sent_ahead -= n_skipped;
        n_skipped
    }
}
