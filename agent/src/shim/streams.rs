//! The shim's relay of input and output between an attached container's command and the socket to the agent.
//!
//! The *shim* is the process that supervises the command. It exchanges *frames* with the agent, and answers each frame
//! of input with `Taken`.

use std::io::{self, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::fchown;
use std::os::unix::process::CommandExt;
use std::sync::Arc;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf, pipe};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use super::command::{PreparedCommand, RunningCommand, StartError};
use super::output;
use super::protocol::frame::{self, FRAME_BYTES_MAX, StdioFrame, StdioFrameKind};
use super::protocol::spec::{ContainerSpec, Io};
use super::terminal::Terminal;

/// Limit of frames queued for the agent.
const FRAMES_AHEAD: usize = 4;

/// The shim's ends of the command's pipes or terminal.
pub(super) enum CommandStreams {
    Pipes {
        stdin: pipe::Sender,
        stdout: pipe::Receiver,
        stderr: pipe::Receiver,
    },
    Terminal {
        terminal: Terminal,
        log: Option<Box<dyn Write + Send>>,
    },
}

/// Starts the command of a container whose input and output are relayed to the agent.
///
/// # Errors
/// Any I/O error.
pub(super) fn start_attached(
    spec: &ContainerSpec,
) -> Result<(RunningCommand, CommandStreams), StartError> {
    match spec.io {
        Io::Terminal { rows, columns, log } => {
            let log = if log {
                Some(output::open_terminal_log(spec)?)
            } else {
                None
            };
            start_with_terminal(spec, rows, columns, log)
        }
        // `Io::Files` does not occur here: such a container is run detached.
        Io::Pipes | Io::Files => start_with_pipes(spec),
    }
}

fn start_with_terminal(
    spec: &ContainerSpec,
    rows: u16,
    columns: u16,
    log: Option<Box<dyn Write + Send>>,
) -> Result<(RunningCommand, CommandStreams), StartError> {
    let (terminal, slave) = Terminal::open(rows, columns)?;
    if let Some((user, group)) = spec.owner {
        fchown(&slave, Some(user), Some(group))?;
    }
    // The command stays in our process group, which is in the foreground: a group of its own could not read
    // until it was moved to the foreground.
    let stdin = slave.try_clone()?;
    let stdout = slave.try_clone()?;
    let running_command = PreparedCommand::for_container(spec)?.start(|command| {
        command.stdin(stdin).stdout(stdout).stderr(slave);
    })?;
    Ok((running_command, CommandStreams::Terminal { terminal, log }))
}

fn start_with_pipes(spec: &ContainerSpec) -> Result<(RunningCommand, CommandStreams), StartError> {
    let (stdin, stdin_writer) = io::pipe()?;
    let (stdout_reader, stdout) = io::pipe()?;
    let (stderr_reader, stderr) = io::pipe()?;
    // Opening `/dev/stdin` and the like needs permission on the pipe itself (proc_pid_fd(5)).
    if let Some((user, group)) = spec.owner {
        for end in [stdin.as_fd(), stdout.as_fd(), stderr.as_fd()] {
            fchown(end, Some(user), Some(group))?;
        }
    }
    let running_command = PreparedCommand::for_container(spec)?.start(|command| {
        command
            .stdin(stdin)
            .stdout(stdout)
            .stderr(stderr)
            .process_group(0);
    })?;
    let streams = CommandStreams::Pipes {
        stdin: pipe::Sender::from_owned_fd(stdin_writer.into())?,
        stdout: pipe::Receiver::from_owned_fd(stdout_reader.into())?,
        stderr: pipe::Receiver::from_owned_fd(stderr_reader.into())?,
    };
    Ok((running_command, streams))
}

/// The tasks that bring a command's output to the agent: `output_tasks` queue `frames`, and `writer_task` sends them.
pub(super) struct Relay {
    output_tasks: JoinSet<()>,
    writer_task: JoinSet<()>,
    frames: mpsc::Sender<StdioFrame>,
    disconnect: Arc<Notify>,
}

impl Relay {
    pub(super) fn new(to_agent: OwnedWriteHalf) -> Self {
        let disconnect = Arc::new(Notify::new());
        let (frames, frame_queue) = mpsc::channel(FRAMES_AHEAD);
        let mut writer_task = JoinSet::new();
        writer_task.spawn(write_frames(to_agent, frame_queue, Arc::clone(&disconnect)));
        Self {
            output_tasks: JoinSet::new(),
            writer_task,
            frames,
            disconnect,
        }
    }

    /// Starts relaying in both directions. Input is relayed until the returned tasks are dropped.
    pub(super) fn connect(
        &mut self,
        streams: CommandStreams,
        from_agent: OwnedReadHalf,
    ) -> JoinSet<()> {
        let mut input_tasks = JoinSet::new();
        let input = streams.start_relay(&mut self.output_tasks, &mut input_tasks, &self.frames);
        let disconnect = Arc::clone(&self.disconnect);
        input_tasks.spawn(read_agent_frames(from_agent, input, disconnect));
        input_tasks
    }

