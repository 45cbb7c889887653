//! A monotonic clock that keeps running while the process is frozen or the machine is suspended.

use std::time::Duration;

thread_local! {
    /// Start time of the simulator.
    static ORIGIN: std::time::Instant = std::time::Instant::now();
}

/// Time since the machine started, the time it was suspended included: a leader that slept has
/// missed its successor's election as much as one that was frozen.
pub(crate) fn now() -> Duration {
    if regency_runtime::simulated() {
        return ORIGIN.with(std::time::Instant::elapsed);
    }
    let now = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    Duration::new(
        u64::try_from(now.tv_sec).unwrap_or(0),
        u32::try_from(now.tv_nsec).unwrap_or(0),
    )
}
