//! Removal of what an interrupted preparation left. A task with members continues after a restart of the agent, so the
//! same container can be prepared twice. Its command has not run then.

use std::io;
use std::sync::Arc;

use regency_agent_core::ContainerId;

use super::prepare::retry_on_full_disk;
use crate::containerizer::docker;
use crate::containerizer::launcher::{LaunchContext, ShimFolder, strays};
use crate::os::files;
use crate::shim::protocol::constants::{CONTAINER_FILE, EXIT_FILE, STARTED_FILE, TERMINATED_FILE};
use crate::store::work_dir::container_name;

/// In the shim's folder, empty: a preparation has begun. Not synced, since nothing continues after a reboot.
const PREPARING_FILE: &str = "preparing";

/// Marks the beginning of a preparation, and cleans up after an earlier one.
pub(super) async fn remove(
    context: &Arc<LaunchContext>,
    container: ContainerId,
    is_docker: bool,
) -> anyhow::Result<()> {
    let is_repeated = retry_on_full_disk(context, move |context| {
        Ok(reset_folder(context, container)?)
    })
    .await?;
    if let Some(docker) = context.docker.as_ref().filter(|_| is_repeated && is_docker)
        && let Err(error) = docker
            .client
            .call(["rm", "--force", "--volumes", &docker::name(container)])
            .await
    {
        // If it exists, `docker create` fails the task.
        tracing::debug!(%error, "cannot remove Docker container of an interrupted launch");
    }
    Ok(())
}

/// Returns whether there was an earlier preparation.
fn reset_folder(context: &LaunchContext, container: ContainerId) -> io::Result<bool> {
    let folder = ShimFolder::for_task(context, container);
    let marker = folder.path().join(PREPARING_FILE);
    if !marker.try_exists()? {
        std::fs::create_dir_all(folder.path())?;
        files::create_private(&marker)?;
        return Ok(false);
    }
    // The earlier shim could still write its exit file.
    strays::kill_marked(folder.marks());
    context.isolation.end(&container_name(container));
    for name in [EXIT_FILE, STARTED_FILE, TERMINATED_FILE, CONTAINER_FILE] {
        match std::fs::remove_file(folder.path().join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(true)
}
