//! Connections into the network namespace of a Docker container, for HTTP and TCP checks.

use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::time::Duration;

use nix::sched::{CloneFlags, setns};
use regency_agent_core::ContainerId;
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use crate::containerizer::docker;
use crate::containerizer::launcher::{LaunchContext, ShimFolder};
use crate::os::files;
use crate::shim::docker::follow::inspect;
use crate::shim::docker::inspect::{InspectedContainer, Phase};

/// Time limit for connecting.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause after an inspection that shows no running container.
const INSPECTION_PAUSE: Duration = Duration::from_secs(1);

/// The network of a container that has one of its own.
#[derive(Debug, Clone)]
pub(super) struct ContainerNetwork {
    access: NetworkAccess,
    /// The first address of the container.
    pub(super) address: Option<IpAddr>,
}

/// The means of reaching a container's network.
#[derive(Debug, Clone)]
enum NetworkAccess {
    /// By entering its namespace, as Mesos does.
    Namespace(Arc<File>),
    /// By the address of the container: only root can enter a namespace.
    Address(IpAddr),
}

impl ContainerNetwork {
    /// Returns the network of a running container; `None` if it shares the agent's, or cannot be entered and has no
    /// address. Waits until an inspection shows a Docker container running, so that no check probes the host instead.
    pub(super) async fn for_container(
        context: &LaunchContext,
        container: ContainerId,
    ) -> anyhow::Result<Option<Self>> {
        let folder = ShimFolder::for_task(context, container);
        let recorded = docker::read_inspect_output(&folder)
            .await
            .and_then(|text| InspectedContainer::read(text).ok());
        let inspection = match recorded.filter(|it| it.phase == Phase::Running) {
            Some(inspection) => inspection,
            // The output of `docker inspect` is saved when a container starts, but a full disk may leave that file
            // empty. In that case the container is inspected again.
            None => {
                // Only a Docker task has a spec file that describes its container. Any other task uses the agent's
                // network, so the result for it is `None`.
                let Some(spec) = docker::read_spec(&folder).await else {
                    return Ok(None);
                };
                tracing::info!(container = %spec.container, "check waits for a Docker inspection");
                wait_until_running(&spec.container, || inspect(&spec), INSPECTION_PAUSE).await
            }
        };
        let address = inspection.addresses.first().and_then(|it| it.parse().ok());
        let access = match inspection.pid.map_or(Ok(None), open_foreign_namespace) {
            Ok(namespace) => namespace.map(|it| NetworkAccess::Namespace(Arc::new(it))),
            Err(error) if files::is_lack_of_resources(&error) => return Err(error.into()),
            // The namespace cannot be opened, for example because the agent does not run as root. Checks then connect
            // to the container's IP address.
            Err(_) => address.map(NetworkAccess::Address),
        };
        Ok(access.map(|access| Self { access, address }))
    }

    /// Connects to an address as it is in that network.
    ///
    /// # Errors
    /// Any I/O error.
    pub(super) async fn connect(&self, to: SocketAddr) -> io::Result<TcpStream> {
        let namespace = match &self.access {
            NetworkAccess::Namespace(namespace) => Arc::clone(namespace),
            NetworkAccess::Address(ip) => return TcpStream::connect((*ip, to.port())).await,
        };
        let (sender, connection) = oneshot::channel();
        // A dedicated thread, since `setns` moves the whole thread into the container's network.
        let thread = std::thread::Builder::new().name("check".to_owned());
        thread.spawn(move || {
            let switch = setns(&*namespace, CloneFlags::CLONE_NEWNET).map_err(io::Error::from);
            let connect = |()| std::net::TcpStream::connect_timeout(&to, CONNECTION_TIMEOUT);
            // The caller may have stopped waiting.
            let _ = sender.send(switch.and_then(connect));
        })?;
        let stream = connection.await.map_err(io::Error::other)??;
        stream.set_nonblocking(true)?;
        TcpStream::from_std(stream)
    }
}

/// Repeats an inspection until it shows a running container. Logs only the first failure.
///
/// There is no deadline: [`super::Checks::end`] cancels the wait when the task ends.
async fn wait_until_running<F, E>(
    docker_id: &str,
    mut inspection: impl FnMut() -> F,
    pause: Duration,
) -> InspectedContainer
where
    F: Future<Output = Result<Option<InspectedContainer>, E>>,
    E: std::fmt::Display,
{
    let mut has_warned = false;
    loop {
        match inspection().await {
            Ok(Some(container)) if container.phase == Phase::Running => return container,
            Err(error) if !has_warned => {
                tracing::warn!(container = docker_id, %error, "cannot inspect Docker container for a check; retrying");
                has_warned = true;
            }
            Ok(_) | Err(_) => {}
        }
        tokio::time::sleep(pause).await;
    }
}

/// The network namespace of a process; `None` when it is the agent's own.
fn open_foreign_namespace(pid: u32) -> io::Result<Option<File>> {
    let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
    let own_namespace = std::fs::metadata("/proc/self/ns/net")?;
    let is_own = namespace.metadata()?.ino() == own_namespace.ino();
    Ok((!is_own).then_some(namespace))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_inspection_is_repeated() {
        let text = br#"[{"State": {"Status": "running", "Running": true, "Pid": 7}}]"#;
        let running = InspectedContainer::read(text.to_vec()).unwrap();
        let mut results = [Err("first"), Ok(None), Err("second"), Ok(Some(running))].into_iter();
        let inspection = || std::future::ready(results.next().unwrap());
        let container = wait_until_running("id", inspection, Duration::ZERO).await;
        assert_eq!(container.pid, Some(7));
    }
}
