//! Watching a Docker container until it ends, and stopping it. Done by its shim, or by the agent if the shim is gone.
//!
//! Only `docker inspect` decides that a container has ended: calls of the client end for many reasons, such as a
//! restart of the daemon. While the daemon does not respond, nothing is concluded.
//!
//! The *shim* is the process that supervises the task. The *client* is the `docker` command.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use regency_agent_core::{Exit, Limitation, LimitationKind};
use regency_wire::v1;
use tokio::sync::{Notify, mpsc};

use super::client::CallError;
use super::info::DaemonInfo;
use super::inspect::{InspectedContainer, Phase};
use super::kernel_log;
use super::spec::{DockerClient, DockerSpec};
use crate::os::process::PidFd;
use crate::shim::protocol::limit_file::limitation;
use crate::shim::protocol::termination::Termination;

/// The first poll interval for a container that is about to change state.
const POLL_FIRST: Duration = Duration::from_millis(50);
/// The longest such interval.
const POLL_CHANGING_MAX: Duration = Duration::from_secs(1);
/// The longest poll interval while the daemon does not respond.
const POLL_RETRY_MAX: Duration = Duration::from_secs(5);
/// Poll interval for a running container, whose end is normally seen on its process. Polling is still needed:
/// Docker can miss the exit (moby issue 33820), and a process in another pid namespace cannot be watched.
const POLL_RUNNING: Duration = Duration::from_secs(60);

/// An answer that takes longer may have waited for the start of the daemon.
const SLOW_ANSWER: Duration = Duration::from_millis(500);
/// Exit status of a container whose first process got SIGKILL.
const KILLED_STATUS: i32 = 128 + 9;

/// A request to stop a container. The later variant takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StopRequest {
    /// By the signal that its image names for it, else SIGTERM.
    Terminate,
    /// By SIGKILL.
    Kill,
}

/// The progress of `docker start`, by which the code that runs it informs the watcher.
#[derive(Debug, Default)]
pub(crate) struct StartCall {
    is_over: AtomicBool,
    has_failed: AtomicBool,
    ended: Notify,
}

impl StartCall {
    /// Records that `docker start` exited with a status other than 0. That alone does not prove a failed start, because
    /// it also passes on the exit status of the container.
    pub(crate) fn fail(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Records that `docker start` is no longer running, and wakes the watcher so that it polls. The shim calls this
    /// whenever its Docker client exits: first `docker start`, and later each `docker logs`. The later calls only wake
    /// the watcher, because the container may have ended too.
    pub(crate) fn mark_ended(&self) {
        self.is_over.store(true, Ordering::Release);
        self.ended.notify_one();
    }
}

/// A change of a container's state.
#[derive(Debug)]
pub(crate) enum ContainerEvent {
    /// The container is running, or has run. Reported once.
    Running(InspectedContainer),
    /// It ended, and does not run again.
    Ended(Termination),
}

/// Polls one container, and passes stop requests to it.
#[derive(Debug)]
pub(crate) struct ContainerWatcher {
    spec: DockerSpec,
    start: Arc<StartCall>,
    /// Requests to stop the container.
    stops: mpsc::Receiver<StopRequest>,
    /// The function that logs why Docker does not respond.
    log: fn(&str),
    /// The last such reason; empty when Docker responded.
    last_error: String,
    /// The stop request not yet sent to the container.
    stop: Option<StopRequest>,
    /// The container's first process, if it can be watched. Its exit triggers the next poll.
    process: Option<PidFd>,
    /// Whether [`ContainerEvent::Running`] was reported.
    was_started: bool,
    /// Whether this watcher has tried to signal the container.
    was_stopped: bool,
    /// Whether an inspection has failed or was slow. `correct_for_daemon_restart` then distrusts an exit status of 0.
    daemon_may_have_restarted: bool,
    /// Whether an inspection has failed; a slow answer does not count. `never_started` then reports the container as
    /// lost, because an outage of the daemon may have prevented its start.
    has_inspection_failed: bool,
    /// The time until the next poll.
    pause: Duration,
}

impl ContainerWatcher {
    pub(crate) fn new(
        spec: DockerSpec,
        start: Arc<StartCall>,
        stops: mpsc::Receiver<StopRequest>,
        log: fn(&str),
    ) -> Self {
        Self {
            spec,
            start,
            stops,
            log,
            last_error: String::new(),
            stop: None,
            process: None,
            was_started: false,
            was_stopped: false,
            daemon_may_have_restarted: false,
            has_inspection_failed: false,
            pause: Duration::ZERO,
        }
    }

