//! The return of freed memory to the system.
//!
//! mimalloc does that only during later allocations (`_mi_arenas_collect` in its `src/arena.c`). A process that is mostly
//! idle would stay at its peak.

use std::convert::Infallible;
use std::time::Duration;

const TRIM_INTERVAL: Duration = Duration::from_millis(500);

// SAFETY: this is the declaration in `mimalloc.h`, and any thread may call it at any time.
#[allow(unsafe_code, reason = "the crate mimalloc has no safe form of it")]
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Returns the free pages of the calling thread, and those that other threads have released.
pub(crate) async fn trim_periodically() -> Infallible {
    loop {
        tokio::time::sleep(TRIM_INTERVAL).await;
        mi_collect(true);
    }
}
