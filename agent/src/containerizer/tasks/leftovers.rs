//! Removal of what an interrupted preparation left. A task with members continues after a restart of the agent, so the
//! same container can be prepared twice. Its command has not run then.
//!
//! The *preparation* sets up a container before its command starts. *Members* are init steps and sidecars. The *shim*
//! is the process that supervises the command.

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
pub(super) async fn begin_preparation(
    context: &Arc<LaunchContext>,
    container: ContainerId,
    is_docker: bool,
) -> anyhow::Result<()> {
    let is_repeated = retry_on_full_disk(context, move |context| {
        Ok(reset_folder(context, container)?)
    })
    .await?;
    let may_have_docker_container = is_repeated && is_docker;
    if may_have_docker_container && let Some(docker) = &context.docker {
        let removal = docker
            .client
            .call([
                "rm",
                "--force",
                "--volumes",
                &docker::docker_name(container),
            ])
            .await;
        if let Err(error) = removal {
            // The container may not exist. If its removal failed, `docker create` fails later, and with it the task.
            tracing::debug!(%error, "cannot remove Docker container of an interrupted launch");
        }
    }
    Ok(())
}

/// Creates the marker file or, if it exists, removes the processes, isolation and status files of the earlier
/// preparation. Returns whether there was one.
fn reset_folder(context: &LaunchContext, container: ContainerId) -> io::Result<bool> {
    let folder = ShimFolder::for_task(context, container);
    let marker = folder.path().join(PREPARING_FILE);
    if !marker.try_exists()? {
        std::fs::create_dir_all(folder.path())?;
        files::create_private(&marker)?;
        return Ok(false);
    }
    // The earlier shim could still write its exit file.
    strays::kill_marked(folder.markers())?;
    context
        .isolation
        .release_container(&container_name(container));
    for name in [EXIT_FILE, STARTED_FILE, TERMINATED_FILE, CONTAINER_FILE] {
        match std::fs::remove_file(folder.path().join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            result => result?,
        }
    }
    Ok(true)
}
