//! Listening sockets in systemd's store of file descriptors (sd_notify(3), `FDSTORE=1`). During a restart they queue
//! new connections, and no other process can take their ports.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, FromRawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use sd_notify::NotifyState;
use socket2::Socket;
use tokio::net::TcpListener;

const NAME_PREFIX: &str = "stable-port-";

/// The listening sockets that an earlier process left with systemd.
#[derive(Debug, Default)]
pub struct InheritedSockets(pub(crate) BTreeMap<SocketAddr, Socket>);

impl InheritedSockets {
    /// Takes them over. Call it before any program is started, which would inherit them. Later calls get none.
    #[must_use]
    #[allow(unsafe_code, reason = "nothing owns an inherited descriptor")]
    pub fn take() -> Self {
        static IS_TAKEN: AtomicBool = AtomicBool::new(false);
        let mut sockets = Self::default();
        if IS_TAKEN.swap(true, Ordering::Relaxed) {
            return sockets;
        }
        let descriptors = sd_notify::listen_fds_with_names()
            .inspect_err(|error| tracing::warn!(%error, "cannot take over sockets from systemd"));
        let descriptors = descriptors.into_iter().flatten();
        for (descriptor, name) in descriptors.filter(|(_, name)| name.starts_with(NAME_PREFIX)) {
            // SAFETY: systemd passed it to this process, sd-notify found it open, and it is taken only once.
            let socket = unsafe { Socket::from_raw_fd(descriptor) };
            match socket.local_addr().map(|address| address.as_socket()) {
                Ok(Some(address)) => drop(sockets.0.insert(address, socket)),
                _ => tracing::warn!(name, "inherited descriptor is not an IP socket"),
            }
        }
        sockets
    }
}

/// Gives systemd a copy of a socket. It ignores one that it already has.
pub(crate) async fn insert(address: SocketAddr, socket: Arc<TcpListener>) {
    notify(address, move |name| {
        sd_notify::notify_with_fds(&[NotifyState::FdStore, name], &[socket.as_fd()])
    })
    .await;
}

/// Has systemd close its copy.
pub(crate) async fn remove(address: SocketAddr) {
    notify(address, |name| {
        sd_notify::notify(&[NotifyState::FdStoreRemove, name])
    })
    .await;
}

async fn notify(
    address: SocketAddr,
    send: impl FnOnce(NotifyState<'_>) -> io::Result<()> + Send + 'static,
) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() {
        return;
    }
    // Colons separate the names in `$LISTEN_FDNAMES`.
    let name = format!("{NAME_PREFIX}{address}").replace(':', "-");
    // It blocks while systemd's queue is full.
    let sent = tokio::task::spawn_blocking(move || send(NotifyState::FdName(&name))).await;
    if let Err(error) = sent.map_err(io::Error::from).flatten() {
        tracing::warn!(%address, %error, "cannot update systemd's store of sockets");
    }
}
