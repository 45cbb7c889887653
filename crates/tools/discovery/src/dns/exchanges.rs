//! The queries that wait for `--resolvers`. Equal ones share an *exchange*, so that the retries for one silent name do
//! not use up `--dns-forwards-max`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore};

use super::request::Transport;

/// Further equal queries begin another exchange, which bounds the memory of all.
const SHARERS_MAX: usize = 64;

/// A query without its id, and so with all that its response depends on.
type Key = (Transport, Vec<u8>);

pub(super) struct Exchange {
    /// `None` if no resolver has answered.
    pub(super) response: OnceCell<Option<Vec<u8>>>,
    _permit: OwnedSemaphorePermit,
}

pub(super) struct Exchanges {
    n_max: usize,
    permits: Arc<Semaphore>,
    by_query: Mutex<HashMap<Key, Weak<Exchange>>>,
}

impl Exchanges {
    pub(super) fn new(n_max: usize) -> Self {
        Self {
            n_max,
            permits: Arc::new(Semaphore::new(n_max)),
            by_query: Mutex::default(),
        }
    }

    /// The exchange of an equal query that still waits, or a new one; `None` at the limit. `packet` has a whole header.
    pub(super) fn join(&self, transport: Transport, packet: &[u8]) -> Option<Arc<Exchange>> {
        let key = (transport, packet[size_of::<u16>()..].to_vec());
        let mut by_query = self.by_query.lock().unwrap_or_else(PoisonError::into_inner);
        let shared = by_query.get(&key).and_then(Weak::upgrade);
        let is_open =
            |it: &Arc<Exchange>| !it.response.initialized() && Arc::strong_count(it) <= SHARERS_MAX;
        if let Some(exchange) = shared.filter(is_open) {
            return Some(exchange);
        }
        let exchange = Arc::new(Exchange {
            response: OnceCell::new(),
            _permit: Arc::clone(&self.permits).try_acquire_owned().ok()?,
        });
        if by_query.len() >= 2 * self.n_max {
            by_query.retain(|_, it| it.strong_count() > 0);
        }
        by_query.insert(key, Arc::downgrade(&exchange));
        Some(exchange)
    }
}
