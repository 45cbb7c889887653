//! Failpoints between the steps of durable writes, at which crash tests kill the process.
//!
//! Without debug assertions, a failpoint compiles to nothing.

use std::sync::atomic::{AtomicBool, Ordering};

#[doc(hidden)]
pub use fail;

/// Declares a named failpoint, to which a test can attach any action.
#[macro_export]
macro_rules! failpoint {
    ($name:literal) => {
        if cfg!(debug_assertions) {
            $crate::failpoint::fail::fail_point!($name);
        }
    };
}

static SMALL_LIMITS: AtomicBool = AtomicBool::new(false);

/// From now on segments of this process are small and few entries are purged at a time, so that every point is
/// reached soon.
pub fn enable_small_limits() {
    SMALL_LIMITS.store(true, Ordering::Relaxed);
}

/// Whether a test called `enable_small_limits`.
#[must_use]
pub fn small_limits_enabled() -> bool {
    cfg!(debug_assertions) && SMALL_LIMITS.load(Ordering::Relaxed)
}
