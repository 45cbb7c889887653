//! The log writer for standard error, which drops lines while its reader is stalled. Otherwise a stuck collector would
//! block every thread that logs, while those that send heartbeats made the process look healthy.
//!
//! There is no queue, so a line that was logged survives a crash.

use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use crate::logs::log_format;
use crate::{direct_stderr, systemd};

/// A pipe that poll(2) calls writable takes this much without blocking (`pipe_poll` in Linux' `fs/pipe.c`).
const CHUNK_BYTES: usize = 4096;
/// All lines of a period together wait this long for their reader.
const WAIT_MAX: Duration = Duration::from_millis(200);
const WAIT_PERIOD: Duration = Duration::from_secs(2);

static WRITER: Mutex<LineWriter> = Mutex::new(LineWriter::new());
static N_DROPPED: AtomicU64 = AtomicU64::new(0);

/// Lines that this process has dropped.
pub(crate) fn n_dropped() -> u64 {
    N_DROPPED.load(Relaxed)
}

/// Standard error, for lines of this level, which sets their priority in systemd's journal. Each write is a line.
#[derive(Clone, Copy)]
pub(crate) struct LogWriter(pub(crate) Level);

impl MakeWriter<'_> for LogWriter {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Self {
        Self(*event.level())
    }
}

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let prefixed = systemd::is_journal().then(|| systemd::with_priority(self.0, line));
        let mut writer = WRITER.lock().unwrap_or_else(PoisonError::into_inner);
        let outcome = writer.write(&mut io::stderr(), prefixed.as_deref().unwrap_or(line))?;
        if outcome == LineOutcome::Dropped {
            N_DROPPED.fetch_add(1, Relaxed);
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LineOutcome {
    Written,
    /// All of the line, or its end.
    Dropped,
}

struct LineWriter {
    /// The number of dropped lines that have not been reported to the reader.
    n_unreported_drops: u64,
    /// Only the beginning of a line was written.
    is_mid_line: bool,
    period: Option<WaitPeriod>,
}

/// One `WAIT_PERIOD`, with the time that lines have waited in it.
#[derive(Clone, Copy)]
struct WaitPeriod {
    start: Instant,
    waited: Duration,
}

impl LineWriter {
    const fn new() -> Self {
        Self {
            n_unreported_drops: 0,
            is_mid_line: false,
            period: None,
        }
    }

    fn write(&mut self, out: &mut (impl Write + AsFd), line: &[u8]) -> io::Result<LineOutcome> {
        self.try_report_drops(out)?;
        let outcome = if self.n_unreported_drops == 0 {
            self.write_chunks(out, line)?
        } else {
            LineOutcome::Dropped
        };
        if outcome == LineOutcome::Dropped {
            self.n_unreported_drops += 1;
        }
        Ok(outcome)
    }

    fn try_report_drops(&mut self, out: &mut (impl Write + AsFd)) -> io::Result<()> {
        if self.n_unreported_drops == 0 {
            return Ok(());
        }
        let message = format!(
            "{} log lines were dropped: standard error was not read",
            self.n_unreported_drops
        );
        let line = direct_stderr::line(log_format(), &message);
        let start = if self.is_mid_line { "\n" } else { "" };
        let outcome = self.write_chunks(out, format!("{start}{line}\n").as_bytes())?;
        if outcome == LineOutcome::Written {
            self.n_unreported_drops = 0;
        }
        Ok(())
    }

    /// Writes a line in pieces that cannot block.
    fn write_chunks(
        &mut self,
        out: &mut (impl Write + AsFd),
        line: &[u8],
    ) -> io::Result<LineOutcome> {
        for chunk in line.chunks(CHUNK_BYTES) {
            if !is_writable(out, Duration::ZERO)? {
                let became_writable = self.wait_for_reader(out)?;
                if !became_writable {
                    return Ok(LineOutcome::Dropped);
                }
            }
            out.write_all(chunk)?;
            self.is_mid_line = !chunk.ends_with(b"\n");
        }
        Ok(LineOutcome::Written)
    }

    /// Waits for the reader, for what this period has left of `WAIT_MAX`. Returns whether `out` became writable.
    fn wait_for_reader(&mut self, out: &impl AsFd) -> io::Result<bool> {
        let now = Instant::now();
        // Once lines are dropped, no writer waits until the reader is back.
        if self.n_unreported_drops > 0 {
            return Ok(false);
        }
        let mut period = match self.period {
            Some(period) if now < period.start + WAIT_PERIOD => period,
            _ => WaitPeriod {
                start: now,
                waited: Duration::ZERO,
            },
        };
        let is_writable = is_writable(out, WAIT_MAX.saturating_sub(period.waited));
        period.waited += now.elapsed();
        self.period = Some(period);
        is_writable
    }
}

/// Whether `out` becomes writable within `timeout`. Also returns `true` if a write would fail immediately.
fn is_writable(out: &impl AsFd, timeout: Duration) -> io::Result<bool> {
    let timeout = Timespec::try_from(timeout).map_err(io::Error::other)?;
    loop {
        match poll(&mut [PollFd::new(out, PollFlags::OUT)], Some(&timeout)) {
            Err(Errno::INTR) => {}
            polled => return Ok(polled? > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn lines_are_dropped_while_the_pipe_is_full_and_counted_afterwards() {
        let (mut reader, mut pipe) = io::pipe().expect("a pipe");
        let mut writer = LineWriter::new();
        // Longer than a chunk, so that the last one is torn.
        let line = "x".repeat(3 * CHUNK_BYTES - 1) + "\n";
        let mut write = |line: &str| {
            writer.write(&mut pipe, line.as_bytes()).expect("no error") == LineOutcome::Written
        };
        let mut n_written = 0;
        while write(&line) {
            n_written += 1;
        }
        assert!(!write("dropped as well\n"));

        let mut whole = vec![0; n_written * line.len()];
        reader.read_exact(&mut whole).expect("what was written");
        assert_eq!(whole, line.repeat(n_written).as_bytes());
        assert!(write("next\n"));
        drop(pipe);
        let rest = io::read_to_string(reader).expect("text");
        let lines: Vec<&str> = rest.lines().filter(|it| !it.starts_with('x')).collect();
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert!(lines[0].contains("2 log lines were dropped"), "{lines:?}");
        assert_eq!(lines[1], "next");
    }
}
