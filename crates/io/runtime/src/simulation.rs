//! The thread-local flag of the simulator, which has no other threads, real sockets or real clock.
//!
//! Without the feature `simulation` the flag is constantly false, and simulator code is not compiled in.

use tokio::task::JoinHandle;

#[cfg(feature = "simulation")]
thread_local! {
    static SIMULATED: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Whether this thread is a simulator.
#[cfg(not(feature = "simulation"))]
#[must_use]
#[inline(always)]
pub const fn simulated() -> bool {
    false
}

/// Whether this thread is a simulator.
#[cfg(feature = "simulation")]
#[must_use]
pub fn simulated() -> bool {
    SIMULATED.get()
}

/// Makes this thread a simulator for the rest of its life.
#[cfg(feature = "simulation")]
pub fn simulate() {
    SIMULATED.set(true);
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
    #[cfg(feature = "simulation")]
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
        #[cfg(feature = "simulation")]
        {
            simulate();
            let same = spawn_blocking(|| std::thread::current().id()).await;
            assert_eq!(same.expect("no panic"), own);
        }
    }
}
