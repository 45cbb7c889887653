//! The files in which a shim, the process that supervises a command, records that it started and how it ended.

use std::io;
use std::path::Path;
use std::time::{Duration, Instant, UNIX_EPOCH};

use regency_agent_core::Exit;
use regency_types::WallTime;

use super::constants::{EXIT_FILE, STARTED_FILE};
use crate::os::files;

/// How long a shim waits for space on a full disk.
const SPACE_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two attempts on a full disk.
const SPACE_INTERVAL: Duration = Duration::from_millis(200);

/// Reserves space for the exit file, so that a full disk cannot hide how the command ended.
///
/// # Errors
/// Any I/O error.
pub(crate) fn reserve(folder: &Path) -> io::Result<()> {
    files::reserve(&folder.join(EXIT_FILE))
}

/// Writes the exit file durably. Blocks while the disk is full: some file systems do not honour the reservation, and
/// older agents make none.
///
/// # Errors
/// Any I/O error.
pub(crate) fn write(folder: &Path, exit: Exit) -> io::Result<()> {
    write_when_there_is_space(&folder.join(EXIT_FILE), text(exit).as_bytes())
}

/// Writes a file durably, and waits a while for space on a full disk.
pub(super) fn write_when_there_is_space(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let begun = Instant::now();
    loop {
        match files::write_durably(path, bytes) {
            Err(error) if files::is_disk_full(&error) && begun.elapsed() < SPACE_TIMEOUT => {
                std::thread::sleep(SPACE_INTERVAL);
            }
            result => return result,
        }
    }
}

/// Returns how the command of the shim in `folder` ended; `None` when the shim did not record it.
pub(crate) fn read(folder: &Path) -> Option<Exit> {
    parse(&std::fs::read_to_string(folder.join(EXIT_FILE)).ok()?)
}

/// The time at which the shim in `folder` recorded the end of its command.
pub(crate) fn time(folder: &Path) -> Option<WallTime> {
    let metadata = std::fs::metadata(folder.join(EXIT_FILE)).ok()?;
    let since_epoch = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(WallTime(since_epoch.as_millis().try_into().ok()?))
}

/// Whether the shim in `folder` came as far as starting its command.
pub(crate) fn was_started(folder: &Path) -> bool {
    folder.join(STARTED_FILE).exists()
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
        assert_eq!(read(folder.path()), None);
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
