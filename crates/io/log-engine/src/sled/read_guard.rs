//! A guard that stops sled's recovery at a failed read, before sled has written anything.
//!
//! sled 0.34.7 takes a failed read for the end of its log, and overwrites what follows (`advance_snapshot` in
//! `pagecache/snapshot.rs`). It returns no error and has no hook for its I/O. But its recovery does all its reads before
//! its first write, and reports them to the crate `log`. So this module is that crate's logger, and unwinds out of sled
//! when a message shows a failure. sled holds no lock at these messages. There are three places that drop an error:
//!
//! | failed read | in sled | how it shows |
//! |---|---|---|
//! | a segment or a blob | `LogIter::next` in `pagecache/iterator.rs` | a message has the error |
//! | the header of a segment | `fetch`, in the same file | fewer headers are reported than the file has segments |
//! | the list of indexes | `get_snapshot_files` in `config.rs` | sled finds no index, although there is one |
//!
//! The crash test `reads` of `raft-store` fails each read, and so checks these messages. See docs/adr/0089.

use std::cell::Cell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{LazyLock, Mutex, PoisonError};

use log::{Level, LevelFilter, Metadata, Record};

const _: () = assert!(
    log::STATIC_MAX_LEVEL as usize == LevelFilter::Trace as usize,
    "a feature of the crate `log` removes messages of sled that protect the Raft log"
);

const ITERATOR_TARGET: &str = "sled::pagecache::iterator";
const INDEX_TARGET: &str = "sled::pagecache::snapshot";

/// Held during a recovery: the threads of sled's pool read the headers, and do not name their database.
static RECOVERY_LOCK: Mutex<()> = Mutex::new(());
static N_HEADERS_READ: AtomicU64 = AtomicU64::new(0);
static IS_INSTALLED: LazyLock<bool> = LazyLock::new(|| log::set_logger(&SledLogger).is_ok());

thread_local! {
    /// The recovery that this thread is running.
    static RECOVERY: Cell<Option<Recovery>> = const { Cell::new(None) };
}

/// The payload of the unwinding.
struct FailedRead(io::Error);

/// Runs `open`, which opens a sled database on this thread. `has_index` is whether its directory has an index file.
///
/// # Errors
/// When a read of the recovery failed. The database's files are unchanged then.
pub(super) fn stop_at_failed_read<T>(has_index: bool, open: impl FnOnce() -> T) -> io::Result<T> {
    if !*IS_INSTALLED {
        return Err(io::Error::other(
            "this program has another logger for the crate `log`, so sled's failed reads would go unnoticed",
        ));
    }
    let _lock = RECOVERY_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    N_HEADERS_READ.store(0, SeqCst);
    RECOVERY.set(Some(Recovery {
        has_index,
        n_segments: None,
    }));
    log::set_max_level(LevelFilter::Trace);
    let outcome = catch_unwind(AssertUnwindSafe(open));
    log::set_max_level(LevelFilter::Off);
    RECOVERY.set(None);
    outcome.map_err(|payload| match payload.downcast::<FailedRead>() {
        Ok(failed_read) => failed_read.0,
        Err(panic) => resume_unwind(panic),
    })
}

/// The facts that the messages of a recovery are compared with.
#[derive(Clone, Copy)]
struct Recovery {
    has_index: bool,
    /// The number of segments in the file, once sled has reported it.
    n_segments: Option<u64>,
}

impl Recovery {
    /// Fails if `message` shows that a read has failed.
    fn check(&mut self, message: &str) -> io::Result<()> {
        if message.starts_with("file len: ") {
            self.n_segments = number_after(message, "segments: ");
        }
        if message.starts_with("ordering before clearing tears") {
            // The headers are scanned. No later trace matters, and there are several for each record.
            log::set_max_level(LevelFilter::Debug);
            if self
                .n_segments
                .is_none_or(|n| N_HEADERS_READ.load(SeqCst) < n)
            {
                return Err(io::Error::other(
                    "an I/O error occurred in the header of a segment of the file 'db'",
                ));
            }
        }
        if self.has_index && message == "no previous snapshot found" {
            return Err(io::Error::other(
                "an I/O error occurred in the list of its files",
            ));
        }
        // An error of the system, as `Debug` and as `Display` print it.
        let errno =
            number_after(message, "Os { code: ").or_else(|| number_after(message, "(os error "));
        errno.map_or(Ok(()), |errno| Err(io::Error::from_raw_os_error(errno)))
    }
}

fn number_after<T: std::str::FromStr>(message: &str, marker: &str) -> Option<T> {
    let (_, rest) = message.split_once(marker)?;
    rest.split(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}

struct SledLogger;

impl log::Log for SledLogger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        match metadata.target() {
            ITERATOR_TARGET => true,
            // Its one warning about I/O is for an old index that it could not remove, which does no harm.
            INDEX_TARGET => metadata.level() == Level::Debug,
            _ => false,
        }
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }
        let Some(mut recovery) = RECOVERY.get() else {
            if record.args().to_string().starts_with("SA scanned header") {
                N_HEADERS_READ.fetch_add(1, SeqCst);
            }
            return;
        };
        match recovery.check(&record.args().to_string()) {
            Ok(()) => RECOVERY.set(Some(recovery)),
            // Unlike a panic, this prints nothing.
            Err(error) => resume_unwind(Box::new(FailedRead(error))),
        }
    }

    fn flush(&self) {}
}
