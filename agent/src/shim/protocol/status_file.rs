//! The way of a *status file*, such as the exit file, from a shim to the agent: through the shim's folder, or as a datagram
//! if the disk fails.

use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::constants::AGENT_EPOCH;
use crate::os::files;

/// How long a shim waits for its disk or its agent.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Pause between two attempts.
const DELIVERY_INTERVAL: Duration = Duration::from_millis(200);

/// The datagram, as JSON: a file that a shim could not write.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct UnwrittenFile {
    pub(crate) path: PathBuf,
    pub(crate) content: String,
}

/// The address at which the agent of this epoch receives datagrams. It is abstract, and so needs no disk (unix(7)).
pub(crate) fn agent_address(epoch: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("regency-agent-{epoch}"))
}

/// Writes a file durably, or else sends it to the agent. Blocks while neither works. A full disk is waited for first,
/// since the agent frees space.
///
/// # Errors
/// The error of the disk.
pub(super) fn deliver(path: &Path, content: &str) -> io::Result<()> {
    let begun = Instant::now();
    loop {
        let Err(error) = files::write_durably(path, content.as_bytes()) else {
            return Ok(());
        };
        let is_overdue = begun.elapsed() >= DELIVERY_TIMEOUT;
        if (is_overdue || !files::is_disk_full(&error)) && send_to_agent(path, content).is_ok() {
            return Ok(());
        }
        // A folder that was removed does not come back.
        if is_overdue || error.kind() == io::ErrorKind::NotFound {
            return Err(error);
        }
        std::thread::sleep(DELIVERY_INTERVAL);
    }
}

/// # Errors
/// When the agent is down, or has too many unread datagrams.
pub(crate) fn send_to_agent(path: &Path, content: &str) -> io::Result<()> {
    let epoch = std::env::var(AGENT_EPOCH).map_err(io::Error::other)?;
    let file = UnwrittenFile {
        path: path.to_owned(),
        content: content.to_owned(),
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    socket.send_to_addr(&serde_json::to_vec(&file)?, &agent_address(&epoch)?)?;
    Ok(())
}
