//! Mesos' gauges of event queues and of the registry, filled with this process' backlog and stored size.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use regency_raft_store::Backlog;

/// A gauge of work in progress.
#[derive(Debug)]
pub(crate) struct InFlight(AtomicU64);

/// Messages of agents that are being carried out.
pub(crate) static MESSAGES: InFlight = InFlight(AtomicU64::new(0));
/// Requests of clients that are not answered yet. A stream is answered when it begins.
pub(crate) static REQUESTS: InFlight = InFlight(AtomicU64::new(0));

/// Counts one item in an [`InFlight`] until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlightGuard<'a>(&'a InFlight);

impl InFlight {
    pub(crate) fn enter(&self) -> InFlightGuard<'_> {
        self.0.fetch_add(1, Ordering::Relaxed);
        InFlightGuard(self)
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A sample of a master's queues and replication status.
#[derive(Debug, Clone, Copy, Default)]
pub struct QueueDepths {
    /// The backlog of replication.
    pub backlog: Backlog,
    /// Whether what was committed before its start is applied.
    pub recovered: bool,
    /// Masters with a vote.
    pub voters: usize,
    /// Whether an allocation was requested and has not begun.
    pub allocation_wanted: bool,
}

pub(super) fn write(depths: &QueueDepths, keys: &mut BTreeMap<String, f64>) {
    let QueueDepths {
        backlog,
        recovered,
        voters,
        allocation_wanted,
    } = *depths;
    let bit = |is_set: bool| f64::from(u8::from(is_set));
    let mut set = |key: &str, value: f64| keys.insert(key.to_owned(), value);
    set("master/event_queue_messages", MESSAGES.get() as f64);
    set(
        "master/event_queue_dispatches",
        backlog.effect_batches as f64,
    );
    // Excludes the metrics request itself, which waits for nothing else.
    let other_requests = REQUESTS.get().saturating_sub(1);
    set("master/event_queue_http_requests", other_requests as f64);
    // Pending allocation requests merge into one, so the depth is 0 or 1.
    for key in [
        "allocator/event_queue_dispatches",
        "allocator/mesos/event_queue_dispatches",
    ] {
        set(key, bit(allocation_wanted));
    }
    set("registrar/queued_operations", backlog.proposals as f64);
    if let Some(bytes) = backlog.stored_bytes {
        set("registrar/registry_size_bytes", bytes as f64);
    }
    set(
        "registrar/state_fetch_ms",
        backlog.startup_read_time.as_secs_f64() * 1_000.0,
    );
    set("registrar/log/recovered", bit(recovered));
    set("registrar/log/ensemble_size", voters as f64);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn work_counts_as_in_flight_until_its_guard_is_dropped() {
        let taken = InFlight(AtomicU64::new(0));
        let first = taken.enter();
        let second = taken.enter();
        assert_eq!(taken.get(), 2);
        drop(first);
        assert_eq!(taken.get(), 1);
        drop(second);
        assert_eq!(taken.get(), 0);
    }

    #[test]
    fn values_use_mesos_keys_and_unknown_ones_are_left_out() {
        let mut depths = QueueDepths {
            backlog: Backlog {
                proposals: 3,
                effect_batches: 2,
                stored_bytes: None,
                startup_read_time: Duration::from_micros(1_500),
            },
            recovered: true,
            voters: 5,
            allocation_wanted: true,
        };
        let mut keys = BTreeMap::new();
        write(&depths, &mut keys);
        for (key, value) in [
            ("master/event_queue_dispatches", 2.0),
            ("allocator/mesos/event_queue_dispatches", 1.0),
            ("registrar/queued_operations", 3.0),
            ("registrar/state_fetch_ms", 1.5),
            ("registrar/log/recovered", 1.0),
            ("registrar/log/ensemble_size", 5.0),
        ] {
            assert_eq!(keys[key], value, "{key}");
        }
        assert!(!keys.contains_key("registrar/registry_size_bytes"));
        depths.backlog.stored_bytes = Some(77);
        write(&depths, &mut keys);
        assert_eq!(keys["registrar/registry_size_bytes"], 77.0);
    }
}
