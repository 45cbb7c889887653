//! The limit of queries per second and client, in bounded memory although senders of UDP can be forged.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(1);
/// Further clients of one window share one allowance.
const CLIENTS_MAX: usize = 4096;

#[derive(PartialEq, Eq, Hash)]
enum Allowance {
    Client(IpAddr),
    Shared,
}

pub(super) struct RateLimiter {
    rate_max: u32,
    window_start: Instant,
    /// The queries of each client in this window.
    counts: HashMap<Allowance, u32>,
}

impl RateLimiter {
    pub(super) fn new(rate_max: u32, now: Instant) -> Self {
        Self {
            rate_max,
            window_start: now,
            counts: HashMap::new(),
        }
    }

    /// Counts a query, and returns whether the client is within its limit.
    pub(super) fn admit(&mut self, client: IpAddr, now: Instant) -> bool {
        if now.saturating_duration_since(self.window_start) >= WINDOW {
            self.window_start = now;
            self.counts.clear();
        }
        let is_tracked =
            self.counts.len() < CLIENTS_MAX || self.counts.contains_key(&Allowance::Client(client));
        let allowance = if is_tracked {
            Allowance::Client(client)
        } else {
            Allowance::Shared
        };
        let count = self.counts.entry(allowance).or_default();
        *count = count.saturating_add(1);
        *count <= self.rate_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_has_its_allowance_in_each_second_and_their_number_is_bounded() {
        let start = Instant::now();
        let client = |number: u32| IpAddr::from(number.to_be_bytes());
        let mut limiter = RateLimiter::new(2, start);
        assert_eq!(
            [1, 1, 1, 2].map(|it| limiter.admit(client(it), start)),
            [true, true, false, true]
        );
        let admitted = (1..10_000).filter(|it| limiter.admit(client(*it), start + WINDOW));
        assert_eq!(admitted.count(), CLIENTS_MAX + 2);
    }
}
