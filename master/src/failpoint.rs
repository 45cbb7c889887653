//! Failpoints between a commit and the messages that follow from it, at which tests kill the process.
//!
//! Without debug assertions, as in a release, a failpoint compiles to nothing.
//!
//! A file beside the data directory arms the failpoint whose name it holds. The first one that matches removes the file
//! and kills the process like `kill -9`, so that nothing is sent about what was committed.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use regency_rpc::proto::regency::agent::v1::command::Command as Kind;
use regency_rpc::proto::regency::agent::v1::master_message::Message;

/// Whether this build has failpoints.
pub const BUILT: bool = cfg!(debug_assertions);

static FILE: OnceLock<PathBuf> = OnceLock::new();

/// The file that arms a point of the master with this data directory.
#[must_use]
pub fn file(data_dir: &Path) -> PathBuf {
    let mut path = data_dir.as_os_str().to_owned();
    path.push(".failpoint");
    path.into()
}

/// Lets tests arm the failpoints of the master with this data directory.
pub fn enable(data_dir: &Path) {
    FILE.get_or_init(|| file(data_dir));
}

/// Marks the point just before something committed is sent.
pub(crate) fn before(name: &str) {
    let Some(file) = FILE.get().filter(|_| BUILT) else {
        return;
    };
    let was_armed = disarm_if_armed(file, name);
    if was_armed {
        kill(Pid::this(), Signal::SIGKILL).expect("a process may end itself");
        // Block until the signal is delivered.
        loop {
            std::thread::park();
        }
    }
}

/// A message that may hold committed commands is about to be sent to an agent.
pub(crate) fn before_commands(message: &Message) {
    let Message::Commands(batch) = message else {
        return;
    };
    for command in &batch.commands {
        match command.command {
            Some(Kind::Launch(_) | Kind::LaunchGroup(_)) => before("launch"),
            Some(Kind::Kill(_)) => before("kill"),
            Some(Kind::Acknowledge(_)) => before("acknowledgement"),
            _ => {}
        }
    }
}

/// Whether the file names this failpoint. If so, the file is removed, so that the failpoint fires only once.
fn disarm_if_armed(file: &Path, name: &str) -> bool {
    std::fs::read_to_string(file).is_ok_and(|armed| armed == name)
        && std::fs::remove_file(file).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failpoint_fires_once_and_only_for_its_own_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = file(&dir.path().join("data"));
        assert!(!disarm_if_armed(&file, "offer"));
        std::fs::write(&file, "offer").expect("a file");
        assert!(!disarm_if_armed(&file, "launch"));
        assert!(disarm_if_armed(&file, "offer"));
        assert!(!disarm_if_armed(&file, "offer"));
    }
}