    /// Waits for the next event.
    pub(crate) async fn next(&mut self) -> ContainerEvent {
        loop {
            self.wait_for_next_poll().await;
            // Read before inspecting, or a container that starts right afterwards would be mistaken for one that never
            // starts.
            let is_start_over = self.start.is_over.load(Ordering::Acquire);
            let mut container = match self.inspect_noting_outages().await {
                Ok(Some(container)) => {
                    self.last_error.clear();
                    container
                }
                Ok(None) => return ContainerEvent::Ended(Exit::Lost.into()),
                Err(error) => {
                    self.log_error(&error);
                    continue;
                }
            };
            let is_running = container.phase == Phase::Running;
            let has_started = is_running || matches!(container.phase, Phase::Ended { .. });
            if has_started && !self.was_started {
                self.note_started(&container);
                return ContainerEvent::Running(container);
            }
            self.find_oom_kill(&mut container).await;
            if let Some(end) = termination(&container, self.was_stopped) {
                return ContainerEvent::Ended(self.correct_for_daemon_restart(end).await);
            }
            if is_running {
                self.send_pending_stop(&container).await;
            } else if is_start_over {
                // `docker start` has ended, but the container has not run. The daemon might still start it, so it is
                // removed before its end is reported.
                match remove(&self.spec).await {
                    Ok(()) => return ContainerEvent::Ended(self.never_started(&container)),
                    Err(error) => self.log_error(&error),
                }
            }
            // The exit of a watched process triggers a poll, so frequent polls are needed only to retry a stop.
            let only_awaits_exit = is_running && self.stop.is_none() && self.process.is_some();
            if only_awaits_exit {
                self.pause = POLL_RUNNING;
            }
        }
    }

    async fn inspect_noting_outages(&mut self) -> Result<Option<InspectedContainer>, CallError> {
        let inspected_at = Instant::now();
        let inspection = inspect(&self.spec).await;
        self.daemon_may_have_restarted |=
            inspection.is_err() || inspected_at.elapsed() > SLOW_ANSWER;
        self.has_inspection_failed |= inspection.is_err();
        inspection
    }

    /// Begins to watch the container's first process. If the container has already ended, the next poll is immediate.
    fn note_started(&mut self, container: &InspectedContainer) {
        self.was_started = true;
        // If the agent itself runs in a container, Docker's pid means another process, or none. The container's cgroups
        // are then not found under that pid.
        let visible_pid = container.pid.filter(|_| container.cgroups().is_some());
        self.process = visible_pid.and_then(|pid| PidFd::open(pid).ok().flatten());
        self.pause = if container.phase == Phase::Running {
            POLL_RUNNING
        } else {
            Duration::ZERO
        };
    }

    /// A daemon that shuts down may stop its containers, and these may then exit with status 0. Such an end is reported
    /// as one by SIGTERM, so that the task does not pass for finished.
    async fn correct_for_daemon_restart(&self, end: Termination) -> Termination {
        let is_doubtful =
            end.exit == Exit::Container(0) && self.daemon_may_have_restarted && !self.was_stopped;
        if is_doubtful && ended_with_daemon(&self.spec).await {
            end.with_success_as_sigterm()
        } else {
            end
        }
    }

    /// Checks the kernel log for an OOM kill, after a SIGKILL that neither this agent nor Docker explains.
    async fn find_oom_kill(&self, container: &mut InspectedContainer) {
        if let Phase::Ended {
            status: KILLED_STATUS,
            out_of_memory,
        } = &mut container.phase
            && !*out_of_memory
            && !self.was_stopped
        {
            let id = container.id.clone();
            let result = tokio::task::spawn_blocking(move || kernel_log::has_oom_kill(&id)).await;
            match result.map_err(std::io::Error::from).flatten() {
                Ok(is_logged) => *out_of_memory = is_logged,
                Err(error) => (self.log)(&format!("cannot read the kernel's log: {error}")),
            }
        }
    }

