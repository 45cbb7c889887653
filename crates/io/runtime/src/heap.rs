//! The return of freed memory to the system by the threads of a runtime.
//!
//! The program's allocator keeps free pages for each thread, which only that thread can release. A master would stay at
//! the peak of its last burst.

use std::cell::Cell;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

const RELEASE_INTERVAL: Duration = Duration::from_secs(1);

static RELEASE: OnceLock<fn()> = OnceLock::new();

thread_local! {
    static RELEASED_AT: Cell<Instant> = Cell::new(Instant::now());
}

/// Sets the allocator's function that releases the free pages of the calling thread. The first call counts.
pub fn set_release(release: fn()) {
    RELEASE.get_or_init(|| release);
}

/// For the hook `on_thread_park` of a runtime.
pub fn release_if_due() {
    if let Some(release) = RELEASE.get()
        && RELEASED_AT.get().elapsed() >= RELEASE_INTERVAL
    {
        release();
        RELEASED_AT.set(Instant::now());
    }
}
