//! One attempt of a command, HTTP or TCP check.

use std::sync::Arc;

use anyhow::Context;
use regency_agent_core::{CheckStatus, ContainerId, Exit};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::plan::Probe;
use super::route::ProbeRoute;
use crate::containerizer::launcher::{LaunchContext, start_check};
use crate::shim::protocol::exit_file;
use crate::shim::protocol::spec::CommandSpec;

/// Size limit of the reply of the shim that runs a check's command.
const ANSWER_BYTES_MAX: u64 = 64;

/// The result of one attempt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ProbeResult {
    /// The command exited with this status.
    Exited(i32),
    /// This was the status of the answer.
    HttpStatus(u16),
    /// There was a connection.
    Connected,
}

impl std::fmt::Display for ProbeResult {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Exited(status) => write!(f, "exit status {status}"),
            Self::HttpStatus(status) => write!(f, "HTTP status {status}"),
            Self::Connected => f.write_str("connected"),
        }
    }
}

impl ProbeResult {
    /// Whether a health check passes.
    pub(super) fn is_healthy(self) -> bool {
        match self {
            Self::Exited(status) => status == 0,
            Self::HttpStatus(status) => (200..400).contains(&status),
            Self::Connected => true,
        }
    }

    /// Returns the status that a check reports for this result.
    pub(super) fn status(self) -> CheckStatus {
        match self {
            Self::Exited(status) => CheckStatus::Command(Some(status)),
            Self::HttpStatus(status) => CheckStatus::Http(Some(u32::from(status))),
            Self::Connected => CheckStatus::Tcp(Some(true)),
        }
    }
}

/// Tries once. Dropping the future kills a command that still runs.
///
/// `spec` is the command of a `Probe::Command` with its environment, which the caller prepares once for all attempts.
/// It is `None` for other probes, and if that preparation failed.
pub(super) async fn probe(
    probe: &Probe,
    route: &ProbeRoute,
    context: &Arc<LaunchContext>,
    container: ContainerId,
    spec: Option<&CommandSpec>,
) -> anyhow::Result<ProbeResult> {
    match probe {
        Probe::Tcp(address) => route
            .connect(*address)
            .await
            .map(|()| ProbeResult::Connected),
        Probe::Http(url) => route.get(url).await.map(ProbeResult::HttpStatus),
        Probe::Command(_) => {
            let spec = spec.context("the check's command cannot be run")?;
            run(context, container, spec).await
        }
    }
}

/// Runs a command in a shim, a supervising process that kills the command and its descendants when the socket to it
/// closes. The spec is sent as a line of JSON, and the reply is the exit status.
async fn run(
    context: &Arc<LaunchContext>,
    container: ContainerId,
    spec: &CommandSpec,
) -> anyhow::Result<ProbeResult> {
    let context = Arc::clone(context);
    let socket =
        regency_runtime::spawn_blocking(move || start_check(&context, container)).await??;
    let mut socket = tokio::net::UnixStream::from_std(socket)?;
    let mut line = serde_json::to_vec(spec)?;
    line.push(b'\n');
    socket.write_all(&line).await?;
    let mut answer = String::new();
    let mut socket = socket.take(ANSWER_BYTES_MAX);
    socket.read_to_string(&mut answer).await?;
    match exit_file::parse(&answer) {
        Some(Exit::Exited(status)) => Ok(ProbeResult::Exited(status)),
        Some(exit) => anyhow::bail!("{}", exit.message()),
        None => anyhow::bail!("the check's process ended without a word"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_is_exit_code_zero_an_answer_without_error_a_connection() {
        for (found, healthy) in [
            (ProbeResult::Exited(0), true),
            (ProbeResult::Exited(1), false),
            (ProbeResult::HttpStatus(200), true),
            (ProbeResult::HttpStatus(399), true),
            (ProbeResult::HttpStatus(199), false),
            (ProbeResult::HttpStatus(404), false),
            (ProbeResult::Connected, true),
        ] {
            assert_eq!(found.is_healthy(), healthy, "{found:?}");
        }
    }
}
