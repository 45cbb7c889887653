//! Selection and opening of a log engine, with checks for a missing log or one of the other engine.
//!
//! The *witness* is a directory beside a sled database, with a metadata file that the database is checked against when
//! it is opened. `db` and `conf` are sled's own files, and `current` names the directory of a rebuilt database.

use std::path::Path;

use crate::engine::{LogEngine, RecoveredLog};
use crate::error::{EngineError, exists};
use crate::options::Options;
use crate::segment::SegmentEngine;
use crate::sled::SledEngine;
use crate::verified::VerifiedEngine;
use crate::{meta, metrics};

/// The engine that stores the log. Chosen once, when a data directory is first used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum EngineKind {
    /// The sled database.
    #[default]
    Sled,
    /// Our own segment files.
    Segment,
}

impl EngineKind {
    /// Its name in flags and on disk.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Sled => "sled",
            Self::Segment => "segment",
        }
    }
}

impl std::fmt::Display for EngineKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// A name that is not that of an [`EngineKind`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{0}' is no log engine; there are sled and segment")]
pub struct UnknownEngine(String);

impl std::str::FromStr for EngineKind {
    type Err = UnknownEngine;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        [Self::Sled, Self::Segment]
            .into_iter()
            .find(|kind| kind.name().eq_ignore_ascii_case(text))
            .ok_or_else(|| UnknownEngine(text.to_owned()))
    }
}

/// Opens or makes the log in `dir` and checks every record in it.
///
/// # Errors
/// When the log is damaged or the disk fails.
pub fn open(
    kind: EngineKind,
    dir: &Path,
) -> Result<(Box<dyn LogEngine>, RecoveredLog), EngineError> {
    open_with(kind, dir, &Options::default())
}

/// Opens the log with non-default options.
///
/// # Errors
/// As [`open`].
pub fn open_with(
    kind: EngineKind,
    dir: &Path,
    options: &Options,
) -> Result<(Box<dyn LogEngine>, RecoveredLog), EngineError> {
    refuse_other_engine(kind, dir)?;
    let (engine, recovered): (Box<dyn LogEngine>, _) = match kind {
        EngineKind::Sled => {
            let (engine, recovered) = SledEngine::open(dir, options)?;
            let engine = VerifiedEngine::open(&dir.join("witness"), engine, &recovered)?;
            (Box::new(engine), recovered)
        }
        EngineKind::Segment => {
            let (engine, recovered) = SegmentEngine::open(dir, options)?;
            (Box::new(engine), recovered)
        }
    };
    if let Some(index) = recovered.torn_entry_index {
        metrics::count_repair("tail");
        tracing::warn!(
            log_index = index,
            "removed log entry left incomplete by a crash; it was never acknowledged"
        );
    }
    Ok((engine, recovered))
}

/// Rejects a directory without a log of this engine, where opening would create one. Call it wherever a log must exist:
/// a new log has no vote, and a replica that forgot its vote could vote twice in a term.
///
/// # Errors
/// When there is no log, or the disk fails.
pub fn expect_log(kind: EngineKind, dir: &Path) -> Result<(), EngineError> {
    let names: &[&str] = match kind {
        EngineKind::Sled => &["witness/meta", "db", "current"],
        EngineKind::Segment => &[meta::FILE],
    };
    for name in names {
        if exists(&dir.join(name))? {
            return Ok(());
        }
    }
    Err(EngineError::Gone {
        path: dir.to_path_buf(),
    })
}

/// Rejects a directory with the other engine's files, which this engine would mistake for an empty log.
fn refuse_other_engine(kind: EngineKind, dir: &Path) -> Result<(), EngineError> {
    let (other, names): (_, &[&str]) = match kind {
        EngineKind::Sled => (EngineKind::Segment, &[meta::FILE]),
        EngineKind::Segment => (EngineKind::Sled, &["witness", "conf"]),
    };
    for name in names {
        if exists(&dir.join(name))? {
            return Err(EngineError::Damaged {
                path: dir.to_path_buf(),
                detail: format!("'{name}' in it belongs to the engine '{other}', not to '{kind}'"),
            });
        }
    }
    Ok(())
}
