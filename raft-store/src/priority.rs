//! CPU priorities (nice values): higher for the replication threads, lower for long background work.
//!
//! When all CPUs are busy, a heartbeat waits like any other work, and enough late heartbeats cause an election. The
//! replication threads use little CPU time, so they get priority where the system permits it.

use std::cell::Cell;
use std::io;
use std::sync::Once;

use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

/// The nice value of work in [`run_at_low_priority`], relative to the rest of the process.
const BACKGROUND_NICE: i32 = 10;

/// Builds the replication runtime. Its workers get this nice value, if the system permits; threads for blocking work
/// keep that of the process.
///
/// A worker sets the value when it first parks: tokio calls the park hook only on workers.
///
/// # Errors
/// When the threads cannot be created.
pub(crate) fn runtime(threads: usize, nice: i32) -> io::Result<Runtime> {
    let process_nice = getpriority_process(None).unwrap_or(0);
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(threads)
        .thread_name("raft")
        .on_thread_start(move || {
            // A thread for blocking work would inherit the raised priority of the worker that creates it.
            // This only ever lowers the priority, which needs no privilege.
            let _ = set_nice(process_nice);
        })
        .enable_all();
    builder.on_thread_park(move || {
        if nice < process_nice {
            set_worker_nice(nice);
        }
        regency_runtime::heap::release_if_due();
    });
    builder.build()
}

/// Sets the nice value of the calling worker, once.
fn set_worker_nice(nice: i32) {
    thread_local! {
        static DONE: Cell<bool> = const { Cell::new(false) };
    }
    static REFUSED: Once = Once::new();
    if DONE.replace(true) {
        return;
    }
    match set_nice(nice) {
        Ok(()) => tracing::debug!(nice, "raised priority of replication thread"),
        Err(error) => REFUSED.call_once(|| {
            tracing::info!(
                nice,
                %error,
                "cannot raise priority of replication threads; grant CAP_SYS_NICE or set LimitNICE if processors are busy"
            );
        }),
    }
}

/// Runs long work on a thread of its own that gets processor time after the rest of the process.
///
/// # Errors
/// When there is no thread for it, or it panicked.
pub(crate) async fn run_at_low_priority<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if regency_runtime::simulated() {
        return Ok(work());
    }
    let (sender, result) = oneshot::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.spawn(move || {
        let process_nice = getpriority_process(None).unwrap_or(0);
        // Raising the nice value needs no privilege.
        let _ = set_nice(process_nice + BACKGROUND_NICE);
        // The receiver is gone if replication has ended.
        let _ = sender.send(work());
    })?;
    result
        .await
        .map_err(|_| io::Error::other(format!("the thread {name} panicked")))
}

/// Sets the nice value of the calling thread.
fn set_nice(nice: i32) -> rustix::io::Result<()> {
    setpriority_process(Some(rustix::thread::gettid()), nice)
}

#[cfg(test)]
mod tests {
    use regency_testkit::wait::eventually_blocking;

    use super::*;

    fn own_nice() -> i32 {
        getpriority_process(Some(rustix::thread::gettid())).expect("a thread")
    }

    #[tokio::test]
    async fn long_work_runs_at_low_priority_and_its_panic_is_reported() {
        let process_nice = getpriority_process(None).expect("a process");
        let nice = run_at_low_priority("test", own_nice).await.expect("runs");
        assert_eq!(nice, (process_nice + BACKGROUND_NICE).min(19));
        let failed = run_at_low_priority("test", || panic!("of the test")).await;
        assert!(failed.is_err_and(|error| error.to_string().contains("panicked")));
    }

    #[test]
    fn workers_alone_are_favoured_where_that_is_permitted() {
        let process_nice = own_nice();
        let wanted = process_nice - 1;
        let permitted = std::thread::spawn(move || set_nice(wanted).is_ok())
            .join()
            .expect("a thread");
        let expected = if permitted { wanted } else { process_nice };
        let runtime = runtime(2, wanted).expect("threads");
        // A worker may not have slept yet.
        eventually_blocking(|| {
            let nice = runtime.block_on(runtime.spawn(async { own_nice() }));
            assert_eq!(nice.ok(), Some(expected));
        });
        for _ in 0..100 {
            let blocking = async { tokio::task::spawn_blocking(own_nice).await };
            let blocking = runtime.block_on(runtime.spawn(blocking));
            assert_eq!(blocking.expect("not cancelled").ok(), Some(process_nice));
        }
    }
}
