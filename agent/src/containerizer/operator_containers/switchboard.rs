//! The I/O switchboard of a container with pipes or a terminal.
//!
//! One task reads the shim's frames and broadcasts the output to all attached connections. The client that launched a
//! session applies backpressure, as on a pipe; any other connection that falls behind is closed.
//!
//! The *shim* is the process that runs the container's command. A *session* is a container that lasts as long as the
//! connection which launched it.

use std::sync::{Arc, Mutex, PoisonError};

use regency_wire::v1::agent::{ProcessIo, process_io};
use tokio::io::AsyncWriteExt;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::metrics;
use crate::shim::protocol::frame::{self, FRAME_BYTES_MAX, StdioFrame, StdioFrameKind};

/// The output of a container, as one connection receives it.
pub(crate) type Output = mpsc::Receiver<ProcessIo>;

/// The agent's end of a container's input and output.
#[derive(Debug)]
pub(crate) struct ContainerIo {
    writer: tokio::sync::Mutex<OwnedWriteHalf>,
    /// One permit while the command may be given more input. It is closed when the output ends.
    input_credit: Semaphore,
    /// One permit: only one connection has the input.
    input_lock: Arc<Semaphore>,
    listeners: Mutex<Vec<mpsc::Sender<ProcessIo>>>,
    /// Messages that may wait for one connection.
    messages_max: usize,
}

/// The input of a container while a connection has it.
#[derive(Debug)]
pub(crate) struct Input {
    container_io: Arc<ContainerIo>,
    _exclusive: OwnedSemaphorePermit,
}

/// The container ended.
#[derive(Debug, thiserror::Error)]
#[error("the container has ended")]
pub(crate) struct ContainerEnded;

/// The number of output messages of the largest size that fit into `bytes`.
pub(crate) fn messages_max(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX) / FRAME_BYTES_MAX
}

impl ContainerIo {
    /// Returns the switchboard, and a future that reads the shim's frames until the shim ends. Only a session
    /// has a `session_client`.
    pub(crate) fn start(
        socket: tokio::net::UnixStream,
        session_client: Option<mpsc::Sender<ProcessIo>>,
        messages_max: usize,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send + use<>) {
        let (reader, writer) = socket.into_split();
        let container_io = Arc::new(Self {
            writer: tokio::sync::Mutex::new(writer),
            input_credit: Semaphore::new(1),
            input_lock: Arc::new(Semaphore::new(1)),
            listeners: Mutex::new(Vec::new()),
            messages_max: messages_max.max(1),
        });
        let listening = Arc::clone(&container_io).listen(reader, session_client);
        (container_io, listening)
    }

    async fn listen(
        self: Arc<Self>,
        mut reader: OwnedReadHalf,
        session_client: Option<mpsc::Sender<ProcessIo>>,
    ) {
        loop {
            let client_disconnected = async {
                match &session_client {
                    Some(session_client) => session_client.closed().await,
                    None => std::future::pending().await,
                }
            };
            let read = tokio::select! {
                read = frame::read(&mut reader) => read,
                () = client_disconnected => break,
            };
            let frame = match read {
                Ok(Some(frame)) => frame,
                Ok(None) => break,
                Err(error) => {
                    // A shim that is killed ends in the middle of a frame.
                    tracing::debug!(%error, "invalid message from container process");
                    break;
                }
            };
            let message = match frame.kind {
                // The shim is ready for more input.
                StdioFrameKind::Taken => {
                    self.input_credit.add_permits(1);
                    continue;
                }
                StdioFrameKind::Stdout => data_message(process_io::data::Type::Stdout, frame.data),
                StdioFrameKind::Stderr => data_message(process_io::data::Type::Stderr, frame.data),
                // Only the agent sends these, so they are invalid from a shim.
                StdioFrameKind::Stdin | StdioFrameKind::Size => break,
            };
            self.broadcast(&message);
            if let Some(session_client) = &session_client {
                // If the client has disconnected, the next round notices that.
                let _ = session_client.send(message).await;
            }
        }
        self.input_credit.close();
        self.listeners().clear();
    }

    fn broadcast(&self, message: &ProcessIo) {
        self.listeners()
            .retain(|listener| match listener.try_send(message.clone()) {
                Ok(()) => true,
                Err(mpsc::error::TrySendError::Closed(_)) => false,
                Err(mpsc::error::TrySendError::Full(_)) => {
                    ::metrics::counter!(metrics::OUTPUTS_CUT_OFF_TOTAL).increment(1);
                    false
                }
            });
    }

    fn listeners(&self) -> std::sync::MutexGuard<'_, Vec<mpsc::Sender<ProcessIo>>> {
        self.listeners
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Subscribes to the container's output from now on.
    ///
    /// # Errors
    /// When the output has ended.
    pub(crate) fn attach_output(&self) -> Result<Output, ContainerEnded> {
        let (sender, output) = mpsc::channel(self.messages_max);
        let mut listeners = self.listeners();
        // When the output ends, `listen` closes this semaphore and then clears the listeners. It is checked while the
        // listeners are locked, because otherwise a listener could be added after that and never be closed.
        let has_output_ended = self.input_credit.is_closed();
        if has_output_ended {
            return Err(ContainerEnded);
        }
        listeners.push(sender);
        Ok(output)
    }

