//! Periodic polling of the Docker daemon: raises a fault while it is unreachable, and removes orphaned containers.
//!
//! A *poll* calls the Docker client; between polls, a *probe* only connects to the daemon's socket. A *fault* stops the
//! agent from taking new tasks. *Predecessors* are the containers of an earlier agent with the same address or work
//! directory.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tokio::net::UnixStream;
use tokio::sync::mpsc;

use super::Docker;
use super::orphans::{OrphanCollector, remove_predecessors};
use crate::containerizer::launcher::LaunchContext;
use crate::metrics;
use crate::shim::docker::client::CallError;
use crate::state::faults::Fault;
use crate::state::view::ViewRequest;

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// Pause between polls of an unreachable daemon, and between connections to the socket of a reachable one.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Launches wait for a daemon that restarts, so a shorter outage is no fault.
const FAULT_AFTER: Duration = Duration::from_secs(5);
/// Between two listings of its networks. Each change costs the masters an entry, and may rescind the agent's offers.
const NETWORKS_INTERVAL: Duration = Duration::from_secs(60);

/// Polls the daemon until the agent ends.
pub(crate) async fn watch(
    context: Arc<LaunchContext>,
    docker: Arc<Docker>,
    view_requests: mpsc::Sender<ViewRequest>,
) {
    let mut collector = OrphanCollector::default();
    // `None` until a poll has succeeded. A daemon that has never responded does not get the delay of `FAULT_AFTER`.
    let mut last_reachable_at: Option<Instant> = None;
    let mut networks_due = Instant::now();
    loop {
        let poll = poll_daemon(&context, &docker, &mut collector, &view_requests).await;
        record_reachability(&docker, &poll);
        let is_outage_long = last_reachable_at.is_none_or(|at| at.elapsed() >= FAULT_AFTER);
        // Only an agent with `--docker-required` stops taking tasks. A cause of `None` clears the fault.
        let cause = match &poll {
            Err(error) if is_outage_long && docker.is_required => Some(error.to_string()),
            _ => None,
        };
        context.faults.set(Fault::DockerUnreachable, cause);
        if poll.is_ok() && networks_due <= Instant::now() {
            networks_due = Instant::now() + NETWORKS_INTERVAL;
            list_networks(&docker).await;
        }
        let polled_at = Instant::now();
        // After a failed poll, this is the pause before the next poll. Otherwise it is the pause before the first
        // probe.
        tokio::time::sleep(PROBE_INTERVAL).await;
        if poll.is_ok() {
            probe_until_poll_is_due(&docker, polled_at).await;
            // If a probe has just failed, the outage is counted from now, because the daemon was reachable at the check
            // before it.
            last_reachable_at = Some(Instant::now());
        }
    }
}

/// Returns after the poll interval, or as soon as a probe fails. Probes cost less than starting the Docker client.
async fn probe_until_poll_is_due(docker: &Docker, polled_at: Instant) {
    while polled_at.elapsed() < POLL_INTERVAL
        && UnixStream::connect(&docker.client.socket).await.is_ok()
    {
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

/// Removes the predecessors unless that is already done, and then the orphaned containers. The calls that this takes
/// also show whether the daemon is reachable.
async fn poll_daemon(
    context: &LaunchContext,
    docker: &Docker,
    collector: &mut OrphanCollector,
    view_requests: &mpsc::Sender<ViewRequest>,
) -> Result<(), CallError> {
    if !docker.predecessors_removed.initialized() {
        remove_predecessors(context, docker).await?;
        // This wakes the parts of the agent that wait for the removal. It cannot fail, because nothing else sets the
        // cell.
        let _ = docker.predecessors_removed.set(());
    }
    collector.collect(context, docker, view_requests).await
}

/// Records the daemon's networks, by which a plan warns of a missing one.
async fn list_networks(docker: &Docker) {
    let list = ["network", "ls", "--format", "{{.Name}}"];
    match docker.client.call(list).await {
        Ok(output) => {
            let names = String::from_utf8_lossy(&output);
            docker
                .networks
                .send_replace(names.lines().map(str::to_owned).collect());
        }
        Err(error) => tracing::warn!(%error, "cannot list Docker's networks"),
    }
}

/// Records whether the daemon is reachable, and logs a change.
fn record_reachability(docker: &Docker, poll: &Result<(), CallError>) {
    let was_unreachable = docker.is_unreachable.swap(poll.is_err(), Ordering::Relaxed);
    ::metrics::gauge!(metrics::DOCKER_UNREACHABLE).set(u8::from(poll.is_err()));
    match poll {
        Ok(()) if was_unreachable => tracing::info!("the Docker daemon answers again"),
        Err(error) if !was_unreachable && !docker.predecessors_removed.initialized() => {
            tracing::error!(
                %error,
                "waiting for the Docker daemon, which may run containers of an earlier agent in this place"
            )
        }
        Err(error) if !was_unreachable => tracing::error!(
            %error,
            "the Docker daemon does not answer; its containers keep their state until it does"
        ),
        _ => {}
    }
}
