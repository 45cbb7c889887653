//! The choice of a backend: round robin, with those that failed recently as the last resort.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use regency_runtime::Backoff;
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::Notify;

use super::relay::set_socket_options;
use crate::metrics;

/// How long a backend is avoided after a failure.
const AVOIDANCE: Duration = Duration::from_secs(5);
/// Pauses after all backends have failed.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Rotation {
    backends: Vec<SocketAddr>,
    /// The index at which the next search begins, modulo the number of backends.
    next: usize,
    avoided_until: BTreeMap<SocketAddr, Instant>,
}

impl Rotation {
    /// Picks the next backend that this connection has not `tried`.
    fn pick(&mut self, tried: &[SocketAddr], now: Instant) -> Option<SocketAddr> {
        // A dead machine may have several instances, and each would cost a timeout.
        let is_on_untried_machine =
            |backend: SocketAddr| tried.iter().all(|failed| failed.ip() != backend.ip());
        let index = self
            .find_next(|it| is_on_untried_machine(it) && !self.is_avoided(it, now))
            .or_else(|| self.find_next(|it| !tried.contains(&it) && !self.is_avoided(it, now)))
            .or_else(|| self.find_next(|it| !tried.contains(&it)))?;
        let backend = self.backends[index];
        self.next = index + 1;
        // If the backend has failed before, others keep avoiding it while this connection finds out whether it has
        // recovered.
        if let Some(until) = self.avoided_until.get_mut(&backend) {
            *until = now + AVOIDANCE;
        }
        Some(backend)
    }

    /// The index of the first suitable backend, in one round from `next`.
    fn find_next(&self, is_suitable: impl Fn(SocketAddr) -> bool) -> Option<usize> {
        let count = self.backends.len();
        (self.next..self.next + count)
            .map(|index| index % count)
            .find(|&index| is_suitable(self.backends[index]))
    }

    fn is_avoided(&self, backend: SocketAddr, now: Instant) -> bool {
        self.avoided_until
            .get(&backend)
            .is_some_and(|&until| now < until)
    }
}

#[derive(Default)]
pub(super) struct Balancer {
    rotation: Mutex<Rotation>,
    changed: Notify,
}

impl Balancer {
    fn rotation(&self) -> MutexGuard<'_, Rotation> {
        self.rotation.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_backends(&self, backends: &[SocketAddr]) {
        let mut rotation = self.rotation();
        if rotation.backends != backends {
            if rotation.backends.is_empty() {
                // Begin at a random backend. Otherwise the first connections of all machines would go to one instance.
                rotation.next = RandomState::new().hash_one(backends) as usize % backends.len();
            }
            rotation.backends = backends.to_vec();
            rotation
                .avoided_until
                .retain(|backend, _| backends.contains(backend));
            self.changed.notify_waiters();
        }
    }

    /// Tries backends, each for `timeout`, until one accepts.
    pub(super) async fn connect(&self, timeout: Duration) -> TcpStream {
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
        let mut tried = Vec::new();
        loop {
            let changed = self.changed.notified();
            let Some(backend) = self.rotation().pick(&tried, Instant::now()) else {
                tokio::select! {
                    () = changed => {}
                    () = backoff.wait() => {}
                }
                tried.clear();
                continue;
            };
            match connect_to(backend, timeout).await {
                Ok(stream) => {
                    self.rotation().avoided_until.remove(&backend);
                    return stream;
                }
                Err(error) => {
                    self.record_failure(backend, &error);
                    tried.push(backend);
                }
            }
        }
    }

    fn record_failure(&self, backend: SocketAddr, error: &io::Error) {
        ::metrics::counter!(metrics::CONNECT_FAILURES).increment(1);
        let previous = self
            .rotation()
            .avoided_until
            .insert(backend, Instant::now() + AVOIDANCE);
        if previous.is_none() {
            tracing::info!(%backend, %error, "cannot connect to instance; preferring others");
        }
    }
}

async fn connect_to(backend: SocketAddr, timeout: Duration) -> io::Result<TcpStream> {
    let stream = tokio::time::timeout(timeout, TcpStream::connect(backend)).await??;
    set_socket_options(&SockRef::from(&stream))?;
    Ok(stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_backend_is_the_last_resort_until_one_connection_probes_it() {
        let [a, b, c] = [1, 2, 3].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let now = Instant::now();
        let later = now + AVOIDANCE;
        let mut rotation = Rotation {
            backends: vec![a, b, c],
            next: 0,
            avoided_until: [(b, later)].into(),
        };
        assert_eq!(
            [now; 4].map(|at| rotation.pick(&[], at).unwrap()),
            [a, c, a, c]
        );
        assert_eq!(
            [later; 5].map(|at| rotation.pick(&[], at).unwrap()),
            [a, b, c, a, c]
        );
        assert_eq!(rotation.pick(&[a, c], later), Some(b));
        assert_eq!(rotation.pick(&[a, b, c], later), None);
    }

    #[test]
    fn another_machine_is_tried_after_a_failure() {
        let backends = [(1, 1), (1, 2), (2, 1)]
            .map(|(host, port)| SocketAddr::from(([127, 0, 0, host], port)));
        let mut rotation = Rotation {
            backends: backends.into(),
            ..Rotation::default()
        };
        assert_eq!(
            rotation.pick(&backends[..1], Instant::now()),
            Some(backends[2])
        );
    }
}
