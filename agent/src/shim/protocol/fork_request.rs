//! The agent's request to the fork server for a new shim, the process that supervises one command, and its reply.
//!
//! The request is one packet: the shim's arguments and variables, with its socket and its log as descriptors. The reply
//! is the first thing on that socket, and names the shim's process.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::io::retry_on_intr;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

/// A received request.
pub(crate) struct ForkRequest {
    /// The shim's arguments and environment variables, in the layout of [`crate::os::process::ProcessTitle`].
    pub(crate) title: Vec<u8>,
    pub(crate) socket: OwnedFd,
    pub(crate) log: OwnedFd,
}

/// Sends a request without blocking.
///
/// # Errors
/// When the server has ended, or has stopped reading.
pub(crate) fn send(
    server: impl AsFd,
    title: &[u8],
    socket: BorrowedFd<'_>,
    log: BorrowedFd<'_>,
) -> io::Result<()> {
    let descriptors = [socket, log];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    let has_room = control.push(SendAncillaryMessage::ScmRights(&descriptors));
    assert!(has_room, "the buffer is sized for two descriptors");
    let flags = SendFlags::NOSIGNAL | SendFlags::DONTWAIT;
    sendmsg(server, &[IoSlice::new(title)], &mut control, flags)?;
    Ok(())
}

/// Waits for a request with a title of this size. `None` when the agent has ended.
///
/// # Errors
/// Any I/O error, or when the descriptors are missing.
pub(crate) fn receive(agent: impl AsFd, title_bytes: usize) -> io::Result<Option<ForkRequest>> {
    let mut title = vec![0; title_bytes];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut buffers = [IoSliceMut::new(&mut title)];
    let received =
        retry_on_intr(|| recvmsg(&agent, &mut buffers, &mut control, RecvFlags::CMSG_CLOEXEC))?;
    if received.bytes == 0 {
        return Ok(None);
    }
    title.truncate(received.bytes);
    if let Some(RecvAncillaryMessage::ScmRights(mut descriptors)) = control.drain().next()
        && let Some((socket, log)) = descriptors.next().zip(descriptors.next())
    {
        return Ok(Some(ForkRequest { title, socket, log }));
    }
    Err(io::Error::other("a request lacks its descriptors"))
}

/// Writes the reply.
///
/// # Errors
/// When the agent has ended.
pub(crate) fn write_reply(mut socket: impl Write, pid: u32, start_ticks: u64) -> io::Result<()> {
    socket.write_all(&[&pid.to_ne_bytes()[..], &start_ticks.to_ne_bytes()].concat())
}

/// Reads the reply: the shim's pid and start time.
///
/// # Errors
/// When no shim was forked.
pub(crate) fn read_reply(mut socket: impl Read) -> io::Result<(u32, u64)> {
    let mut pid = [0; 4];
    let mut start_ticks = [0; 8];
    socket.read_exact(&mut pid)?;
    socket.read_exact(&mut start_ticks)?;
    Ok((u32::from_ne_bytes(pid), u64::from_ne_bytes(start_ticks)))
}
