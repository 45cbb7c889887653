//! The memory budget of a port for responses that its clients have not read.
//!
//! Above the budget, connections are closed, beginning with the one whose client has read nothing for longest. The
//! connection that holds most does not count, so a response of any size can be read.
//!
//! Each connection has an *account*. A *charge* adds bytes to its *balance* until the charge is dropped.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use metrics::{counter, gauge};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::progress::ConnectionProgress;
use crate::metrics::{OVER_LIMIT, UNREAD_BYTES, UNREAD_BYTES_MAX};

/// Smaller pieces of a body are not counted: the write buffer of a connection bounds them.
const COUNTED_BYTES_MIN: usize = 16 * 1024;

/// Extension of a response that has a limit of its own, and must not be cut because of other clients.
#[derive(Debug, Clone, Copy)]
pub struct BudgetExemption;

#[derive(Debug)]
pub(super) struct ResponseBudget {
    bytes_max: usize,
    n_accounts: AtomicU64,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    total_bytes: usize,
    /// The connections with unread bytes, by the number of their account.
    balances: BTreeMap<u64, Balance>,
}

#[derive(Debug)]
struct Balance {
    account: Arc<ResponseAccount>,
    bytes: usize,
    /// The time since which the connection has had unread bytes.
    since: Instant,
}

/// One connection's share of the budget; in an `Arc`, an extension of each request. The server charges what a body has
/// yielded. A handler charges what it buffers before that.
#[derive(Debug)]
pub struct ResponseAccount {
    budget: Arc<ResponseBudget>,
    number: u64,
    peer: SocketAddr,
    progress: Arc<ConnectionProgress>,
    is_evicted: AtomicBool,
    /// Notified when the connection must be closed.
    pub(super) eviction: Notify,
}

/// Bytes that count as unread until this is dropped.
#[derive(Debug)]
pub struct ResponseCharge {
    account: Arc<ResponseAccount>,
    bytes: usize,
}

struct ChargedBytes {
    bytes: Bytes,
    _charge: ResponseCharge,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl ResponseBudget {
    pub(super) fn new(bytes_max: usize) -> Arc<Self> {
        gauge!(UNREAD_BYTES_MAX).set(bytes_max as f64);
        Arc::new(Self {
            bytes_max,
            n_accounts: AtomicU64::new(0),
            usage: Mutex::default(),
        })
    }

    pub(super) fn open_account(self: &Arc<Self>, peer: SocketAddr) -> Arc<ResponseAccount> {
        Arc::new(ResponseAccount {
            budget: Arc::clone(self),
            number: self.n_accounts.fetch_add(1, Relaxed),
            peer,
            progress: Arc::new(ConnectionProgress::new()),
            is_evicted: AtomicBool::new(false),
            eviction: Notify::new(),
        })
    }

    fn usage(&self) -> MutexGuard<'_, Usage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Balance {
    /// The time since which the client has had unread bytes and has read none.
    fn stalled_since(&self) -> Instant {
        self.since.max(self.account.progress.last_sent())
    }
}

impl Usage {
    /// Removes the slowest reader, if the budget is exceeded.
    fn evict_slowest_if_over_budget(&mut self, bytes_max: usize) -> Option<Balance> {
        let excess = self.total_bytes.checked_sub(bytes_max)?;
        let fits_without_largest = self.balances.values().any(|it| it.bytes >= excess);
        if fits_without_largest {
            return None;
        }
        let (&slowest, _) = self
            .balances
            .iter()
            .min_by_key(|(_, balance)| balance.stalled_since())?;
        let balance = self.balances.remove(&slowest)?;
        self.total_bytes -= balance.bytes;
        balance.account.is_evicted.store(true, Relaxed);
        Some(balance)
    }
}

impl ResponseAccount {
    pub(super) fn progress(&self) -> Arc<ConnectionProgress> {
        Arc::clone(&self.progress)
    }

    /// Counts `bytes` as unread, and closes connections, possibly this one, until the budget holds.
    #[must_use]
    pub fn charge(self: &Arc<Self>, bytes: usize) -> ResponseCharge {
        let bytes_max = self.budget.bytes_max;
        let mut usage = self.budget.usage();
        // An evicted connection is not charged: its buffers are about to be freed.
        if !self.is_evicted.load(Relaxed) {
            let empty = || Balance {
                account: Arc::clone(self),
                bytes: 0,
                since: Instant::now(),
            };
            usage
                .balances
                .entry(self.number)
                .or_insert_with(empty)
                .bytes += bytes;
            usage.total_bytes += bytes;
        }
        let evicted: Vec<Balance> =
            std::iter::from_fn(|| usage.evict_slowest_if_over_budget(bytes_max)).collect();
        gauge!(UNREAD_BYTES).set(usage.total_bytes as f64);
        drop(usage);
        for balance in evicted {
            balance.account.eviction.notify_one();
            counter!(OVER_LIMIT, "limit" => "unread_bytes").increment(1);
            tracing::warn!(
                peer = %balance.account.peer,
                unread_bytes = balance.bytes,
                limit = bytes_max,
                "closed connection of slowest reader: --http-unread-bytes-max reached"
            );
        }
        ResponseCharge {
            account: Arc::clone(self),
            bytes,
        }
    }

    /// The same bytes, charged until they are freed. hyper keeps them, without a copy, until the last one is written to
    /// a socket with vectored writes (`WriteStrategy::Queue` in `src/proto/h1/io.rs`).
    pub(super) fn charge_until_freed(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        if bytes.len() < COUNTED_BYTES_MIN {
            return bytes;
        }
        Bytes::from_owner(ChargedBytes {
            _charge: self.charge(bytes.len()),
            bytes,
        })
    }
}

impl Drop for ResponseCharge {
    fn drop(&mut self) {
        let mut usage = self.account.budget.usage();
        // An evicted connection has no balance: its bytes were subtracted at the eviction.
        let Some(balance) = usage.balances.get_mut(&self.account.number) else {
            return;
        };
        balance.bytes -= self.bytes;
        if balance.bytes == 0 {
            usage.balances.remove(&self.account.number);
        }
        usage.total_bytes -= self.bytes;
        gauge!(UNREAD_BYTES).set(usage.total_bytes as f64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_reader_is_evicted_and_one_response_may_exceed_the_budget() {
        let budget = ResponseBudget::new(100);
        let accounts = [1, 2, 3].map(|port| budget.open_account(([127, 0, 0, 1], port).into()));
        let evicted = || accounts.each_ref().map(|it| it.is_evicted.load(Relaxed));
        let [reading, stalled, new] = &accounts;
        let mut charges = vec![reading.charge(5000), stalled.charge(100)];
        assert_eq!(evicted(), [false; 3]);
        let charged_at = Instant::now();
        while reading.progress.last_sent() <= charged_at {
            reading.progress.record_output();
        }
        charges.push(new.charge(1));
        charges.push(stalled.charge(1000));
        assert_eq!(evicted(), [false, true, false]);
        assert_eq!(budget.usage().total_bytes, 5001);
        drop(charges);
        let usage = budget.usage();
        assert_eq!((usage.total_bytes, usage.balances.len()), (0, 0));
    }
}
