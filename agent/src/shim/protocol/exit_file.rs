//! The files in which a shim, the process that supervises a command, records that it started and how it ended.

use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

use regency_agent_core::Exit;
use regency_types::WallTime;

use super::constants::{EXIT_FILE, STARTED_FILE, WAITING_FILE};
use super::status_file;
use crate::os::files;

/// Reserves space for the exit file, so that a full disk cannot hide how the command ended.
///
/// # Errors
/// Any I/O error.
pub(crate) fn reserve(folder: &Path) -> io::Result<()> {
    files::reserve(&folder.join(EXIT_FILE))
}

/// Delivers the exit file. Blocks while the disk is full: some file systems do not honour the reservation, and older
/// agents make none.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write(folder: &Path, exit: Exit) -> io::Result<()> {
    status_file::deliver(&folder.join(EXIT_FILE), &text(exit))
}

/// The time at which the shim in `folder` recorded the end of its command.
pub(crate) fn time(folder: &Path) -> Option<WallTime> {
    let metadata = std::fs::metadata(folder.join(EXIT_FILE)).ok()?;
    let since_epoch = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(WallTime(since_epoch.as_millis().try_into().ok()?))
}

/// Withdraws the proof that the command never started. Must precede its start.
///
/// # Errors
/// Any I/O error.
pub(crate) fn mark_started(folder: &Path) -> io::Result<()> {
    std::fs::rename(folder.join(WAITING_FILE), folder.join(STARTED_FILE))
}

/// Formats `exit` for the file.
pub(crate) fn text(exit: Exit) -> String {
    match exit {
        Exit::Exited(status) => format!("exited {status}\n"),
        Exit::Signaled(signal) => format!("signaled {signal}\n"),
        Exit::Container(status) => format!("container {status}\n"),
        Exit::NotStarted => "not-started\n".to_owned(),
        Exit::Lost => "lost\n".to_owned(),
    }
}

/// Parses the output of [`text`]; `None` for anything else, including a partial write.
pub(crate) fn parse(text: &str) -> Option<Exit> {
    let text = text.strip_suffix('\n')?;
    match text.split_once(' ') {
        Some(("exited", status)) => Some(Exit::Exited(status.parse().ok()?)),
        Some(("signaled", signal)) => Some(Exit::Signaled(signal.parse().ok()?)),
        Some(("container", status)) => Some(Exit::Container(status.parse().ok()?)),
        None if text == "not-started" => Some(Exit::NotStarted),
        None if text == "lost" => Some(Exit::Lost),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_end_is_read_as_it_was_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let read = |folder: &Path| parse(&std::fs::read_to_string(folder.join(EXIT_FILE)).ok()?);
        for exit in [
            Exit::Exited(0),
            Exit::Exited(255),
            Exit::Signaled(9),
            Exit::Container(137),
            Exit::NotStarted,
        ] {
            write(folder.path(), exit).expect("a writable disk");
            assert_eq!(read(folder.path()), Some(exit));
        }
        for half in ["exited 1", "exited \n", "exited x\n", ""] {
            assert_eq!(parse(half), None, "{half:?}");
        }
    }
}
