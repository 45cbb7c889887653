//! The pseudo-terminal of a container, relayed between its command and the agent.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::sync::Arc;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;

use super::protocol::frame::{FRAME_BYTES_MAX, StdioFrame, StdioFrameKind};
use crate::os::process::register;

/// The character that a terminal treats as the end of input.
const END_OF_TRANSMISSION: u8 = 4;

/// The master side of a pseudo-terminal.
#[derive(Clone)]
pub(super) struct Terminal(Arc<AsyncFd<OwnedFd>>);

impl Terminal {
    /// Opens a pseudo-terminal as the controlling terminal of this session. Returns its master side, and the slave side
    /// for the command.
    pub(super) fn open(rows: u16, columns: u16) -> io::Result<(Self, File)> {
        use rustix::pty::OpenptFlags;
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let master = rustix::pty::openpt(flags)?;
        rustix::pty::grantpt(&master)?;
        rustix::pty::unlockpt(&master)?;
        let name = rustix::pty::ptsname(&master, Vec::new())?;
        let is_nonblocking = true;
        rustix::io::ioctl_fionbio(&master, is_nonblocking)?;
        let name = name.to_str().map_err(io::Error::other)?.to_owned();
        // The leader of a session without a terminal gets the first one that it opens.
        let slave = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(name)?;
        let terminal = Self(Arc::new(register(
            master,
            Interest::READABLE | Interest::WRITABLE,
        )?));
        terminal.resize(rows, columns)?;
        Ok((terminal, slave))
    }

    pub(super) fn resize(&self, rows: u16, columns: u16) -> io::Result<()> {
        let size = rustix::termios::Winsize {
            ws_row: rows,
            ws_col: columns,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        Ok(rustix::termios::tcsetwinsize(self.0.get_ref(), size)?)
    }

    /// Copies the command's output to `log` and, as frames, to the agent, until either side closes. A log that fails is
    /// given up.
    pub(super) async fn relay_output(
        self,
        mut log: Option<Box<dyn Write + Send>>,
        frames: mpsc::Sender<StdioFrame>,
    ) {
        let mut buffer = vec![0; FRAME_BYTES_MAX];
        while let Some(n) = self.read(&mut buffer).await {
            if let Some(file) = &mut log
                && file.write_all(&buffer[..n]).is_err()
            {
                log = None;
            }
            let frame = StdioFrame::new(StdioFrameKind::Stdout, buffer[..n].to_vec());
            if frames.send(frame).await.is_err() {
                return;
            }
        }
    }

    /// Passes the agent's input to the command. An empty chunk is the end of input. Each chunk is acknowledged with a
    /// `Taken` frame, for which the agent waits before it sends the next.
    pub(super) async fn relay_input(
        self,
        mut input: mpsc::Receiver<Vec<u8>>,
        frames: mpsc::Sender<StdioFrame>,
    ) {
        while let Some(mut bytes) = input.recv().await {
            if bytes.is_empty() {
                bytes.push(END_OF_TRANSMISSION);
            }
            if self.write_or_discard(&bytes).await.is_err() {
                return;
            }
            let taken = StdioFrame::new(StdioFrameKind::Taken, Vec::new());
            if frames.send(taken).await.is_err() {
                return;
            }
        }
    }

    /// Returns the number of bytes read; `None` at the end of the output.
    async fn read(&self, buffer: &mut [u8]) -> Option<usize> {
        loop {
            let mut ready = self.0.readable().await.ok()?;
            match ready.try_io(|fd| Ok(rustix::io::read(fd.get_ref(), &mut *buffer)?)) {
                // The kernel reports a closed slave side as an error.
                Ok(Ok(0) | Err(_)) => return None,
                Ok(Ok(n)) => return Some(n),
                Err(_would_block) => {}
            }
        }
    }

    /// Fails only if the terminal cannot be polled.
    async fn write_or_discard(&self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let mut ready = self.0.writable().await?;
            match ready.try_io(|fd| Ok(rustix::io::write(fd.get_ref(), bytes)?)) {
                Ok(Ok(n)) => bytes = &bytes[n..],
                Ok(Err(_no_reader_left)) => break,
                Err(_would_block) => {}
            }
        }
        Ok(())
    }
}
