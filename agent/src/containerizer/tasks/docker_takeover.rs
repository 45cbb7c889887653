//! Takeover of a Docker container whose shim is gone: the agent follows it and copies its output.
//!
//! The *shim* is the process that normally starts the container, copies its output and records its end.

use std::sync::Arc;

use regency_agent_core::{Exit, Input, LaunchId};
use tokio::sync::mpsc;

use super::event::TaskEvent;
use crate::containerizer::docker;
use crate::containerizer::launcher::ShimFolder;
use crate::shim::docker::follow::{ContainerEvent, ContainerWatcher, StartCall, StopRequest};
use crate::shim::docker::output::ContainerOutput;
use crate::shim::protocol::termination::Termination;

/// Follows a container, and returns how it ended.
pub(super) async fn follow(
    events: &mpsc::Sender<TaskEvent>,
    id: &LaunchId,
    folder: &ShimFolder,
    stops: mpsc::Receiver<StopRequest>,
) -> Termination {
    let Some(spec) = docker::read_spec(folder).await else {
        return Exit::Lost.into();
    };
    tracing::warn!(
        launch = %id,
        container = spec.container,
        "process beside a Docker container is gone; the agent follows the container itself"
    );
    let output = ContainerOutput::resume(&spec).inspect_err(|error| {
        tracing::warn!(launch = %id, %error, "cannot go on with the output of a container");
    });
    let start = Arc::new(StartCall::default());
    // The watcher must not wait for the Docker client to start the container: the shim that ran that client is gone.
    // A client that outlived the shim can start nothing once the container is removed.
    start.mark_ended();
    let log = |words: &str| tracing::warn!(error = words, "cannot ask Docker for a container");
    let mut follower = ContainerWatcher::new(spec, start, stops, log);
    loop {
        match follower.next().await {
            ContainerEvent::Running(found) => {
                // The receiver is gone when the agent shuts down; its next run follows the container again.
                let _ = events
                    .send(TaskEvent::Inspected(id.clone(), found.text))
                    .await;
                let running = Input::Running(id.clone());
                let _ = events.send(TaskEvent::Input(running)).await;
            }
            ContainerEvent::Ended(end) => {
                if let Ok(output) = output {
                    output.finish().await;
                }
                return end;
            }
        }
    }
}
