//! The shim's mode that reads a host file for the fetcher (`task-shim --copy`), started as the task's user.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;

use crate::os::file_attributes::FileAttributes;

/// Writes the file to standard output, after a line with its attributes.
pub(super) fn run(path: &Path) -> anyhow::Result<()> {
    // Opening a FIFO would block.
    anyhow::ensure!(std::fs::metadata(path)?.is_file(), "it is no file");
    let mut file = File::open(path)?;
    let mut output = io::stdout().lock();
    let attributes = FileAttributes::from_metadata(&file.metadata()?);
    writeln!(output, "{}", serde_json::to_string(&attributes)?)?;
    io::copy(&mut file, &mut output)?;
    Ok(())
}
