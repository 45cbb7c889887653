//! The status files that shims could not write, and sent to the agent instead.

use std::collections::BTreeMap;
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use regency_types::AgentEpoch;
use rustix::io::Errno;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

use crate::shim::protocol::status_file::{UnwrittenFile, agent_address};

/// More than the largest status file takes as JSON.
const DATAGRAM_BYTES_MAX: usize = 32 * 1024;
/// Other users may send too, and must not keep the reader busy.
const DATAGRAMS_AT_ONCE_MAX: usize = 4096;

/// The files by path. The default receives none.
#[derive(Debug, Default)]
pub(crate) struct UnwrittenFiles {
    socket: Option<UnixDatagram>,
    files: Mutex<BTreeMap<PathBuf, String>>,
}

impl UnwrittenFiles {
    /// A failure is only logged: any user can take the address, and must not keep the agent from starting.
    pub(crate) fn listen(epoch: AgentEpoch) -> Self {
        let bind = || {
            let socket = UnixDatagram::bind_addr(&agent_address(&epoch.to_string())?)?;
            socket.set_nonblocking(true)?;
            rustix::net::sockopt::set_socket_passcred(&socket, true)?;
            io::Result::Ok(socket)
        };
        let socket = bind().inspect_err(|error| {
            tracing::warn!(%error, "cannot listen for shims; the ends of tasks will be unknown if the disk fails");
        });
        Self {
            socket: socket.ok(),
            files: Mutex::default(),
        }
    }

    /// Reads the datagrams that have arrived. That includes all of a shim that has exited.
    pub(crate) fn receive(&self) -> io::Result<()> {
        let Some(socket) = &self.socket else {
            return Ok(());
        };
        // Held throughout, so that no other caller misses a datagram that was read and is not stored yet.
        let mut files = self.lock();
        let mut bytes = vec![0; DATAGRAM_BYTES_MAX];
        for _ in 0..DATAGRAMS_AT_ONCE_MAX {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmCredentials(1))];
            let mut control = RecvAncillaryBuffer::new(&mut space);
            let mut buffers = [IoSliceMut::new(&mut bytes)];
            let length = match recvmsg(socket, &mut buffers, &mut control, RecvFlags::CMSG_CLOEXEC)
            {
                Err(Errno::AGAIN) => break,
                received => received?.bytes,
            };
            // Only the agent's user could have written the file.
            let is_of_own_user = control.drain().any(|message| {
                matches!(message, RecvAncillaryMessage::ScmCredentials(sender) if sender.uid == rustix::process::getuid())
            });
            if is_of_own_user {
                match serde_json::from_slice::<UnwrittenFile>(&bytes[..length]) {
                    Ok(file) => drop(files.insert(file.path, file.content)),
                    Err(error) => tracing::warn!(%error, "cannot read the message of a shim"),
                }
            }
        }
        Ok(())
    }

    pub(super) fn get(&self, path: &Path) -> Option<String> {
        self.lock().get(path).cloned()
    }

    pub(super) fn forget_folder(&self, folder: &Path) {
        self.lock().retain(|path, _| path.parent() != Some(folder));
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<PathBuf, String>> {
        self.files.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
