//! The location of the log in a data directory, including during a conversion to another engine.
//!
//! | name | what |
//! |---|---|
//! | `log` | the log |
//! | `log.new` | the log for another engine, not complete |
//! | `log.sled`, `log.segment` | complete, waiting for the identity to name its engine |
//! | `log.before` | the log that was replaced |
//!
//! The atomic replacement of the identity file commits a conversion. The log of the engine that it names is then moved
//! into place; after a crash in between, the next start completes the move.

use std::io;
use std::path::{Path, PathBuf};

use regency_log_engine::EngineKind;
use regency_log_engine::durable::sync_dir;

const LOG: &str = "log";
const INCOMPLETE_LOG: &str = "log.new";
const REPLACED_LOG: &str = "log.before";
const KINDS: [EngineKind; 2] = [EngineKind::Sled, EngineKind::Segment];

/// Path of the log of the engine that the identity names.
pub(crate) fn current(dir: &Path, kind: EngineKind) -> io::Result<PathBuf> {
    let pending_log = pending_path(dir, kind);
    Ok(if pending_log.try_exists()? {
        pending_log
    } else {
        dir.join(LOG)
    })
}

/// Returns the path at which a log for another engine is built.
pub(crate) fn incomplete_path(dir: &Path) -> PathBuf {
    dir.join(INCOMPLETE_LOG)
}

/// Returns the path at which the completed log waits until the identity names its engine.
pub(crate) fn pending_path(dir: &Path, kind: EngineKind) -> PathBuf {
    dir.join(format!("{LOG}.{kind}"))
}

/// Returns the path of the replaced log.
pub(crate) fn replaced_path(dir: &Path) -> PathBuf {
    dir.join(REPLACED_LOG)
}

/// Completes a committed conversion to `kind`, the engine that the identity names, and removes the remains of an
/// uncommitted one. Returns the path of the log. Durable on return.
pub(crate) fn finish_conversion(dir: &Path, kind: EngineKind) -> io::Result<PathBuf> {
    move_old_aside(dir, kind)?;
    move_in(dir, kind)?;
    let other_engines = KINDS.into_iter().filter(|other| *other != kind);
    for path in other_engines
        .map(|other| pending_path(dir, other))
        .chain([incomplete_path(dir)])
    {
        if path.try_exists()? {
            std::fs::remove_dir_all(&path)?;
        }
    }
    Ok(dir.join(LOG))
}

/// First step after a conversion is committed: renames the old log to `log.before`.
pub(crate) fn move_old_aside(dir: &Path, kind: EngineKind) -> io::Result<()> {
    let log = dir.join(LOG);
    // While the pending log exists, `log` is still the old one.
    if pending_path(dir, kind).try_exists()? && log.try_exists()? {
        std::fs::rename(log, replaced_path(dir))?;
        sync_dir(dir)?;
    }
    Ok(())
}

/// Second step: renames the pending log to `log`.
fn move_in(dir: &Path, kind: EngineKind) -> io::Result<()> {
    let pending_log = pending_path(dir, kind);
    if pending_log.try_exists()? {
        std::fs::rename(pending_log, dir.join(LOG))?;
        sync_dir(dir)?;
    }
    Ok(())
}