    /// Notified when the agent disconnects.
    pub(super) fn disconnect_signal(&self) -> &Notify {
        &self.disconnect
    }

    pub(super) async fn send_stderr(&self, text: String) {
        let frame = StdioFrame::new(StdioFrameKind::Stderr, text.into_bytes());
        // The receiver may be gone.
        let _ = self.frames.send(frame).await;
    }

    /// Waits until the command's output has ended, and all of it is sent.
    pub(super) async fn drain(mut self) {
        while self.output_tasks.join_next().await.is_some() {}
        drop(self.frames);
        while self.writer_task.join_next().await.is_some() {}
    }
}

/// The destination of the agent's input frames.
struct CommandInput {
    /// Input for the command; an empty chunk means end of file. The agent waits for a `Taken` frame before it sends
    /// more, so the channel is never full.
    bytes: mpsc::Sender<Vec<u8>>,
    terminal: Option<Terminal>,
}

impl CommandStreams {
    /// Starts relaying between these streams and the agent. `output_tasks` finish at the end of the command's output.
    fn start_relay(
        self,
        output_tasks: &mut JoinSet<()>,
        input_tasks: &mut JoinSet<()>,
        frames: &mpsc::Sender<StdioFrame>,
    ) -> CommandInput {
        let (bytes, input) = mpsc::channel(FRAMES_AHEAD);
        match self {
            Self::Pipes {
                stdin,
                stdout,
                stderr,
            } => {
                input_tasks.spawn(write_pipe(stdin, input, frames.clone()));
                output_tasks.spawn(read_pipe(stdout, StdioFrameKind::Stdout, frames.clone()));
                output_tasks.spawn(read_pipe(stderr, StdioFrameKind::Stderr, frames.clone()));
                CommandInput {
                    bytes,
                    terminal: None,
                }
            }
            Self::Terminal { terminal, log } => {
                input_tasks.spawn(terminal.clone().relay_input(input, frames.clone()));
                output_tasks.spawn(terminal.clone().relay_output(log, frames.clone()));
                CommandInput {
                    bytes,
                    terminal: Some(terminal),
                }
            }
        }
    }
}

async fn read_pipe(
    mut pipe: pipe::Receiver,
    kind: StdioFrameKind,
    frames: mpsc::Sender<StdioFrame>,
) {
    let mut buffer = vec![0; FRAME_BYTES_MAX];
    while let Ok(n) = pipe.read(&mut buffer).await
        && n > 0
    {
        let frame = StdioFrame::new(kind, buffer[..n].to_vec());
        if frames.send(frame).await.is_err() {
            return;
        }
    }
}

async fn write_pipe(
    pipe: pipe::Sender,
    mut input: mpsc::Receiver<Vec<u8>>,
    frames: mpsc::Sender<StdioFrame>,
) {
    let mut pipe = Some(pipe);
    while let Some(bytes) = input.recv().await {
        if bytes.is_empty() {
            pipe = None;
        }
        // If the command has closed its input, further input is discarded.
        if let Some(writer) = &mut pipe
            && writer.write_all(&bytes).await.is_err()
        {
            pipe = None;
        }
        let acknowledgement = StdioFrame::new(StdioFrameKind::Taken, Vec::new());
        if frames.send(acknowledgement).await.is_err() {
            return;
        }
    }
}

/// Reads the agent's frames until the agent disconnects.
async fn read_agent_frames(
    mut socket: OwnedReadHalf,
    input: CommandInput,
    disconnect: Arc<Notify>,
) {
    // A frame that is invalid, or that the agent would not send, ends the connection.
    while let Ok(Some(frame)) = frame::read(&mut socket).await {
        match frame.kind {
            StdioFrameKind::Stdin => {
                if input.bytes.try_send(frame.data).is_err() {
                    break;
                }
            }
            StdioFrameKind::Size => {
                if let (Some(terminal), Some((rows, columns))) = (&input.terminal, frame.size()) {
                    // The command may be gone.
                    let _ = terminal.resize(rows, columns);
                }
            }
            StdioFrameKind::Stdout | StdioFrameKind::Stderr | StdioFrameKind::Taken => break,
        }
    }
    disconnect.notify_one();
}

/// Sends the queued frames to the agent until it disconnects.
async fn write_frames(
    mut socket: OwnedWriteHalf,
    mut frames: mpsc::Receiver<StdioFrame>,
    disconnect: Arc<Notify>,
) {
    while let Some(frame) = frames.recv().await {
        if socket.write_all(&frame.to_bytes()).await.is_err() {
            disconnect.notify_one();
            return;
        }
    }
}