    /// The end of a container that is still `created` after its start. Podman 4.3 keeps no error of a failed start,
    /// so the exit status of `docker start` decides. If an inspection failed too, an outage of the daemon may be the
    /// cause instead, and the container counts as lost.
    fn never_started(&self, container: &InspectedContainer) -> Termination {
        if self.has_inspection_failed || !self.start.has_failed.load(Ordering::Relaxed) {
            return Exit::Lost.into();
        }
        let message = format!(
            "Docker could not start the container with the program '{}'; see the task's stderr",
            container.program
        );
        Termination {
            exit: Exit::NotStarted,
            limitation: Some(limitation(LimitationKind::Setup, message, Vec::new())),
        }
    }

    /// Waits until the next poll is due, or an event calls for one. The pause doubles after each uneventful wait,
    /// and begins at `POLL_FIRST` again after an event.
    async fn wait_for_next_poll(&mut self) {
        let expects_change = !self.was_started || self.stop.is_some();
        let pause_max = if expects_change {
            POLL_CHANGING_MAX
        } else if self.last_error.is_empty() {
            POLL_RUNNING
        } else {
            POLL_RETRY_MAX
        };
        tokio::select! {
            () = tokio::time::sleep(self.pause.min(pause_max)) => {
                self.pause = (self.pause * 2).max(POLL_FIRST);
                return;
            }
            () = self.start.ended.notified() => {}
            () = wait_for_process_exit(self.process.as_ref()) => self.process = None,
            Some(stop) = self.stops.recv() => self.stop = self.stop.max(Some(stop)),
        }
        self.pause = POLL_FIRST;
    }

    /// Sends the pending stop signal to a running container.
    async fn send_pending_stop(&mut self, container: &InspectedContainer) {
        let signal: &str = match self.stop {
            None => return,
            Some(StopRequest::Terminate) => &container.stop_signal,
            Some(StopRequest::Kill) => "KILL",
        };
        self.was_stopped = true;
        let call = ["kill", "--signal", signal, &self.spec.container];
        match self.spec.client.call(call).await {
            Ok(_) => self.stop = None,
            // The request stays pending, and is retried after the next poll.
            Err(error) => self.log_error(&error),
        }
    }

