//! A thread that copies a command's output from a pipe to a size-limited file.
//!
//! It has its own thread so that a slow disk delays only the output. A full disk blocks the command for a moment, until
//! old sandboxes are removed; after that output is dropped, and a line in the file states how much.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, poll};

use super::output::{count_dropped, log_line};
use super::protocol::dropped_file::DropCause;
use crate::os::files;

/// Bytes per read: the capacity of a pipe.
const BUFFER_BYTES: usize = 64 * 1024;
/// The thread's stack size.
const STACK_BYTES: usize = 256 * 1024;
/// How long a full disk may block the command.
const SPACE_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two attempts on a full disk.
const SPACE_INTERVAL: Duration = Duration::from_millis(200);

/// Copies from a pipe until its other end is closed, or until [`Self::finish`].
#[derive(Debug)]
pub(super) struct PipeCopier {
    /// A pipe that is closed to signal that writing has finished.
    finish_writer: io::PipeWriter,
    thread: JoinHandle<()>,
}

impl PipeCopier {
    /// Starts copying from `pipe` to a [`RotatedFile`](super::rotation::RotatedFile).
    ///
    /// # Errors
    /// When there is no thread for it. `take_output` has not been called then.
    pub(super) fn begin<W: Write + Send + 'static>(
        pipe: impl Into<OwnedFd>,
        take_output: impl FnOnce() -> W,
    ) -> io::Result<Self> {
        let pipe = std::fs::File::from(pipe.into());
        let (finish_reader, finish_writer) = prepare_copy(&pipe)?;
        let (sender, outputs) = std::sync::mpsc::channel();
        let copy = move || {
            if let Ok(output) = outputs.recv() {
                CopyLoop::new(finish_reader, output).run(pipe);
            }
        };
        let thread = std::thread::Builder::new()
            .name("output".to_owned())
            .stack_size(STACK_BYTES)
            .spawn(copy)?;
        // The thread waits for this.
        let _ = sender.send(take_output());
        Ok(Self {
            finish_writer,
            thread,
        })
    }

    /// Returns when everything written so far is copied. Does not wait for processes outside the container that may
    /// hold the pipe open.
    pub(super) fn finish(self) {
        drop(self.finish_writer);
        if self.thread.join().is_err() {
            log_line("the output of the command was not copied to its end");
        }
    }
}

/// Copies what is in the pipe of a command that has ended, on this thread.
///
/// # Errors
/// When the copy cannot begin.
pub(super) fn copy_rest(pipe: io::PipeReader, output: impl Write) -> io::Result<()> {
    // Dropping the finish pipe immediately makes the loop end once the data is read.
    let (finish_reader, _) = prepare_copy(&pipe)?;
    CopyLoop::new(finish_reader, output).run(pipe);
    Ok(())
}

/// Makes reads of `pipe` non-blocking, and returns the pipe whose closing ends the copy.
fn prepare_copy(pipe: impl AsFd) -> io::Result<(io::PipeReader, io::PipeWriter)> {
    rustix::io::ioctl_fionbio(pipe, true)?;
    io::pipe()
}

struct CopyLoop<W> {
    finish_reader: io::PipeReader,
    output: W,
    /// Since when nothing could be written.
    full_since: Option<Instant>,
    /// The number of bytes dropped since then, and the cause.
    dropped: Option<(u64, io::Error)>,
}

impl<W: Write> CopyLoop<W> {
    fn new(finish_reader: io::PipeReader, output: W) -> Self {
        Self {
            finish_reader,
            output,
            full_since: None,
            dropped: None,
        }
    }

    fn run(mut self, mut pipe: impl Read + AsFd) {
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut is_finishing = false;
        loop {
            match pipe.read(&mut buffer) {
                Ok(0) => break,
                Ok(n) => self.write_or_drop(&buffer[..n]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    if is_finishing {
                        break;
                    }
                    // After the finish signal the pipe is drained once more.
                    is_finishing = self.wait_for_data_or_finish(&pipe);
                }
                Err(error) => {
                    log_line(&format!("cannot read the command's output: {error}"));
                    break;
                }
            }
        }
        if self.write_drop_notice().is_err()
            && let Some((n, error)) = self.dropped
        {
            log_line(&format!(
                "{n} bytes of the command's output were dropped: {error}"
            ));
        }
    }

