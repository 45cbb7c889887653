//! Removal of Docker containers that no task needs: orphans, ended containers, and those of earlier agents.
//!
//! Labels on each container name its agent's work directory, address and *epoch*. The epoch changes when an agent
//! starts without its checkpoints. An *orphan* has this agent's epoch and has not ended, but no task or executor needs
//! it. It is removed at the second poll that finds it so.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use regency_agent_core::{DurableState, ExecutorPhase, TaskPhase};
use tokio::sync::{mpsc, oneshot};

use super::Docker;
use super::labels::{
    ADDRESS, CONTAINER, EPOCH, NETWORK, WORK_DIR_ID, location_labels, loopback_network,
};
use crate::containerizer::launcher::LaunchContext;
use crate::metrics;
use crate::shim::docker::client::CallError;
use crate::shim::docker::inspect::{self, InspectedContainer};
use crate::shim::docker::spec::DockerClient;
use crate::state::view::ViewRequest;
use crate::store::work_dir::container_name;

/// Containers in one call of `docker inspect`.
const INSPECTED_MAX: usize = 100;

/// A container of this agent.
#[derive(Debug)]
struct TrackedContainer {
    /// The container id that the agent assigned.
    name: String,
    /// When the container ended. The time comes from Docker, so that it survives restarts of the agent.
    ended_at: Option<SystemTime>,
    /// No task needed it at the last poll.
    was_unneeded: bool,
}

/// Removes this agent's orphaned containers, and those that ended longer ago than `--docker-remove-delay`.
#[derive(Debug, Default)]
pub(super) struct OrphanCollector {
    /// By Docker's id.
    containers: BTreeMap<String, TrackedContainer>,
}

/// Removes the containers that an agent of another epoch left on this work directory or address. If
/// `--docker-kill-orphans` is off, the containers are only listed, which has no effect unless the daemon fails.
///
/// # Errors
/// If the daemon does not answer, or a running container cannot be removed.
pub(super) async fn remove_predecessors(
    context: &LaunchContext,
    docker: &Docker,
) -> Result<(), CallError> {
    let client = &docker.client;
    let epoch = context.epoch.to_string();
    let own_ids = ids_with_label(client, EPOCH, &epoch).await?;
    for (label, value) in location_labels(context) {
        // Agents in different network namespaces can have the same loopback address. A container that is found by such
        // an address may therefore belong to a running neighbour.
        let network = loopback_network(context).filter(|_| label == ADDRESS);
        let ids_at_location = ids_with_label(client, label, &value).await?;
        if !docker.removes_orphans {
            continue;
        }
        let others: Vec<&String> = ids_at_location.difference(&own_ids).collect();
        for container in inspect_all(client, &others).await? {
            // The epoch is checked again, because `own_ids` lacks any container that was created after that listing.
            let is_own = container.labels.get(EPOCH) == Some(&epoch);
            if !is_own && !is_in_other_network(&container, network.as_deref()) {
                remove_predecessor(client, &container).await?;
            }
        }
    }
    Ok(())
}

/// Removes all containers of a work directory, which `work_dir_id` identifies.
///
/// # Errors
/// If one may be left.
pub(super) async fn remove_all(client: &DockerClient, work_dir_id: &str) -> Result<(), CallError> {
    let ids = ids_with_label(client, WORK_DIR_ID, work_dir_id).await?;
    for ids in Vec::from_iter(&ids).chunks(INSPECTED_MAX) {
        let call = ["rm", "--force", "--volumes"].into_iter();
        let call = Vec::from_iter(call.chain(ids.iter().map(|id| id.as_str())));
        client.call(call).await?;
    }
    Ok(())
}

fn is_in_other_network(container: &InspectedContainer, own_network: Option<&str>) -> bool {
    match (own_network, container.labels.get(NETWORK)) {
        (Some(own_network), Some(network)) => own_network != network.as_str(),
        _ => false,
    }
}

/// Fails only if a running container remains.
async fn remove_predecessor(
    client: &DockerClient,
    container: &InspectedContainer,
) -> Result<(), CallError> {
    match remove(client, &container.id).await {
        Err(error) if container.phase != inspect::Phase::Running => {
            tracing::warn!(container = container.id, %error, "cannot remove Docker container");
            Ok(())
        }
        result => result,
    }
}

