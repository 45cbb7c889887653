//! A FIFO semaphore that counts its waiters; it limits concurrent attachments and reports of agents.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(crate) struct AdmissionQueue {
    turns: Arc<Semaphore>,
    n_waiting: AtomicUsize,
}

/// Counts a caller as waiting until it has a permit or is cancelled.
struct Waiter<'a>(&'a AtomicUsize);

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl AdmissionQueue {
    pub(crate) fn new(turns_max: u32) -> Self {
        Self {
            turns: Arc::new(Semaphore::new(turns_max as usize)),
            n_waiting: AtomicUsize::new(0),
        }
    }

    /// Waits for a permit, in the order of arrival.
    pub(crate) async fn acquire(&self) -> OwnedSemaphorePermit {
        if let Ok(turn) = Arc::clone(&self.turns).try_acquire_owned() {
            return turn;
        }
        self.n_waiting.fetch_add(1, Relaxed);
        let _waiter = Waiter(&self.n_waiting);
        Arc::clone(&self.turns)
            .acquire_owned()
            .await
            .expect("it is never closed")
    }

    pub(crate) fn n_waiting(&self) -> usize {
        self.n_waiting.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_waiter_is_counted_until_it_is_served_or_cancelled() {
        let queue = AdmissionQueue::new(1);
        let first = queue.acquire().now_or_never();
        assert!(first.is_some());
        let [mut gone, mut patient] = [(); 2].map(|()| Box::pin(queue.acquire()));
        assert!((&mut gone).now_or_never().is_none() && (&mut patient).now_or_never().is_none());
        assert_eq!(queue.n_waiting(), 2);
        drop((gone, first));
        assert!(patient.now_or_never().is_some());
        assert_eq!(queue.n_waiting(), 0);
    }
}