    /// Waits for data or for the finish signal; returns whether the signal has come.
    fn wait_for_data_or_finish(&self, pipe: &impl AsFd) -> bool {
        let mut descriptors = [
            PollFd::new(pipe, PollFlags::IN),
            PollFd::new(&self.finish_reader, PollFlags::IN),
        ];
        // After an interruption the caller polls again.
        let _ = poll(&mut descriptors, None);
        !descriptors[1].revents().is_empty()
    }

    fn write_or_drop(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            match self
                .write_drop_notice()
                .and_then(|()| self.output.write(bytes))
            {
                Ok(n) => {
                    bytes = &bytes[n..];
                    self.full_since = None;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if files::is_disk_full(&error) && self.wait_for_space() => {}
                Err(error) => {
                    count_dropped(DropCause::Unwritten, bytes.len() as u64);
                    let n_dropped = self.dropped.take().map_or(0, |(n, _)| n);
                    self.dropped = Some((n_dropped + bytes.len() as u64, error));
                    return;
                }
            }
        }
    }

    /// Writes a note into the file with the number of dropped bytes, if any were dropped.
    fn write_drop_notice(&mut self) -> io::Result<()> {
        if let Some((n, error)) = &self.dropped {
            let text = format!("\n[{n} bytes of output were dropped here: {error}]\n");
            self.output.write_all(text.as_bytes())?;
            self.dropped = None;
        }
        Ok(())
    }

    /// Sleeps briefly for disk space; returns `false` instead after [`SPACE_TIMEOUT`].
    fn wait_for_space(&mut self) -> bool {
        let since = *self.full_since.get_or_insert_with(Instant::now);
        let may_wait = since.elapsed() < SPACE_TIMEOUT;
        if may_wait {
            std::thread::sleep(SPACE_INTERVAL);
        }
        may_wait
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use regency_testkit::wait::eventually_blocking;

    use super::*;

    /// A writer that fails at first, and passes on what it is given.
    struct FlakyWriter {
        given: mpsc::Sender<Vec<u8>>,
        n_failures: usize,
    }

    impl Write for FlakyWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.given.send(bytes.to_vec()).expect("the test runs");
            match self.n_failures.checked_sub(1) {
                Some(left) => {
                    self.n_failures = left;
                    Err(io::Error::other("broken"))
                }
                None => Ok(bytes.len()),
            }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn all_that_was_written_is_there_at_the_end() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let (pipe, mut into) = io::pipe().expect("a pipe");
        let copying = PipeCopier::begin(pipe, || file.reopen().expect("a file")).expect("a thread");
        let lines: String = (0..20_000).map(|n| format!("line {n}\n")).collect();
        into.write_all(lines.as_bytes()).expect("somebody reads");
        // The write end is still open.
        copying.finish();
        assert!(std::fs::read_to_string(file.path()).expect("a file") == lines);
        // A child of another test holds the read end between its fork and its exec.
        eventually_blocking(|| into.write_all(b"more").expect_err("nobody reads any more"));
    }

    #[test]
    fn the_rest_is_copied_although_the_pipe_is_open() {
        let (pipe, mut into) = io::pipe().expect("a pipe");
        into.write_all(b"last words").expect("it fits");
        let mut copied = Vec::new();
        copy_rest(pipe, &mut copied).expect("a copy");
        assert_eq!(copied, b"last words");
    }

    #[test]
    fn unwritable_output_is_counted_and_does_not_block_the_command() {
        let (given, taken) = mpsc::channel();
        let (pipe, mut into) = io::pipe().expect("a pipe");
        let broken = FlakyWriter {
            given,
            n_failures: 2,
        };
        let copying = PipeCopier::begin(pipe, || broken).expect("a thread");
        let next = || String::from_utf8(taken.recv().expect("it goes on")).expect("text");
        into.write_all(b"lost").expect("somebody reads");
        assert_eq!(next(), "lost");
        into.write_all(b"too").expect("somebody reads");
        assert!(next().contains("[4 bytes of output were dropped here: broken]"));
        into.write_all(b"here").expect("somebody reads");
        assert!(next().contains("[7 bytes of output were dropped here: broken]"));
        assert_eq!(next(), "here");
        copying.finish();
    }
}