impl OrphanCollector {
    /// Polls Docker once, and removes the containers that are due.
    ///
    /// # Errors
    /// When the daemon does not answer.
    pub(super) async fn collect(
        &mut self,
        context: &LaunchContext,
        docker: &Docker,
        view_requests: &mpsc::Sender<ViewRequest>,
    ) -> Result<(), CallError> {
        let client = &docker.client;
        let ids = ids_with_label(client, EPOCH, &context.epoch.to_string()).await?;
        self.containers.retain(|id, _| ids.contains(id));
        let ids_to_inspect: Vec<&String> =
            ids.iter().filter(|id| self.needs_inspection(id)).collect();
        match inspect_all(client, &ids_to_inspect).await {
            Ok(containers) => containers.into_iter().for_each(|it| self.track(it)),
            // A container may have been removed since the list was made.
            Err(error) => {
                tracing::debug!(%error, "cannot inspect Docker containers");
                return Ok(());
            }
        }
        // The view is a copy of the agent's state. It is requested after the listing, so it includes the launch of
        // every container found.
        let (request, view) = oneshot::channel();
        let is_sent = view_requests.send(request).await.is_ok();
        let Some(view) = view.await.ok().filter(|_| is_sent) else {
            // The request could not be sent, or was dropped without a response. Both mean that the agent is stopping.
            return Ok(());
        };
        let needed = needed_containers(&view.durable);
        self.remove_due_containers(docker, &needed).await;
        Ok(())
    }

    /// A known container is inspected again only once no task needs it, to learn whether and when it has ended.
    fn needs_inspection(&self, id: &str) -> bool {
        self.containers
            .get(id)
            .is_none_or(|tracked| tracked.was_unneeded && tracked.ended_at.is_none())
    }

    async fn remove_due_containers(&mut self, docker: &Docker, needed: &BTreeSet<String>) {
        for (id, container) in &mut self.containers {
            if needed.contains(&container.name) {
                continue;
            }
            // The container may have exited since it was inspected. So the first poll only marks it, and the next
            // inspects it again before it counts as an orphan.
            let was_unneeded = std::mem::replace(&mut container.was_unneeded, true);
            let is_due = match container.ended_at {
                Some(at) => at.elapsed().unwrap_or_default() >= docker.remove_delay,
                None => was_unneeded && docker.removes_orphans,
            };
            if !is_due {
                continue;
            }
            if let Err(error) = remove(&docker.client, id).await {
                tracing::warn!(container = id, %error, "cannot remove Docker container");
            }
        }
    }

    fn track(&mut self, mut container: InspectedContainer) {
        let ended_at = match container.phase {
            inspect::Phase::Created | inspect::Phase::Running => None,
            _ => container.finished_at.or(Some(SystemTime::now())),
        };
        let entry = self
            .containers
            .entry(container.id)
            .or_insert(TrackedContainer {
                name: container.labels.remove(CONTAINER).unwrap_or_default(),
                ended_at,
                was_unneeded: false,
            });
        entry.ended_at = ended_at;
    }
}

/// The containers of launches and executors that run, or may.
fn needed_containers(durable: &DurableState) -> BTreeSet<String> {
    let tasks = durable
        .tasks
        .values()
        .filter(|it| it.phase != TaskPhase::Ended);
    let executors = durable.executors.values();
    let executors = executors.filter(|it| !matches!(it.phase, ExecutorPhase::Ended(_)));
    let containers = tasks
        .flat_map(|task| {
            let members = task.members().iter().map(|member| member.container);
            members.chain([task.launch.container])
        })
        .chain(executors.map(|it| it.container));
    containers.map(container_name).collect()
}

/// The ids of all containers whose label `name` is `value`. It uses no `--format` template, since Podman's differ.
async fn ids_with_label(
    client: &DockerClient,
    name: &str,
    value: &str,
) -> Result<BTreeSet<String>, CallError> {
    let filter = format!("label={name}={value}");
    let ids = client
        .call(["ps", "--all", "--quiet", "--no-trunc", "--filter", &filter])
        .await?;
    Ok(String::from_utf8_lossy(&ids)
        .lines()
        .map(str::to_owned)
        .collect())
}

async fn inspect_all(
    client: &DockerClient,
    ids: &[&String],
) -> Result<Vec<InspectedContainer>, CallError> {
    let mut containers = Vec::new();
    for ids in ids.chunks(INSPECTED_MAX) {
        let call = ["inspect", "--type", "container"].into_iter();
        let answer = client
            .call(
                call.chain(ids.iter().map(|id| id.as_str()))
                    .collect::<Vec<_>>(),
            )
            .await?;
        containers.extend(InspectedContainer::read_all(&answer).map_err(|error| {
            CallError::Failed {
                call: "inspect".to_owned(),
                message: error.to_string(),
            }
        })?);
    }
    Ok(containers)
}

async fn remove(client: &DockerClient, id: &str) -> Result<(), CallError> {
    client.call(["rm", "--force", "--volumes", id]).await?;
    ::metrics::counter!(metrics::DOCKER_REMOVED_TOTAL).increment(1);
    tracing::info!(
        container = id,
        "removed Docker container that belongs to no task"
    );
    Ok(())
}
