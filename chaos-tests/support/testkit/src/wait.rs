//! Polling helpers for tests: they wait for a condition with a deadline, never for a fixed time.
//!
//! A test that waits for one thing and then asserts on another has a race. Put everything that becomes true at some
//! point into one [`eventually`] block. Keep what must hold at every moment outside of it, because a failure in the
//! block is tried again.

use std::cell::Cell;
use std::future::poll_fn;
use std::panic::{self, AssertUnwindSafe};
use std::pin::pin;
use std::sync::Once;
use std::task::Poll;
use std::time::{Duration, Instant};

/// The default deadline. It is long, because test machines are slow and only a failing test reaches it.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// The shortest interval between polls.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);

/// The pause before the next poll. It grows with the wait, because polls take the processors from what is awaited.
fn pause(waited: Duration) -> Duration {
    (waited / 5).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)
}

thread_local! {
    /// Whether a panic of this thread is an attempt that will be repeated, and so is not printed.
    static IS_IN_ATTEMPT: Cell<bool> = const { Cell::new(false) };
}

/// Repeats a block of assertions until all of them hold, and returns its value.
///
/// # Panics
/// After [`PATIENCE`], with the line and the values of the assertion that still fails.
pub async fn eventually<T>(assertions: impl AsyncFnMut() -> T) -> T {
    eventually_within(PATIENCE, assertions).await
}

/// Like [`eventually`], with another deadline.
pub async fn eventually_within<T>(patience: Duration, mut assertions: impl AsyncFnMut() -> T) -> T {
    let began = Instant::now();
    while began.elapsed() < patience {
        let mut block = pin!(assertions());
        let outcome = poll_fn(|context| match attempt(|| block.as_mut().poll(context)) {
            Some(poll) => poll.map(Some),
            None => Poll::Ready(None),
        });
        if let Some(value) = outcome.await {
            return value;
        }
        tokio::time::sleep(pause(began.elapsed())).await;
    }
    assertions().await
}

/// Like [`eventually`], for tests without a runtime.
pub fn eventually_blocking<T>(mut assertions: impl FnMut() -> T) -> T {
    let began = Instant::now();
    while began.elapsed() < PATIENCE {
        if let Some(value) = attempt(&mut assertions) {
            return value;
        }
        std::thread::sleep(pause(began.elapsed()));
    }
    assertions()
}

/// Returns `None` if the block panics, without printing the panic.
fn attempt<T>(block: impl FnOnce() -> T) -> Option<T> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print_panic = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_IN_ATTEMPT.get() {
                print_panic(info);
            }
        }));
    });
    let was_in_attempt = IS_IN_ATTEMPT.replace(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(block));
    IS_IN_ATTEMPT.set(was_in_attempt);
    outcome.ok()
}

/// Polls until there is a value. A panic of the probe fails the test immediately.
///
/// # Panics
/// When there is none within [`PATIENCE`]; `what` describes the awaited condition.
pub async fn until<T, F: Future<Output = Option<T>>>(what: &str, probe: impl FnMut() -> F) -> T {
    let value = poll(PATIENCE, pause, probe).await;
    value.unwrap_or_else(|| panic!("within {PATIENCE:?} never: {what}"))
}

/// Polls a synchronous condition until it holds.
///
/// # Panics
/// When it does not hold within [`PATIENCE`].
pub async fn until_true(what: &str, mut condition: impl FnMut() -> bool) {
    until(what, || std::future::ready(condition().then_some(()))).await;
}

/// Polls until there is a value or the time is over.
pub async fn within<T, F: Future<Output = Option<T>>>(
    patience: Duration,
    interval: Duration,
    probe: impl FnMut() -> F,
) -> Option<T> {
    poll(patience, |_| interval, probe).await
}

async fn poll<T, F: Future<Output = Option<T>>>(
    patience: Duration,
    pause: impl Fn(Duration) -> Duration,
    mut probe: impl FnMut() -> F,
) -> Option<T> {
    let began = Instant::now();
    loop {
        let value = probe().await;
        if value.is_some() || began.elapsed() >= patience {
            return value;
        }
        tokio::time::sleep(pause(began.elapsed())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_block_is_repeated_until_all_its_assertions_hold() {
        let mut attempts = 0;
        let value = eventually(async || {
            attempts += 1;
            assert!(attempts > 1);
            tokio::task::yield_now().await;
            assert!(attempts > 2);
            attempts
        });
        assert_eq!(value.await, 3);
        assert!(!IS_IN_ATTEMPT.get());
    }

    #[tokio::test]
    #[should_panic(expected = "TASK_STAGING")]
    async fn the_failure_shows_the_last_value() {
        let state = String::from("TASK_STAGING");
        eventually_within(POLL_INTERVAL, async || assert_eq!(state, "TASK_RUNNING")).await;
    }
}
