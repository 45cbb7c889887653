//! A pool of low-priority threads that encode large responses, such as the whole state as JSON or protobuf.
//!
//! There is one thread per processor, with a higher nice value than the rest of the master. However many clients
//! request the state, writes and other requests proceed, and at most one response per thread is being built.

use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use axum::body::Body;
use axum::http::{Response, StatusCode};
use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinError;

use crate::api::responses::text;

/// Added to the nice value of the process for these threads.
const NICE_INCREMENT: i32 = 10;

static N_THREADS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
/// Work that runs on the pool or waits for it.
static N_JOBS: AtomicUsize = AtomicUsize::new(0);

static THREADS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    let runtime = Builder::new_current_thread()
        .max_blocking_threads(*N_THREADS)
        .thread_name("answers")
        .on_thread_start(|| {
            let base_nice = getpriority_process(None).unwrap_or(0);
            // Raising a thread's nice value needs no privilege, so this does not fail.
            let _ = setpriority_process(Some(rustix::thread::gettid()), base_nice + NICE_INCREMENT);
        })
        .build();
    runtime
        .inspect_err(|error| tracing::warn!(%error, "cannot start threads for large responses"))
        .ok()
});

/// A guard that counts in [`N_JOBS`].
struct CountedJob;

impl CountedJob {
    fn begin() -> Self {
        N_JOBS.fetch_add(1, Relaxed);
        Self
    }
}

impl Drop for CountedJob {
    fn drop(&mut self) {
        N_JOBS.fetch_sub(1, Relaxed);
    }
}

/// Whether work waits for a thread of the pool.
pub(super) fn has_waiting_work() -> bool {
    N_JOBS.load(Relaxed) > *N_THREADS
}

/// Runs long work on the read pool.
///
/// # Errors
/// If `work` panicked.
pub(crate) async fn spawn_on_read_pool<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    if regency_runtime::simulated() {
        return regency_runtime::spawn_blocking(work).await;
    }
    let job = CountedJob::begin();
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(move || {
        let _job = job;
        work()
    });
    match &*THREADS {
        Some(threads) => threads.spawn_blocking(work).await,
        None => regency_runtime::spawn_blocking(work).await,
    }
}

/// Builds a large response on the read pool.
pub(crate) async fn respond_on_read_pool(
    build: impl FnOnce() -> Response<Body> + Send + 'static,
) -> Response<Body> {
    spawn_on_read_pool(build).await.unwrap_or_else(|error| {
        tracing::error!(%error, "cannot encode response");
        encoding_failed()
    })
}

/// The response in place of one that could not be built.
pub(crate) fn encoding_failed() -> Response<Body> {
    text(
        StatusCode::INTERNAL_SERVER_ERROR,
        "the answer could not be made",
    )
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn large_responses_are_queued_and_run_at_low_priority() {
        let work = || {
            std::thread::sleep(Duration::from_millis(2));
            let own = rustix::thread::gettid();
            (own.as_raw_pid(), getpriority_process(Some(own)).ok())
        };
        let all = futures::future::join_all((0..64).map(|_| spawn_on_read_pool(work))).await;
        let all: BTreeSet<_> = all.into_iter().map(|one| one.expect("no panic")).collect();
        let n_max = std::thread::available_parallelism().map_or(1, usize::from);
        assert!(all.len() <= n_max, "{all:?}");
        let ordinary = getpriority_process(None).expect("a process");
        let nice = Some((ordinary + NICE_INCREMENT).min(19));
        assert!(all.iter().all(|(_, own)| *own == nice), "{all:?}");
    }
}
