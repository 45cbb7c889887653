//! The file with the last list: `{"version": 1, "list": LIST, "crc32": CHECKSUM}`, in a locked directory.
//!
//! The *list* has the endpoints that `regency discovery` has received from the masters. In memory it is a `Table`.

use std::fs::{self, File, TryLockError};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use regency_runtime::files::create_private;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::table::{Interners, Table, UpdateError, UpdateParser};

const FILE_NAME: &str = "endpoints.json";
const LOCK_NAME: &str = "discovery.lock";
const VERSION: u32 = 1;

/// The reason why a saved list is not used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("it is damaged: {0}")]
    Syntax(#[from] serde_json::Error),
    #[error("it is damaged: wrong checksum")]
    Checksum,
    #[error("it is damaged: {0}")]
    List(#[from] UpdateError),
    #[error("it has version {0}, and this release reads version {VERSION}")]
    Version(u32),
}

/// The part that all versions have.
#[derive(Deserialize)]
struct Header {
    version: u32,
}

#[derive(Deserialize)]
struct Content<'a> {
    #[serde(borrow)]
    list: &'a RawValue,
    /// The checksum of the text of `list`.
    crc32: u32,
}

#[derive(Debug)]
pub(crate) struct ListFile {
    dir: PathBuf,
    _lock: File,
}

impl ListFile {
    /// Creates the directory if necessary, and locks it.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let lock = create_private(&dir.join(LOCK_NAME))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self {
                dir: dir.to_owned(),
                _lock: lock,
            }),
            Err(TryLockError::WouldBlock) => {
                Err(io::Error::other("another regency discovery has locked it"))
            }
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(FILE_NAME)
    }

    /// `None` if no list was ever saved.
    pub(crate) fn load(&self) -> Result<Option<Table>, LoadError> {
        let text = match fs::read(self.path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        let Header { version } = serde_json::from_slice(&text)?;
        if version != VERSION {
            return Err(LoadError::Version(version));
        }
        let content: Content<'_> = serde_json::from_slice(&text)?;
        let list = content.list.get().as_bytes();
        if crc32fast::hash(list) != content.crc32 {
            return Err(LoadError::Checksum);
        }
        // The list is read like the first line of the masters' stream: as a complete update of an empty table.
        let empty = Table::default();
        let mut interners = Interners::default();
        let mut parser = UpdateParser::new(&empty, &mut interners);
        parser.push(list)?;
        let update = parser.finish()?.require_complete()?;
        Ok(Some(empty.updated(update)?))
    }

    /// Replaces the file atomically. Unlike `write_atomically`, it never has the whole text in memory.
    pub(crate) fn save(&self, table: &Table) -> io::Result<()> {
        let temporary = self.path().with_added_extension("tmp");
        write_file(&temporary, table).inspect_err(|_| {
            // Frees the space of a full disk. The first error is the one to report.
            let _ = fs::remove_file(&temporary);
        })?;
        fs::rename(&temporary, self.path())?;
        File::open(&self.dir)?.sync_all()
    }
}

fn write_file(path: &Path, table: &Table) -> io::Result<()> {
    let mut file = create_private(path)?;
    write!(file, r#"{{"version":{VERSION},"list":"#)?;
    let mut writer = BufWriter::new(ChecksumWriter {
        file,
        checksum: crc32fast::Hasher::new(),
    });
    serde_json::to_writer(&mut writer, table)?;
    let ChecksumWriter { mut file, checksum } = writer.into_inner()?;
    writeln!(file, r#","crc32":{}}}"#, checksum.finalize())?;
    file.sync_all()
}

struct ChecksumWriter {
    file: File,
    checksum: crc32fast::Hasher,
}

impl Write for ChecksumWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let n_written = self.file.write(bytes)?;
        self.checksum.update(&bytes[..n_written]);
        Ok(n_written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
