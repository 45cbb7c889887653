//! Copying of a Docker container's output to its sandbox. This is normally done by the *shim*, the process that
//! supervises the container.
//!
//! The output comes from a *call*, which is one run of Docker's command-line client. The first call is `docker start
//! --attach`. If a call ends while the container runs, as when the daemon restarts, `docker logs --follow` takes over,
//! or `docker attach` once that has failed.

use std::fs::File;
use std::io;
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::process::Command;
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::follow::{StartCall, inspect};
use super::inspect::Phase;
use super::spec::DockerSpec;
use crate::shim::output::{Outputs, PipeCopiers, log_line};

/// How long the remaining output may take after the container exits.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before the next call of the client.
const CALL_INTERVAL: Duration = Duration::from_secs(1);

/// Copies output until [`Self::finish`]. Dropping it stops the copying, which others may resume.
#[derive(Debug)]
pub(crate) struct ContainerOutput {
    calls: JoinSet<()>,
    container_ended: Arc<Notify>,
    copiers: PipeCopiers,
}

impl ContainerOutput {
    /// Starts the container with `docker start --attach`, and copies its output.
    pub(super) fn start(spec: &DockerSpec, outputs: Outputs, start: Arc<StartCall>) -> Self {
        Self::begin(spec, outputs, start, OutputCall::Start)
    }

    /// Resumes copying the output of a container whose shim is gone, from where its files end.
    ///
    /// # Errors
    /// When the files cannot be opened.
    pub(crate) fn resume(spec: &DockerSpec) -> io::Result<Self> {
        let directory = spec
            .sandbox
            .join(spec.output_directory.clone().unwrap_or_default());
        let mtimes = ["stdout", "stderr"].map(|name| {
            let metadata = directory.join(name).symlink_metadata();
            metadata.and_then(|metadata| metadata.modified())
        });
        let last_write = mtimes.into_iter().flatten().max();
        let call = OutputCall::LogsSince(last_write.unwrap_or_else(SystemTime::now));
        let outputs = Outputs::for_docker(spec)?;
        // The container was started earlier, so no watcher waits for the result of a `docker start`.
        let unwatched_start = Arc::new(StartCall::default());
        Ok(Self::begin(spec, outputs, unwatched_start, call))
    }

    fn begin(spec: &DockerSpec, outputs: Outputs, start: Arc<StartCall>, call: OutputCall) -> Self {
        let container_ended = Arc::new(Notify::new());
        let mut calls = JoinSet::new();
        calls.spawn(copy_output(
            spec.clone(),
            call,
            start,
            Arc::clone(&container_ended),
            [outputs.stdout, outputs.stderr],
        ));
        Self {
            calls,
            container_ended,
            copiers: outputs.copiers,
        }
    }

    /// Waits until all output of the ended container is written.
    pub(crate) async fn finish(mut self) {
        self.container_ended.notify_one();
        let result = tokio::time::timeout(DRAIN_TIMEOUT, self.calls.join_next()).await;
        if result.is_err() {
            log_line("the output of a container did not end with it");
        }
        drop(self.calls);
        // This fails only if the blocking task panics.
        let _ = tokio::task::spawn_blocking(|| self.copiers.finish()).await;
    }
}

/// A call of Docker's client that yields the container's output.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OutputCall {
    Start,
    LogsSince(SystemTime),
    Attach,
}

impl OutputCall {
    fn command(self, spec: &DockerSpec) -> Command {
        let mut command = spec.client.command();
        match self {
            Self::Start if spec.is_interactive => {
                command.args(["start", "--attach", "--interactive"])
            }
            Self::Start => command.args(["start", "--attach"]),
            Self::LogsSince(time) => {
                let since = time
                    .duration_since(SystemTime::UNIX_EPOCH)
                    .unwrap_or_default();
                let since = format!("--since={}.{:09}", since.as_secs(), since.subsec_nanos());
                command.args(["logs", "--follow", since.as_str()])
            }
            Self::Attach => command.args(["attach", "--no-stdin", "--sig-proxy=false"]),
        };
        command.arg(&spec.container);
        command
    }
}

/// Makes `call`, and further calls as needed until the container ends. `files` receive stdout and stderr.
///
/// `start` is shared with the *watcher*, the task that polls the container's state.
async fn copy_output(
    spec: DockerSpec,
    mut call: OutputCall,
    start: Arc<StartCall>,
    container_ended: Arc<Notify>,
    files: [File; 2],
) {
    loop {
        let result = run_with_output_files(call.command(&spec), &files).await;
        let ended_at = SystemTime::now();
        let code = result.as_ref().ok().and_then(ExitStatus::code);
        // Either the container did not start, or `docker start` passes on its exit status.
        if call == OutputCall::Start && code.is_some_and(|code| code != 0) {
            start.fail();
        }
        // This also wakes the watcher. It is done after every call, not only after `docker start`, because the end of
        // any call may mean that the container has ended.
        start.mark_ended();
        if !is_still_running(&spec, &container_ended).await {
            return;
        }
        // `docker logs` is preferred, because it includes the output since the last call ended, but it does not work
        // with every log driver.
        call = match call {
            OutputCall::Start => OutputCall::LogsSince(ended_at),
            OutputCall::LogsSince(_) if code == Some(0) => OutputCall::LogsSince(ended_at),
            OutputCall::LogsSince(_) | OutputCall::Attach => OutputCall::Attach,
        };
    }
}

/// Waits until Docker confirms that the container runs, or until its end is notified.
async fn is_still_running(spec: &DockerSpec, container_ended: &Notify) -> bool {
    loop {
        tokio::select! {
            () = container_ended.notified() => return false,
            () = tokio::time::sleep(CALL_INTERVAL) => {}
        }
        let inspection = inspect(spec).await;
        if matches!(inspection, Ok(Some(container)) if container.phase == Phase::Running) {
            return true;
        }
    }
}

async fn run_with_output_files(
    mut command: Command,
    [stdout, stderr]: &[File; 2],
) -> io::Result<ExitStatus> {
    command
        .stdout(Stdio::from(stdout.try_clone()?))
        .stderr(Stdio::from(stderr.try_clone()?));
    command.status().await
}
