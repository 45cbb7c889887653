//! Memory budget for requests in progress, with a share for each caller so that none can exhaust it.
//!
//! | may hold together | with a large request | with a small one |
//! |---|---|---|
//! | one caller | a third | half |
//! | all callers | two thirds | all |
//!
//! A request is *large* above 256 KiB. With the default budget of 384 MiB, it gets its memory only if its caller then
//! holds at most 128 MiB, and all callers 256 MiB. So large requests always leave room for small ones.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;

/// The default size of a budget.
pub const BUDGET_BYTES: usize = 384 << 20;
/// The most memory that a small request takes.
pub const SMALL_BYTES_MAX: usize = 256 << 10;

/// The memory of the requests at one port.
#[derive(Debug)]
pub struct MemoryBudget {
    bytes_max: usize,
    usage: Mutex<Usage>,
    freed: Notify,
    /// Called with the bytes in use after each change.
    report: fn(usize),
}

#[derive(Debug, Default)]
struct Usage {
    total: usize,
    by_caller: BTreeMap<Arc<str>, usize>,
}

/// A failure to reserve memory for a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MemoryError {
    /// The request exceeds the limit for a single request.
    #[error(
        "the request is malformed, or would take more than {0} bytes of memory, which is a third of \
         --request-memory-bytes-max; split it"
    )]
    TooLarge(usize),
    /// Other requests hold the budget.
    #[error("other requests use the memory that --request-memory-bytes-max allows; try again")]
    Exhausted,
}

/// The memory of one request, until it is dropped.
#[derive(Debug)]
pub struct Reservation {
    budget: Arc<MemoryBudget>,
    caller: Arc<str>,
    bytes: usize,
}

impl MemoryBudget {
    /// An unused budget.
    #[must_use]
    pub fn new(bytes_max: usize, report: fn(usize)) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            usage: Mutex::default(),
            freed: Notify::new(),
            report,
        })
    }

    /// An empty reservation.
    #[must_use]
    pub fn reservation(self: &Arc<Self>, caller: Arc<str>) -> Reservation {
        Reservation {
            budget: Arc::clone(self),
            caller,
            bytes: 0,
        }
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservation {
    /// The most memory that one request may reserve.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        self.budget.bytes_max / 3
    }

    /// Whether more than [`SMALL_BYTES_MAX`] is reserved.
    #[must_use]
    pub const fn is_large(&self) -> bool {
        self.bytes > SMALL_BYTES_MAX
    }

    /// Grows the reservation to at least `bytes`, waiting up to `timeout` for memory to be freed.
    ///
    /// # Errors
    /// When the memory is not available; the reservation is then unchanged.
    pub async fn grow_to(&mut self, bytes: usize, timeout: Duration) -> Result<(), MemoryError> {
        if bytes > self.bytes_max() {
            return Err(MemoryError::TooLarge(self.bytes_max()));
        }
        if self.try_grow_to(bytes) {
            return Ok(());
        }
        let budget = Arc::clone(&self.budget);
        let growth = async {
            loop {
                let mut freed = pin!(budget.freed.notified());
                freed.as_mut().enable();
                if self.try_grow_to(bytes) {
                    return;
                }
                freed.await;
            }
        };
        let growth = tokio::time::timeout(timeout, growth).await;
        growth.map_err(|_| MemoryError::Exhausted)
    }

    fn try_grow_to(&mut self, bytes: usize) -> bool {
        let extra_bytes = bytes.saturating_sub(self.bytes);
        let max = self.budget.bytes_max;
        if extra_bytes == 0 {
            return true;
        }
        let (caller_max, total_max) = if bytes > SMALL_BYTES_MAX {
            (max / 3, max / 3 * 2)
        } else {
            (max / 2, max)
        };
        let mut usage = self.budget.usage();
        let caller_bytes = usage.by_caller.get(&self.caller).unwrap_or(&0) + extra_bytes;
        if caller_bytes > caller_max || usage.total + extra_bytes > total_max {
            return false;
        }
        usage
            .by_caller
            .insert(Arc::clone(&self.caller), caller_bytes);
        usage.total += extra_bytes;
        (self.budget.report)(usage.total);
        self.bytes = bytes;
        true
    }

    /// Returns all its memory to the budget.
    pub fn release(&mut self) {
        let bytes = std::mem::take(&mut self.bytes);
        if bytes == 0 {
            return;
        }
        let mut usage = self.budget.usage();
        let remaining = usage.by_caller.remove(&self.caller).unwrap_or(0) - bytes;
        if remaining > 0 {
            usage.by_caller.insert(Arc::clone(&self.caller), remaining);
        }
        usage.total -= bytes;
        (self.budget.report)(usage.total);
        drop(usage);
        self.budget.freed.notify_waiters();
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    async fn take(
        budget: &Arc<MemoryBudget>,
        caller: &str,
        bytes: usize,
    ) -> Result<Reservation, MemoryError> {
        let mut reservation = budget.reservation(caller.into());
        reservation.grow_to(bytes, Duration::ZERO).await?;
        Ok(reservation)
    }

    #[tokio::test]
    async fn large_requests_leave_room_for_other_callers_and_for_small_requests() {
        let budget = MemoryBudget::new(3 * MIB, |_| {});
        let error = async |caller, bytes| take(&budget, caller, bytes).await.err();
        assert_eq!(error("a", MIB + 1).await, Some(MemoryError::TooLarge(MIB)));
        let first = take(&budget, "a", MIB).await.unwrap();
        assert_eq!(error("a", MIB / 2).await, Some(MemoryError::Exhausted));
        let second = take(&budget, "b", MIB).await.unwrap();
        assert_eq!(error("c", MIB / 2).await, Some(MemoryError::Exhausted));
        for caller in ["a", "c"] {
            assert_eq!(error(caller, SMALL_BYTES_MAX).await, None);
        }
        drop((first, second));
        let usage = budget.usage();
        assert_eq!((usage.total, usage.by_caller.len()), (0, 0));
    }

    #[tokio::test]
    async fn a_request_waits_for_memory_that_is_freed() {
        let budget = MemoryBudget::new(3 * MIB, |_| {});
        let first = take(&budget, "a", MIB).await.unwrap();
        let mut second = budget.reservation("a".into());
        let (growth, ()) = tokio::join!(biased; second.grow_to(MIB, Duration::from_secs(60)), async { drop(first) });
        assert_eq!(growth, Ok(()));
    }
}
