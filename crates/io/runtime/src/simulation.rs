//! The thread-local flag of the simulator, which has no other threads, real sockets or real clock.
//!
//! Without debug assertions the flag is constantly false, so a release never takes a simulated path.

use tokio::task::JoinHandle;

thread_local! {
    static SIMULATED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Whether this thread is a simulator.
#[must_use]
#[inline]
pub fn simulated() -> bool {
    cfg!(debug_assertions) && SIMULATED.get()
}

/// Makes this thread a simulator for the rest of its life.
///
/// # Panics
/// In a build without debug assertions.
pub fn simulate() {
    SIMULATED.set(true);
    assert!(
        simulated(),
        "the simulator needs debug assertions: build it with --profile night instead of --release"
    );
}

/// Runs blocking work on another thread; in the simulator immediately.
///
/// # Panics
/// When called outside of a tokio runtime.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_boxed_work(Box::new(work))
}

/// Takes a box, so that tokio's code is compiled once for each type of result instead of once for each closure.
fn spawn_boxed_work<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> JoinHandle<T> {
    if simulated() {
        return crate::spawn(async move { work() });
    }
    tokio::task::spawn_blocking(work)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_is_done_on_another_thread_unless_simulated() {
        let own = std::thread::current().id();
        let other = spawn_blocking(|| std::thread::current().id()).await;
        assert_ne!(other.expect("no panic"), own);
        simulate();
        let same = spawn_blocking(|| std::thread::current().id()).await;
        assert_eq!(same.expect("no panic"), own);
    }
}
