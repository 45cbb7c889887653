//! Duties: the tasks that run for as long as a term of leadership, and what happens when one fails.

use std::convert::Infallible;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use regency_runtime::{Backoff, TaskSet};
use tokio::time::{Instant, sleep};

use super::Leader;

const RESTART_FIRST: Duration = Duration::from_millis(100);
const RESTART_MAX: Duration = Duration::from_secs(10);

/// A task that the supervisor starts in each term, and stops at its end.
pub(crate) struct Duty {
    pub(crate) name: &'static str,
    start: Box<dyn Fn(Arc<Leader>) -> BoxFuture<'static, ()> + Send + Sync>,
}

/// Work whose failure must not end the term, because users' input can cause it at every leader in turn.
pub(crate) trait Restartable: Send + Sync + 'static {
    type Error: Send;

    /// Prepares a term. The result is dropped when the term ends.
    fn begin_term(&self) -> impl Future<Output = impl Send> + Send;

    /// Runs until it fails.
    fn run(
        &self,
        leader: &Arc<Leader>,
    ) -> impl Future<Output = Result<Infallible, Self::Error>> + Send;

    /// Repairs what a failure left behind, before the back-off.
    fn recover(&self, leader: &Leader) -> impl Future<Output = ()> + Send;

    /// Reports the failure after the back-off, unless the term has ended by then. `None` means a panic.
    fn report_restart(&self, error: Option<Self::Error>);
}

impl Duty {
    /// A duty that makes the master step down if `run` returns or panics.
    pub(super) fn essential<F>(name: &'static str, run: fn(Arc<Leader>) -> F) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let start = Box::new(move |leader| run(leader).boxed());
        Self { name, start }
    }

    /// A duty that is restarted with a back-off when it fails or panics.
    pub(crate) fn restarting(name: &'static str, work: impl Restartable) -> Self {
        let work = Arc::new(work);
        let start = Box::new(move |leader| run_with_restarts(Arc::clone(&work), leader).boxed());
        Self { name, start }
    }

    pub(crate) fn spawn(&self, leader: &Arc<Leader>, tasks: &mut TaskSet) {
        tasks.spawn_infallible(self.name, (self.start)(Arc::clone(leader)));
    }
}

/// Runs `work` forever, and restarts it after each failure or panic.
async fn run_with_restarts(work: Arc<impl Restartable>, leader: Arc<Leader>) {
    let mut term_guard = None;
    let mut backoff = Backoff::new(RESTART_FIRST, RESTART_MAX);
    loop {
        let start = Instant::now();
        let attempt = async {
            if term_guard.is_none() {
                term_guard = Some(work.begin_term().await);
            }
            work.run(&leader).await
        };
        let result = AssertUnwindSafe(attempt).catch_unwind().await;
        let error = result.ok().and_then(Result::err);
        let recovery = AssertUnwindSafe(work.recover(&leader)).catch_unwind().await;
        if recovery.is_err() {
            tracing::error!("recovery of a failed leader task panicked");
        }
        if start.elapsed() > RESTART_MAX {
            backoff.reset();
        }
        sleep(backoff.next_delay()).await;
        work.report_restart(error);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::mpsc;

    use super::*;
    use crate::api::testing::TestMaster;

    /// Panics in its first `begin_term`, its first `run` and every `recover`. Its later runs fail with their number.
    struct FaultyWork {
        n_terms: AtomicUsize,
        n_runs: AtomicUsize,
        restarts: mpsc::UnboundedSender<Option<usize>>,
    }

    impl Restartable for FaultyWork {
        type Error = usize;

        async fn begin_term(&self) -> impl Send {
            assert!(self.n_terms.fetch_add(1, Ordering::SeqCst) > 0, "injected");
        }

        async fn run(&self, _: &Arc<Leader>) -> Result<Infallible, usize> {
            let earlier_runs = self.n_runs.fetch_add(1, Ordering::SeqCst);
            assert!(earlier_runs > 0, "injected");
            Err(earlier_runs + 1)
        }

        async fn recover(&self, _: &Leader) {
            panic!("injected");
        }

        fn report_restart(&self, error: Option<usize>) {
            self.restarts.send(error).expect("the test listens");
        }
    }

    #[tokio::test]
    async fn a_restarting_duty_survives_a_panic_in_each_of_its_steps() {
        let master = TestMaster::start().await;
        let (restarts, mut reported) = mpsc::unbounded_channel();
        let work = Arc::new(FaultyWork {
            n_terms: AtomicUsize::new(0),
            n_runs: AtomicUsize::new(0),
            restarts,
        });
        let mut duty = regency_runtime::spawn(run_with_restarts(Arc::clone(&work), master.leader));
        for expected in [None, None, Some(2)] {
            tokio::select! {
                ended = &mut duty => panic!("the duty ended: {ended:?}"),
                error = reported.recv() => assert_eq!(error, Some(expected)),
            }
        }
        duty.abort();
        assert_eq!(
            work.n_terms.load(Ordering::SeqCst),
            2,
            "once more after its panic"
        );
    }
}