    /// Takes exclusive hold of the input; `None` while another client holds it.
    pub(crate) fn attach_input(self: &Arc<Self>) -> Option<Input> {
        let permit = Arc::clone(&self.input_lock).try_acquire_owned().ok()?;
        let container_io = Arc::clone(self);
        Some(Input {
            container_io,
            _exclusive: permit,
        })
    }
}

impl Input {
    /// Sends input to the command; an empty slice closes its input. Before each frame it waits until the shim has
    /// acknowledged the previous one.
    ///
    /// # Errors
    /// When the container has ended.
    pub(crate) async fn write(&self, bytes: &[u8]) -> Result<(), ContainerEnded> {
        if bytes.is_empty() {
            return self.send(bytes).await;
        }
        for part in bytes.chunks(FRAME_BYTES_MAX) {
            self.send(part).await?;
        }
        Ok(())
    }

    async fn send(&self, bytes: &[u8]) -> Result<(), ContainerEnded> {
        let input_credit = self
            .container_io
            .input_credit
            .acquire()
            .await
            .map_err(|_| ContainerEnded)?;
        // The permit is returned when the shim sends `Taken`.
        input_credit.forget();
        self.send_frame(StdioFrame::new(StdioFrameKind::Stdin, bytes.to_vec()))
            .await
    }

    /// Gives the terminal another size.
    ///
    /// # Errors
    /// When the container ended.
    pub(crate) async fn resize(&self, rows: u16, columns: u16) -> Result<(), ContainerEnded> {
        self.send_frame(StdioFrame::window_size(rows, columns))
            .await
    }

    async fn send_frame(&self, frame: StdioFrame) -> Result<(), ContainerEnded> {
        let mut writer = self.container_io.writer.lock().await;
        writer
            .write_all(&frame.to_bytes())
            .await
            .map_err(|_| ContainerEnded)
    }
}

fn data_message(kind: process_io::data::Type, data: Vec<u8>) -> ProcessIo {
    ProcessIo {
        r#type: Some(process_io::Type::Data as i32),
        data: Some(process_io::Data {
            r#type: Some(kind as i32),
            data: Some(data.into()),
        }),
        control: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn pair() -> (Arc<ContainerIo>, tokio::net::UnixStream) {
        let (ours, theirs) = tokio::net::UnixStream::pair().expect("a socket");
        let (container_io, listening) = ContainerIo::start(ours, None, 2);
        regency_runtime::spawn(listening);
        (container_io, theirs)
    }

    #[tokio::test]
    async fn one_connection_has_the_input_and_waits_for_the_command() {
        let (container_io, mut shim) = pair().await;
        let input = container_io.attach_input().expect("free");
        assert!(container_io.attach_input().is_none());
        input.write(b"one").await.expect("it lives");
        let frame = frame::read(&mut shim).await.expect("a frame");
        assert_eq!(
            frame,
            Some(StdioFrame::new(StdioFrameKind::Stdin, b"one".to_vec()))
        );
        let mut second = Box::pin(input.write(b"two"));
        let early = futures_poll(&mut second).await;
        assert!(early.is_none(), "the first was not taken yet");
        let taken = StdioFrame::new(StdioFrameKind::Taken, Vec::new()).to_bytes();
        shim.write_all(&taken).await.expect("a socket");
        second.await.expect("it lives");
        drop(shim);
        assert!(input.write(b"three").await.is_err());
        drop(input);
        assert!(container_io.attach_input().is_some());
    }

    async fn futures_poll<F: Future + Unpin>(future: &mut F) -> Option<F::Output> {
        let now = std::time::Duration::ZERO;
        tokio::time::timeout(now, future).await.ok()
    }

    #[tokio::test]
    async fn who_does_not_read_is_cut_off_and_the_others_are_not() {
        let (container_io, mut shim) = pair().await;
        let mut reads = container_io.attach_output().expect("it lives");
        let mut sleeps = container_io.attach_output().expect("it lives");
        for n in 0..5_u8 {
            let frame = StdioFrame::new(StdioFrameKind::Stdout, vec![n]);
            shim.write_all(&frame.to_bytes()).await.expect("a socket");
            let message = reads.recv().await.expect("output");
            assert_eq!(message.data.expect("data").data.as_deref(), Some(&[n][..]));
        }
        assert!(sleeps.recv().await.is_some());
        assert!(sleeps.recv().await.is_some());
        assert!(sleeps.recv().await.is_none());
        drop(shim);
        assert!(reads.recv().await.is_none());
        assert!(container_io.attach_output().is_err());
    }
}