    fn log_error(&mut self, error: &CallError) {
        let message = error.to_string();
        if message != self.last_error {
            (self.log)(&message);
            self.last_error = message;
        }
    }
}

/// Waits for the end of a process; for ever without one.
async fn wait_for_process_exit(process: Option<&PidFd>) {
    match process {
        // Neither an error nor the exit of the process is conclusive: Docker is queried next.
        Some(process) => drop(process.ended().await),
        None => std::future::pending().await,
    }
}

/// Whether a daemon that stops its containers has restarted since this container started. `inspect` does not show that,
/// but the daemon keeps its newest events in memory only (moby, `daemon/events/events.go`). `false` when in doubt.
async fn ended_with_daemon(spec: &DockerSpec) -> bool {
    const EVENTS_KEPT: usize = 256;
    let daemon = DaemonInfo::query(&spec.client).await;
    if !daemon.is_ok_and(|it| it.stops_containers()) {
        return false;
    }
    // `--since=1` is a Unix time, so it selects all events. A duration means that long ago, so the negative
    // `--until=-2s` is two seconds in the future. The client rounds this time down to a second (`GetTimestamp` in
    // moby's `api/types/time`), and it must still lie ahead; otherwise the newest events would be left out.
    let call = [
        "events",
        "--since=1",
        "--until=-2s",
        "--format={{.Action}} {{.Actor.ID}}",
    ];
    spec.client.call(call).await.is_ok_and(|events| {
        let events = String::from_utf8_lossy(&events);
        let start_events = ["create", "start"].map(|action| format!("{action} {}", spec.container));
        let is_own = |event: &str| start_events.iter().any(|start_event| start_event == event);
        // If the daemon has dropped no event and yet knows nothing of the container's start, it has restarted.
        let has_all_events = events.lines().count() < EVENTS_KEPT;
        has_all_events && !events.lines().any(is_own)
    })
}

/// Returns how a container ended; `None` when it has not.
fn termination(container: &InspectedContainer, was_stopped: bool) -> Option<Termination> {
    let (exit, limitation) = match &container.phase {
        Phase::Created | Phase::Running => return None,
        Phase::NotStarted(reason) => {
            let message = format!("Docker could not start the container: {reason}");
            let setup = limitation(LimitationKind::Setup, message, Vec::new());
            (Exit::NotStarted, Some(setup))
        }
        Phase::Ended {
            status,
            out_of_memory,
        } => {
            // Docker also sets `OOMKilled` if another process was killed and process 1 survived.
            let is_oom_killed = *out_of_memory && *status == KILLED_STATUS && !was_stopped;
            let memory = is_oom_killed.then(|| memory_limitation(container.memory_bytes, *status));
            (Exit::Container(*status), memory)
        }
    };
    Some(Termination { exit, limitation })
}

/// Returns the limitation for an exceeded memory limit. Docker does not report how much was used.
fn memory_limitation(limit_bytes: u64, status: i32) -> Limitation {
    let limit = limit_bytes >> 20;
    let message = format!(
        "Memory limit exceeded: Requested: {limit}MB; the container exited with status {status}"
    );
    let mem = v1::Resource {
        name: "mem".to_owned(),
        r#type: v1::value::Type::Scalar as i32,
        scalar: Some(v1::value::Scalar {
            value: u32::try_from(limit).unwrap_or(u32::MAX).into(),
        }),
        ..v1::Resource::default()
    };
    limitation(LimitationKind::Memory, message, vec![mem])
}

/// Inspects the container; `None` when it no longer exists. While it runs, it has the addresses of the owner of its
/// network, since Docker shows none for it.
///
/// # Errors
/// When Docker does not respond.
pub(crate) async fn inspect(spec: &DockerSpec) -> Result<Option<InspectedContainer>, CallError> {
    let Some(container) = inspect_by(&spec.client, "id", &spec.container).await? else {
        return Ok(None);
    };
    if container.phase == Phase::Running
        && let Some(name) = &spec.network_owner
        && let Some(owner) = inspect_by(&spec.client, "name", name).await?
    {
        return container
            .with_network_of(&owner)
            .map(Some)
            .map_err(unreadable);
    }
    Ok(Some(container))
}

/// `filter` is that of `docker ps` which takes `container`.
async fn inspect_by(
    client: &DockerClient,
    filter: &str,
    container: &str,
) -> Result<Option<InspectedContainer>, CallError> {
    let inspection = client
        .call(["inspect", "--type", "container", container])
        .await;
    match inspection {
        Ok(text) => InspectedContainer::read(text).map(Some).map_err(unreadable),
        // The client fails in the same way for a missing container and for a missing daemon.
        Err(error) => {
            let filter = format!("{filter}={container}");
            let list_call = ["ps", "--all", "--quiet", "--filter", &filter];
            match client.call(list_call).await {
                Ok(output) if output.trim_ascii().is_empty() => Ok(None),
                _ => Err(error),
            }
        }
    }
}

fn unreadable(error: impl std::fmt::Display) -> CallError {
    CallError::Failed {
        call: "inspect".to_owned(),
        message: error.to_string(),
    }
}

/// Removes a container, running or not, with its anonymous volumes. A missing one is no error.
///
/// # Errors
/// When it may still be there.
pub(crate) async fn remove(spec: &DockerSpec) -> Result<(), CallError> {
    let call = ["rm", "--force", "--volumes", &spec.container];
    match spec.client.call(call).await {
        Ok(_) => Ok(()),
        Err(error) => match inspect(spec).await {
            Ok(None) => Ok(()),
            _ => Err(error),
        },
    }
}
