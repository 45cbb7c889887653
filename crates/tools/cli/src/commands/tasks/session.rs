//! One command inside a task, through `/regency/exec`: its input, output, terminal and exit status.
//!
//! A *session* has three kinds of request. The first starts the command, and its response streams the output. Each
//! piece of input, and each new window size, is a request of its own. The last request fetches the exit status.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use anyhow::{Context as _, bail};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{Method, StatusCode};
use regency_api::exec::{ExecExit, ExecInput, ExecRequest, Session, WindowSize};
use regency_api::routes;
use regency_operator::{OperatorClient, RequestKind, retry_rate_limited};
use regency_wire::v1::agent::ProcessIo;
use regency_wire::v1::agent::process_io::data;
use rustix::termios;
use serde_json::json;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::commands::records::{JSON_HEADERS, RecordStream, error_message};
use crate::commands::request::send;
use crate::commands::terminal::TerminalMode;

/// The agent's refusal of input for a command that has ended or never started, which has no status code of its own.
const STREAMS_CLOSED: &str = "I/O switchboard server was disabled";
const INPUT_BYTES_MAX: usize = 256 << 10;
/// Long, because a request with input gets its response only when the command has taken the input.
const INPUT_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The standard input of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InputMode {
    Empty,
    Pipe,
    Terminal,
}

/// Runs a command with the standard streams of this process, and returns its exit status.
pub(crate) async fn run(
    client: &OperatorClient,
    framework: &str,
    task: &str,
    command: Vec<String>,
    mode: InputMode,
) -> anyhow::Result<u8> {
    run_in_member(client, framework, task, None, command, mode).await
}

/// As [`run`], in an init step or a sidecar if one is named.
pub(super) async fn run_in_member(
    client: &OperatorClient,
    framework: &str,
    task: &str,
    member: Option<String>,
    command: Vec<String>,
    mode: InputMode,
) -> anyhow::Result<u8> {
    let has_terminal = mode == InputMode::Terminal;
    let resizes = signal(SignalKind::window_change())?;
    let request = ExecRequest {
        session: Session {
            framework: framework.to_owned(),
            task: task.to_owned(),
            member,
            id: format!("{:032x}", rand::random::<u128>()),
        },
        command,
        window: has_terminal.then(window_size).transpose()?,
        term: std::env::var("TERM").ok().filter(|_| has_terminal),
    };
    let output =
        RecordStream::open(client, RequestKind::Write, routes::EXEC, &json!(request)).await?;
    let master = output.master.clone();
    let raw_mode = has_terminal.then(TerminalMode::raw).transpose()?;
    let input = match mode {
        InputMode::Empty => read_on_thread(io::empty()),
        InputMode::Pipe | InputMode::Terminal => read_on_thread(io::stdin()),
    };
    tokio::select! {
        biased;
        ended = copy_output(output) => ended?,
        Err(error) = copy_input(client, &master, &request, input, resizes) => return Err(error),
    }
    drop(raw_mode);
    let exit: ExecExit = send(
        client,
        Method::POST,
        routes::EXEC_WAIT,
        Some(json!(request.session)),
    )
    .await
    .context("the command's exit status is unknown")?;
    exit.status
        .context("the command ended without an exit status")
}

fn window_size() -> io::Result<WindowSize> {
    let size = termios::tcgetwinsize(io::stdout())?;
    Ok(WindowSize {
        rows: size.ws_row,
        columns: size.ws_col,
    })
}

/// Sends the chunks of `source`, and an empty one at its end.
///
/// It uses its own thread: a read cannot be cancelled, so on Tokio's it would delay the exit until the next key.
fn read_on_thread(
    mut source: impl io::Read + Send + 'static,
) -> mpsc::Receiver<io::Result<Vec<u8>>> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut buffer = vec![0; INPUT_BYTES_MAX];
        loop {
            let piece = source.read(&mut buffer).map(|n| buffer[..n].to_vec());
            let is_last = match &piece {
                Ok(bytes) => bytes.is_empty(),
                Err(_) => true,
            };
            let is_receiver_gone = sender.blocking_send(piece).is_err();
            if is_receiver_gone || is_last {
                return;
            }
        }
    });
    receiver
}

/// Sends input and window sizes to the command, and returns only if that fails. A piece whose outcome is unknown is not
/// sent again, because the command may have got it.
async fn copy_input(
    client: &OperatorClient,
    master: &str,
    request: &ExecRequest,
    mut input: mpsc::Receiver<io::Result<Vec<u8>>>,
    mut resizes: Signal,
) -> anyhow::Result<Infallible> {
    loop {
        let mut message = ExecInput {
            session: request.session.clone(),
            data: None,
            window: None,
        };
        tokio::select! {
            biased;
            Some(()) = resizes.recv(), if request.window.is_some() => message.window = Some(window_size()?),
            Some(piece) = input.recv() => {
                let bytes = piece.context("cannot read standard input")?;
                message.data = Some(BASE64_STANDARD.encode(bytes));
            }
            else => break,
        }
        match send_input(client, master, &message).await? {
            InputOutcome::Accepted => {}
            InputOutcome::CommandEnded => break,
        }
    }
    // The session lasts until the output ends.
    std::future::pending().await
}

enum InputOutcome {
    Accepted,
    CommandEnded,
}

async fn send_input(
    client: &OperatorClient,
    master: &str,
    message: &ExecInput,
) -> anyhow::Result<InputOutcome> {
    let body = json!(message).to_string();
    let post = || {
        client.http().post(
            master,
            routes::EXEC_INPUT,
            &JSON_HEADERS,
            body.clone().into(),
            INPUT_TIMEOUT,
        )
    };
    let response = retry_rate_limited(post)
        .await
        .context("cannot send input")?;
    match response.status {
        StatusCode::OK => Ok(InputOutcome::Accepted),
        StatusCode::NOT_FOUND => Ok(InputOutcome::CommandEnded),
        _ if error_message(&response.body).contains(STREAMS_CLOSED) => {
            Ok(InputOutcome::CommandEnded)
        }
        _ => bail!("cannot send input: {}", error_message(&response.body)),
    }
}

async fn copy_output(mut records: RecordStream) -> anyhow::Result<()> {
    let mut stdout = tokio::io::stdout();
    let mut stderr = tokio::io::stderr();
    while let Some(record) = records
        .next::<ProcessIo>()
        .await
        .context("the session broke off, which kills the command")?
    {
        // A record without data is a control message, such as a heartbeat.
        let Some(output) = record.data else {
            continue;
        };
        let stream: &mut (dyn AsyncWrite + Unpin + Send) = if output.r#type() == data::Type::Stderr
        {
            &mut stderr
        } else {
            &mut stdout
        };
        stream.write_all(output.data()).await?;
        stream.flush().await?;
    }
    Ok(())
}
