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

/// Releases the free pages of the calling thread. Pages go to the system once they have been free for a second
/// (`purge_delay` in mimalloc's `src/options.c`), so a busy process does not fault them in again.
pub(crate) fn release_of_thread() {
    mi_collect(false);
}
