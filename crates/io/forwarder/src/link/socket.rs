//! The socket between an agent and the *discovery*, the process that forwards connections to apps on its machine.
//!
//! Abstract Unix sockets have no permissions (unix(7)), so each side checks the user of the other.

use std::io;
use std::time::Duration;

use nix::unistd::{User, geteuid};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

/// The user that the systemd units of Regency's package run as.
const PACKAGE_USER: &str = "regency";
const MESSAGE_BYTES_MAX: u64 = 256 << 10;
const TIMEOUT: Duration = Duration::from_secs(2);

/// A failure of the link.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// Nothing listens.
    #[error("none runs for this cluster on this machine, or it has not reached a master yet")]
    Absent,
    /// The other side is frozen or overloaded.
    #[error("it does not respond")]
    Unresponsive,
    /// The other side runs as this user.
    #[error("it runs as user {0}, which is not root, '{PACKAGE_USER}' or the user of this process")]
    Untrusted(u32),
    /// The message is malformed, or cut off at its limit.
    #[error("invalid message: {0}")]
    Message(#[from] serde_json::Error),
    /// The other side has stopped, or does not trust this one.
    #[error("it closed the connection; see its log")]
    Closed,
    /// Any other failure.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::Absent,
            // Its backlog is full (connect(2), `EAGAIN`).
            io::ErrorKind::WouldBlock => Self::Unresponsive,
            io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset => Self::Closed,
            _ => Self::Io(error),
        }
    }
}

/// The outcome of an attempt to become the only holder of a name.
pub(crate) enum SocketClaim {
    /// This process holds the name.
    Held(UnixListener),
    /// Another discovery holds it.
    HeldByOtherDiscovery,
    /// It cannot be bound, or an untrusted process holds it. Any user can occupy a name, so this is no reason to stop
    /// forwarding.
    Failed(LinkError),
}

fn path(name: &str) -> String {
    format!("\0regency/discovery/{name}")
}

/// Tries to bind the socket of this name. If it is in use, connects to find out whether its holder is trusted.
pub(crate) async fn claim(name: &str) -> SocketClaim {
    match UnixListener::bind(path(name)) {
        Ok(listener) => SocketClaim::Held(listener),
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => match connect(name).await {
            Ok(_) | Err(LinkError::Unresponsive) => SocketClaim::HeldByOtherDiscovery,
            Err(LinkError::Absent) => SocketClaim::Failed(LinkError::Io(error)),
            Err(error) => SocketClaim::Failed(error),
        },
        Err(error) => SocketClaim::Failed(LinkError::Io(error)),
    }
}

pub(super) async fn connect(name: &str) -> Result<UnixStream, LinkError> {
    let stream = UnixStream::connect(path(name)).await?;
    check_peer(&stream).await?;
    Ok(stream)
}

pub(super) async fn check_peer(stream: &UnixStream) -> Result<(), LinkError> {
    check_user(stream.peer_cred()?.uid()).await
}

async fn check_user(uid: u32) -> Result<(), LinkError> {
    if uid == 0 || uid == geteuid().as_raw() {
        return Ok(());
    }
    let lookup = tokio::task::spawn_blocking(|| User::from_name(PACKAGE_USER)).await;
    match lookup.map_err(io::Error::from)?.map_err(io::Error::from)? {
        Some(user) if user.uid.as_raw() == uid => Ok(()),
        _ => Err(LinkError::Untrusted(uid)),
    }
}

pub(super) async fn send(
    stream: &mut UnixStream,
    message: &impl Serialize,
) -> Result<(), LinkError> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    Ok(stream.shutdown().await?)
}

pub(super) async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> Result<T, LinkError> {
    let mut message = Vec::new();
    match stream
        .take(MESSAGE_BYTES_MAX)
        .read_to_end(&mut message)
        .await?
    {
        0 => Err(LinkError::Closed),
        _ => Ok(serde_json::from_slice(&message)?),
    }
}

pub(super) async fn with_timeout<T>(
    exchange: impl Future<Output = Result<T, LinkError>>,
) -> Result<T, LinkError> {
    let result = tokio::time::timeout(TIMEOUT, exchange).await;
    result.unwrap_or(Err(LinkError::Unresponsive))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn other_users_are_not_trusted() {
        check_user(0).await.unwrap();
        check_user(geteuid().as_raw()).await.unwrap();
        assert!(matches!(
            check_user(7_654_321).await,
            Err(LinkError::Untrusted(7_654_321))
        ));
    }
}
