//! Reader for the output files in a task's sandbox, which polls them with range requests through any master.

use std::time::Duration;

use bytes::Bytes;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use regency_api::routes;
use regency_client::Answer;
use regency_operator::{Denied, OperatorClient, RequestKind};
use regency_wire::members;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::terminal::TerminalFilter;

/// Size of one range request.
const CHUNK_BYTES: u64 = 1024 * 1024;
/// Timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// First and longest pause before a file without new data is polled again.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Time for which failed reads are retried after the task has ended.
const RETRY_TIMEOUT: Duration = Duration::from_secs(15);
/// The same for a file that does not exist; a master may lag, and an agent may be rotating it.
const MISSING_TIMEOUT: Duration = Duration::from_secs(1);

/// The words by which an agent's 404 differs from that of a master which does not know the agent.
const MISSING_ON_AGENT: &str = "there is no '";

/// The end of a file in which its last lines are looked for.
const TAIL_BYTES: u64 = 1 << 20;

/// A task's sandbox, as the file routes of its agent name it.
#[derive(Debug, Clone)]
pub(crate) struct Sandbox {
    pub(crate) agent: String,
    pub(crate) path: String,
    /// The init step or sidecar whose output is read, instead of that of the main task.
    member: Option<String>,
}

impl Sandbox {
    /// The sandbox of a task that has its own command executor.
    pub(crate) fn for_command_task(agent: &str, framework: &str, task: &str) -> Self {
        Self {
            agent: agent.to_owned(),
            path: format!("/frameworks/{framework}/executors/{task}/runs/latest"),
            member: None,
        }
    }

    /// The sandbox of a task that shares an executor with others.
    pub(crate) fn for_executor_task(
        agent: &str,
        framework: &str,
        executor: &str,
        task: &str,
    ) -> Self {
        Self {
            agent: agent.to_owned(),
            path: format!("/frameworks/{framework}/executors/{executor}/tasks/{task}"),
            member: None,
        }
    }

    /// Selects the output of this init step or sidecar; with `None`, that of the main task.
    pub(crate) fn with_member(self, member: Option<&str>) -> Self {
        Self {
            member: member.map(str::to_owned),
            ..self
        }
    }

    fn output_path(&self, file: &str) -> String {
        match &self.member {
            Some(name) => format!("{}/{}/{file}", self.path, members::output_directory(name)),
            None => format!("{}/{file}", self.path),
        }
    }
}

/// The reason why the output could not be copied completely.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    /// The destination was closed.
    #[error("nobody reads the output any more")]
    Closed(#[source] std::io::Error),
    /// The file cannot be read.
    #[error("cannot read '{file}' of the task: {reason}")]
    Unreadable { file: String, reason: String },
}

/// An end signal that is already set, with which a copy stops at the end of the present output.
pub(crate) fn already_ended() -> watch::Receiver<bool> {
    let (_, has_ended) = watch::channel(true);
    has_ended
}

/// A file in a sandbox and how much of it was read.
#[derive(Debug)]
pub(crate) struct SandboxReader {
    client: OperatorClient,
    /// The route at which masters forward file requests to the agent.
    files_route: String,
    /// The query parameter that names the file.
    path_parameter: String,
    /// The URL that lists the sandbox.
    directory_url: String,
    file: String,
    offset: u64,
    filter: Option<TerminalFilter>,
}

/// The result of one read request.
enum ReadOutcome {
    Data(Bytes),
    NothingNew,
    /// A failure that may be temporary, with its reason.
    Failed(String),
    /// The file does not exist.
    Missing(String),
    /// The caller is not admitted.
    Denied(Denied),
}

impl SandboxReader {
    pub(crate) fn new(client: &OperatorClient, sandbox: &Sandbox, file: &str) -> Self {
        let encode = |text: &str| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string();
        let path = encode(&sandbox.output_path(file));
        let files_route = routes::agent_files(&encode(&sandbox.agent));
        Self {
            client: client.clone(),
            directory_url: format!("{files_route}/browse?path={}", encode(&sandbox.path)),
            files_route,
            path_parameter: format!("path={path}"),
            file: file.to_owned(),
            offset: 0,
            filter: None,
        }
    }

    /// Filters control sequences if the output is a terminal.
    pub(super) fn filtered_if_terminal(self, output: &impl std::io::IsTerminal) -> Self {
        Self {
            filter: output.is_terminal().then(TerminalFilter::default),
            ..self
        }
    }

