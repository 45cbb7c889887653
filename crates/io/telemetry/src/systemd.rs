//! Integration with systemd: readiness notification, and priority prefixes for the journal.

use std::sync::LazyLock;

use sd_notify::NotifyState;
use tracing::Level;

/// Whether standard error is the journal. `$JOURNAL_STREAM` has the device and inode of the journal's stream. They are
/// compared, because a process whose standard error is redirected still inherits the variable (systemd.exec(5)).
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let stream = rustix::fs::fstat(std::io::stderr());
    let stream = stream.map(|it| format!("{}:{}", it.st_dev, it.st_ino));
    stream.is_ok_and(|stream| std::env::var("JOURNAL_STREAM") == Ok(stream))
});

/// Reports that the ports answer, which ends `systemctl start` of a unit with `Type=notify`. Does nothing elsewhere.
pub fn notify_ready() {
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!(%error, "cannot notify systemd; it will take the start for failed");
    }
}

pub(crate) fn is_journal() -> bool {
    *IS_JOURNAL
}

/// Prefixes each line of `text` with its syslog priority, which the journal reads and strips (sd-daemon(3)).
pub(crate) fn with_priority(level: Level, text: &[u8]) -> Vec<u8> {
    let prefix: &[u8] = match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        _ => b"<7>",
    };
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    lines
        .flat_map(|line| [prefix, line])
        .collect::<Vec<_>>()
        .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_of_a_message_chooses_its_own_priority() {
        assert_eq!(with_priority(Level::WARN, b"a\n<0>b\n"), b"<4>a\n<4><0>b\n");
    }
}
