//! The snapshot that a command reads: a file, a pipe, or standard input.

use std::fs::File;
use std::io::{self, IsTerminal as _};
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use anyhow::{Context as _, ensure};

use crate::commands::output_file::partial_file;

/// Calls `read` with a regular file that has the content of `source`; snapshots are read by offset.
pub(super) fn with_file<T, E: Into<anyhow::Error>>(
    source: &Path,
    read: impl FnOnce(&Path) -> Result<T, E>,
) -> anyhow::Result<T> {
    let failure = || format!("cannot use the snapshot from '{}'", source.display());
    let mut stream: Box<dyn io::Read> = if source == Path::new("-") {
        ensure!(
            !io::stdin().is_terminal(),
            "standard input is a terminal; redirect it, or name a file"
        );
        Box::new(io::stdin())
    } else if source.metadata().is_ok_and(|it| it.file_type().is_fifo()) {
        Box::new(File::open(source).with_context(failure)?)
    } else {
        return read(source).map_err(Into::into);
    };
    let mut copy = partial_file(&std::env::temp_dir())?;
    io::copy(&mut stream, &mut copy).with_context(failure)?;
    read(copy.path())
        .map_err(Into::<anyhow::Error>::into)
        .with_context(failure)
}