    /// Copies the file as it grows, until there is nothing new after `ended` is true.
    pub(crate) async fn copy(
        mut self,
        mut ended: watch::Receiver<bool>,
        mut sink: impl AsyncWrite + Unpin,
    ) -> Result<(), CopyError> {
        let mut pause = PAUSE_FIRST;
        let mut failing_since: Option<Instant> = None;
        loop {
            // Checked before the request, so that the response includes everything written before the end.
            let had_ended = *ended.borrow_and_update();
            let outcome = self.read_chunk().await;
            if had_ended && matches!(outcome, ReadOutcome::Missing(_)) {
                self.check_sandbox_exists().await?;
            }
            match outcome {
                ReadOutcome::Data(data) => {
                    let filtered = self.filter.as_mut().map(|it| it.filter(&data));
                    sink.write_all(filtered.as_deref().unwrap_or(&data))
                        .await
                        .map_err(CopyError::Closed)?;
                    sink.flush().await.map_err(CopyError::Closed)?;
                    pause = PAUSE_FIRST;
                    failing_since = None;
                    continue;
                }
                ReadOutcome::NothingNew if had_ended => return Ok(()),
                ReadOutcome::NothingNew => failing_since = None,
                ReadOutcome::Denied(denied) => return Err(self.unreadable(denied.to_string())),
                // While the task runs, failed reads are retried without a limit. After it has ended, a missing file is
                // an error once the short `MISSING_TIMEOUT` has passed. Until then, the next arm retries it like any
                // other failure.
                ReadOutcome::Missing(reason)
                    if had_ended && has_lasted(failing_since, MISSING_TIMEOUT) =>
                {
                    return Err(self.unreadable(reason));
                }
                ReadOutcome::Failed(reason) | ReadOutcome::Missing(reason) => {
                    tracing::debug!(file = self.file, why = reason, "cannot read output yet");
                    failing_since.get_or_insert_with(Instant::now);
                    if had_ended && has_lasted(failing_since, RETRY_TIMEOUT) {
                        return Err(self.unreadable(reason));
                    }
                }
            }
            if had_ended {
                sleep(pause).await;
            } else {
                sleep_unless_task_ends(pause, &mut ended).await;
            }
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Fails if the whole sandbox or its agent is missing, so that no file of it is worth waiting for.
    async fn check_sandbox_exists(&self) -> Result<(), CopyError> {
        match self.get(&self.directory_url, &[]).await {
            Ok((_, response)) if response.status == 404 => Err(self.unreadable(
                "its sandbox was removed, after the agent's --gc-delay or to free its disk; or it has not started".to_owned(),
            )),
            Err(ReadOutcome::Missing(_)) => Err(self.unreadable(
                "its agent is gone, and the sandbox with it".to_owned(),
            )),
            _ => Ok(()),
        }
    }

    fn unreadable(&self, reason: String) -> CopyError {
        let file = self.file.clone();
        CopyError::Unreadable { file, reason }
    }

    /// The last bytes of a file that no longer grows.
    pub(super) async fn tail(mut self, n_bytes: u64) -> Result<Vec<u8>, CopyError> {
        self.skip_to_last_bytes(n_bytes).await;
        let mut end = Vec::new();
        self.copy(already_ended(), &mut end).await?;
        Ok(end)
    }

    /// Moves the offset to the start of the last `n_lines` lines. With `None` it stays.
    pub(super) async fn skip_to_last_lines(
        mut self,
        n_lines: Option<usize>,
    ) -> Result<Self, CopyError> {
        let Some(n_lines) = n_lines else {
            return Ok(self);
        };
        self.skip_to_last_bytes(TAIL_BYTES).await;
        let mut end = Vec::new();
        while (end.len() as u64) < TAIL_BYTES {
            let reason = match self.read_chunk().await {
                ReadOutcome::Data(data) => {
                    end.extend(data);
                    continue;
                }
                ReadOutcome::NothingNew => break,
                ReadOutcome::Missing(reason) => {
                    self.check_sandbox_exists().await?;
                    reason
                }
                ReadOutcome::Failed(reason) => reason,
                ReadOutcome::Denied(denied) => denied.to_string(),
            };
            return Err(self.unreadable(reason));
        }
        let last_lines = end
            .split_inclusive(|byte| *byte == b'\n')
            .rev()
            .take(n_lines);
        let n_bytes: u64 = last_lines.map(|line| line.len() as u64).sum();
        self.offset -= n_bytes;
        Ok(self)
    }

    /// Moves the offset to `n_bytes` before the end. It stays if the size cannot be read.
    async fn skip_to_last_bytes(&mut self, n_bytes: u64) {
        // Without an offset, `/files/read` of Mesos returns the size.
        let url = format!("{}/read?{}", self.files_route, self.path_parameter);
        if let Ok((_, response)) = self.get(&url, &[]).await
            && let Some(size) = file_offset(&response)
        {
            self.offset = size.saturating_sub(n_bytes);
        }
    }

    /// Sends a GET request to one master after another, until a response is neither a master's own 404 nor a server
    /// error. Returns that master's address and its response.
    ///
    /// If there is no such response, the error is the outcome of the read: `Missing` if all masters responded with 404,
    /// and otherwise `Failed`.
    async fn get(
        &self,
        url: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<(String, Answer), ReadOutcome> {
        let http = self.client.http();
        let send = |master: String| async move {
            match http.get_with(&master, url, headers, REQUEST_TIMEOUT).await {
                // A master that lags may not know the agent.
                Ok(response)
                    if response.status == 404 && !response.text().contains(MISSING_ON_AGENT) =>
                {
                    Err(ReadOutcome::Missing(response.text()))
                }
                Ok(response) if response.status.is_server_error() => {
                    Err(ReadOutcome::Failed(response.text()))
                }
                result => result.map_err(|error| ReadOutcome::Failed(error.to_string())),
            }
        };
        let mut search = self.client.search(RequestKind::Read);
        let mut failure = None;
        while let Some(master) = search.next_master().await {
            // A hedged request also goes to another master if this one is slow.
            let hedged = self
                .client
                .hedge(&master, RequestKind::Read, send, Result::is_ok)
                .await;
            match hedged.result {
                Ok(response) => return Ok((hedged.master, response)),
                // A later `Missing` must not replace a `Failed`.
                Err(_) if matches!(failure, Some(ReadOutcome::Failed(_))) => {}
                Err(outcome) => failure = Some(outcome),
            }
        }
        Err(failure.unwrap_or_else(|| ReadOutcome::Failed(search.failure.unwrap_or_default())))
    }

    async fn read_chunk(&mut self) -> ReadOutcome {
        let range = format!("bytes={}-{}", self.offset, self.offset + CHUNK_BYTES - 1);
        let headers = [("range", range.as_str())];
        let url = format!("{}/download?{}", self.files_route, self.path_parameter);
        let (master, response) = match self.get(&url, &headers).await {
            Ok(response) => response,
            Err(outcome) => return outcome,
        };
        if let Err(denied) = Denied::check(&master, response.denial()) {
            return ReadOutcome::Denied(denied);
        }
        match response.status.as_u16() {
            // An agent without support for ranges sends the whole file again.
            200 if self.offset > 0 => ReadOutcome::NothingNew,
            200 | 206 if response.body.is_empty() => ReadOutcome::NothingNew,
            200 | 206 => {
                self.offset += response.body.len() as u64;
                ReadOutcome::Data(response.body)
            }
            // The range is refused although the file is longer: the agent no longer keeps that part.
            416 if size_in_content_range(&response).is_some_and(|size| size > self.offset) => {
                self.skip_to_retained().await
            }
            416 => ReadOutcome::NothingNew,
            404 => ReadOutcome::Missing(response.text()),
            _ => ReadOutcome::Failed(response.text()),
        }
    }

    /// Skips to the oldest output that the agent still retains.
    async fn skip_to_retained(&mut self) -> ReadOutcome {
        let url = format!(
            "{}/read?{}&offset={}&length=1",
            self.files_route, self.path_parameter, self.offset
        );
        let response = match self.get(&url, &[]).await {
            Ok((_, response)) if response.status.is_success() => response,
            Ok((_, response)) => return ReadOutcome::Failed(response.text()),
            Err(outcome) => return outcome,
        };
        let Some(first) = file_offset(&response).filter(|first| *first > self.offset) else {
            return ReadOutcome::Failed("it does not say where the output begins".to_owned());
        };
        let n = first - self.offset;
        let file = &self.file;
        let note = format!("[{n} bytes of {file} are not kept any more]\n");
        self.offset = first;
        ReadOutcome::Data(note.into())
    }
}

fn has_lasted(since: Option<Instant>, duration: Duration) -> bool {
    since.is_some_and(|since| since.elapsed() > duration)
}

async fn sleep_unless_task_ends(pause: Duration, ended: &mut watch::Receiver<bool>) {
    let result = timeout(pause, ended.changed()).await;
    let is_sender_gone = matches!(result, Ok(Err(_)));
    if is_sender_gone {
        sleep(pause).await;
    }
}

/// The file size in the `Content-Range` header of a 416 response.
fn size_in_content_range(response: &Answer) -> Option<u64> {
    let range = response.headers.get("content-range")?.to_str().ok()?;
    range.strip_prefix("bytes */")?.parse().ok()
}

/// The `offset` in a response of `/files/read`.
fn file_offset(response: &Answer) -> Option<u64> {
    #[derive(serde::Deserialize)]
    struct FileChunk {
        offset: u64,
    }
    let chunk: FileChunk = serde_json::from_slice(&response.body).ok()?;
    Some(chunk.offset)
}
