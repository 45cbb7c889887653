//! Connections into the network namespace of a Docker container, for HTTP and TCP checks.
//!
//! The HTTP client cannot connect from another namespace. It therefore talks to a Unix socket, from which a *relay*
//! copies each connection to the container.

use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use nix::sched::{CloneFlags, setns};
use regency_agent_core::ContainerId;
use tokio::net::{TcpStream, UnixListener, UnixStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::route::http_client;
use crate::containerizer::docker;
use crate::containerizer::launcher::{LaunchContext, ShimFolder};
use crate::shim::docker::follow::inspect;
use crate::shim::docker::inspect::{InspectedContainer, Phase};

/// Time limit for connecting, and for the life of an abandoned connection.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause after an inspection that shows no running container.
const INSPECTION_PAUSE: Duration = Duration::from_secs(1);

/// The network of a container that has one of its own.
#[derive(Debug, Clone)]
pub(super) struct ContainerNetwork {
    access: NetworkAccess,
    /// The first address of the container.
    pub(super) address: Option<IpAddr>,
    /// A directory that only the agent uses.
    folder: PathBuf,
}

/// The means of reaching a container's network.
#[derive(Debug, Clone)]
enum NetworkAccess {
    /// By entering its namespace, as Mesos does.
    Namespace(Arc<File>),
    /// By the address of the container: only root can enter a namespace.
    Address(IpAddr),
}

/// An HTTP client for a container. Dropping it closes its connections.
#[derive(Debug)]
pub(super) struct HttpRelay {
    pub(super) client: reqwest::Client,
    _connections: JoinSet<()>,
}

impl ContainerNetwork {
    /// Returns the network of a running container; `None` if it shares the agent's, or cannot be entered and has no
    /// address. Waits until an inspection shows a Docker container running, so that no check probes the host instead.
    pub(super) async fn for_container(
        context: &LaunchContext,
        container: ContainerId,
    ) -> Option<Self> {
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
                let spec = docker::read_spec(&folder).await?;
                tracing::info!(container = %spec.container, "check waits for a Docker inspection");
                wait_until_running(&spec.container, || inspect(&spec), INSPECTION_PAUSE).await
            }
        };
        let address = inspection.addresses.first().and_then(|it| it.parse().ok());
        let access = match open_foreign_namespace(inspection.pid?) {
            Ok(Some(namespace)) => NetworkAccess::Namespace(Arc::new(namespace)),
            Ok(None) => return None,
            // The namespace cannot be opened, for example because the agent does not run as root. Checks then connect
            // to the container's IP address.
            Err(_) => NetworkAccess::Address(address?),
        };
        let folder = folder.path().to_owned();
        Some(Self {
            access,
            address,
            folder,
        })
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

    /// Creates a client that reaches the address of `url` in the container's network, relayed through a Unix socket.
    /// With `is_external` it follows no redirects, like Marathon's checks from another host.
    ///
    /// # Errors
    /// Any I/O error, or that there is no TLS.
    pub(super) fn http_relay(&self, url: &str, is_external: bool) -> anyhow::Result<HttpRelay> {
        let addresses = reqwest::Url::parse(url)?.socket_addrs(|| None)?;
        let to = *addresses.first().context("no address")?;
        let path = self.folder.join(format!("check-{}", to.port()));
        // Remove any socket that an earlier relay has left at this path. Otherwise `bind` would fail.
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
        // A socket's path is limited to 108 bytes (unix(7)). This alias is valid while the directory is open.
        let folder = File::open(&self.folder)?;
        let name = path.file_name().context("no name")?;
        let short_path = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd())).join(name);
        let listener = UnixListener::bind(&short_path)?;
        let client = http_client(Some(&short_path), is_external)?;
        let mut connections = JoinSet::new();
        connections.spawn(relay(listener, folder, self.clone(), to));
        Ok(HttpRelay {
            client,
            _connections: connections,
        })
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

/// Relays every incoming connection to `to`, indefinitely. `_folder` stays open to keep the socket's short path valid.
async fn relay(listener: UnixListener, _folder: File, network: ContainerNetwork, to: SocketAddr) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        while connections.try_join_next().is_some() {}
        let network = network.clone();
        connections.spawn(async move {
            // A check that fails finds its connection closed.
            let _ =
                tokio::time::timeout(CONNECTION_TIMEOUT, relay_connection(stream, &network, to))
                    .await;
        });
    }
}

async fn relay_connection(
    mut stream: UnixStream,
    network: &ContainerNetwork,
    to: SocketAddr,
) -> io::Result<()> {
    let mut target = network.connect(to).await?;
    tokio::io::copy_bidirectional(&mut stream, &mut target).await?;
    Ok(())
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
