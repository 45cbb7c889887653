//! Futures that outlive a caller who stops waiting for them.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::runtime::Handle;

/// The future of [`run_to_completion`].
pub struct Completion<T: Send + 'static> {
    /// `None` once the work has finished or panicked.
    work: Option<Pin<Box<dyn Future<Output = T> + Send>>>,
}

/// Runs `work` in the task that awaits the result. If that task drops the future early, the rest of `work` is spawned,
/// so the guards that `work` owns are held until its end. Unlike a spawned task, `work` begins in the caller's order,
/// and costs no wake-up.
pub fn run_to_completion<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Completion<T> {
    Completion {
        work: Some(Box::pin(work)),
    }
}

impl<T: Send + 'static> Future for Completion<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut work = self
            .work
            .take()
            .expect("a future is not polled after its end");
        let polled = work.as_mut().poll(cx);
        if polled.is_pending() {
            self.work = Some(work);
        }
        polled
    }
}

impl<T: Send + 'static> Drop for Completion<T> {
    fn drop(&mut self) {
        // Without a runtime the process is ending.
        if let Some(work) = self.work.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(work);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn abandoned_work_runs_to_its_end() {
        let (request, requested) = oneshot::channel();
        let (reply, replied) = oneshot::channel();
        drop(run_to_completion(
            async move { reply.send(requested.await) },
        ));
        assert_eq!(request.send(7), Ok(()));
        assert_eq!(replied.await, Ok(Ok(7)));
    }
}
