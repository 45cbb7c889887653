//! Selection of the active sled database among those in a log's directory.
//!
//! A rebuilt database has its own directory, which the file `current` names. Without that file, the database is in the
//! log's directory itself. Replacing the file atomically activates a rebuilt database; all others are garbage.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use super::open::{BACKUP_PREFIX, INDEX_PREFIX, TEMPORARY_COPY};
use crate::durable::sync_dir;
use crate::error::{EngineError, exists};

const CURRENT: &str = "current";
const TEMPORARY_NAME: &str = "current.new";
const REBUILT_PREFIX: &str = "rebuilt-";
/// The names that belong to a database in its directory.
const DATABASE_FILES: [&str; 4] = [CONF, "db", "blobs", TEMPORARY_COPY];
const CONF: &str = "conf";
const TEMPORARY_CONF: &str = "conf.new";
/// Prefix of a temporary database that is created only to obtain its `conf` file.
const SCRATCH_PREFIX: &str = "making-";

/// The directory of a database; 0 is the log's own.
pub(super) fn path(dir: &Path, number: u64) -> PathBuf {
    match number {
        0 => dir.to_path_buf(),
        number => dir.join(name(number)),
    }
}

fn name(number: u64) -> String {
    format!("{REBUILT_PREFIX}{number}")
}

/// Writes sled's `conf` file atomically and durably, as a copy from a scratch database. sled writes it without a sync,
/// and cannot open the database if a power cut tears it.
pub(super) fn ensure_conf_file(
    dir: &Path,
    create_db: impl FnOnce(&Path) -> Result<(), EngineError>,
) -> Result<(), EngineError> {
    if exists(&dir.join(CONF))? {
        return Ok(());
    }
    let io_error = |error| EngineError::io("make a database in", dir)(error);
    let scratch_dir = tempfile::Builder::new()
        .prefix(SCRATCH_PREFIX)
        .tempdir_in(dir)
        .map_err(io_error)?;
    create_db(scratch_dir.path())?;
    let write = || -> io::Result<()> {
        let mut file = File::create(dir.join(TEMPORARY_CONF))?;
        file.write_all(&std::fs::read(scratch_dir.path().join(CONF))?)?;
        file.sync_all()?;
        std::fs::rename(dir.join(TEMPORARY_CONF), dir.join(CONF))?;
        sync_dir(dir)
    };
    write().map_err(io_error)
}

/// Returns the number of the active database.
pub(super) fn active_number(dir: &Path) -> Result<u64, EngineError> {
    let file = dir.join(CURRENT);
    let damaged = |detail: String| EngineError::Damaged {
        path: file.clone(),
        detail,
    };
    let text = match std::fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(EngineError::reading("read", &file)(error)),
    };
    let (db_name, crc) = text
        .split_once('\n')
        .ok_or_else(|| damaged("it has no second line".to_owned()))?;
    if crc.trim_end() != format!("{:08x}", crc32fast::hash(db_name.as_bytes())) {
        return Err(damaged("its checksum does not match".to_owned()));
    }
    let number = db_name
        .strip_prefix(REBUILT_PREFIX)
        .and_then(|number| number.parse().ok())
        .ok_or_else(|| damaged(format!("'{db_name}' is no database")))?;
    if !exists(&path(dir, number).join("db"))? {
        return Err(damaged(format!("it names '{db_name}', which is not there")));
    }
    Ok(number)
}

/// Prepares to activate another database; see [`commit_switch`].
pub(super) fn prepare_switch(dir: &Path, number: u64) -> io::Result<()> {
    let db_name = name(number);
    let crc = crc32fast::hash(db_name.as_bytes());
    let mut file = File::create(dir.join(TEMPORARY_NAME))?;
    file.write_all(format!("{db_name}\n{crc:08x}\n").as_bytes())?;
    file.sync_all()?;
    // This makes the new database's directory entry durable.
    sync_dir(dir)
}

/// Activates the prepared database, atomically and durably.
pub(super) fn commit_switch(dir: &Path) -> io::Result<()> {
    std::fs::rename(dir.join(TEMPORARY_NAME), dir.join(CURRENT))?;
    sync_dir(dir)
}

/// Removes all databases except `number`.
pub(super) fn remove_inactive(dir: &Path, number: u64) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let file_name = entry.file_name();
        let file_name = file_name.to_string_lossy();
        let belongs_to_original_db = DATABASE_FILES.contains(&&*file_name)
            || file_name.starts_with(INDEX_PREFIX)
            || file_name.starts_with(BACKUP_PREFIX);
        let is_scratch = file_name.starts_with(SCRATCH_PREFIX);
        let is_inactive =
            is_scratch || (file_name.starts_with(REBUILT_PREFIX) && *file_name != *name(number));
        if is_inactive || (belongs_to_original_db && number != 0) {
            if entry.file_type()?.is_dir() {
                std::fs::remove_dir_all(entry.path())?;
            } else {
                std::fs::remove_file(entry.path())?;
            }
        }
    }
    Ok(())
}
