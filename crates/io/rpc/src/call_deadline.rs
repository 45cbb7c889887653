//! The deadline of an HTTP/2 connection to the agent port that carries no attachment.
//!
//! Such a connection outlives its calls and gets no keep-alive pings, so nothing else would close it.
//!
//! An *attachment* is the long call in which an agent and its master exchange messages.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

/// The calls of one connection that have sent their first message.
#[derive(Debug, Clone)]
pub(crate) struct OpenCalls(Arc<Mutex<CallCount>>);

#[derive(Debug)]
struct CallCount {
    n_open: usize,
    last_ended: Instant,
}

/// Keeps the connection open until it is dropped.
#[derive(Debug)]
pub(crate) struct CallGuard(OpenCalls);

impl OpenCalls {
    fn lock(&self) -> MutexGuard<'_, CallCount> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn begin_call(self) -> CallGuard {
        self.lock().n_open += 1;
        CallGuard(self)
    }

    fn idle_time(&self) -> Duration {
        let count = self.lock();
        match count.n_open {
            0 => count.last_ended.elapsed(),
            _ => Duration::ZERO,
        }
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        let mut count = self.0.lock();
        count.n_open -= 1;
        count.last_ended = Instant::now();
    }
}

/// Expires when a connection has had no open call for `timeout`.
#[derive(Debug)]
pub(crate) struct CallDeadline {
    pub(crate) calls: OpenCalls,
    timeout: Duration,
    timer: Pin<Box<Sleep>>,
}

impl CallDeadline {
    pub(crate) fn new(timeout: Duration) -> Self {
        let count = CallCount {
            n_open: 0,
            last_ended: Instant::now(),
        };
        Self {
            calls: OpenCalls(Arc::new(Mutex::new(count))),
            timeout,
            timer: Box::pin(sleep(timeout)),
        }
    }

    pub(crate) fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let remaining = self.timeout.saturating_sub(self.calls.idle_time());
            if remaining.is_zero() {
                return Poll::Ready(());
            }
            self.timer.set(sleep(remaining));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn a_connection_expires_only_without_a_call() {
        let timeout = Duration::from_millis(1);
        let mut deadline = CallDeadline::new(timeout);
        let call = deadline.calls.clone().begin_call();
        let mut expiry = poll_fn(|cx| deadline.poll_expired(cx));
        assert!(
            tokio::time::timeout(timeout * 20, &mut expiry)
                .await
                .is_err()
        );
        drop(call);
        assert!(
            tokio::time::timeout(Duration::from_secs(60), expiry)
                .await
                .is_ok()
        );
    }
}
