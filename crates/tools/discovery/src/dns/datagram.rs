//! A blocking UDP socket that responds from the address that was called, and counts what the kernel drops.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use nix::libc::{in_pktinfo, in6_pktinfo};
use nix::sys::socket::{
    ControlMessage, ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, sendmsg, setsockopt,
    sockopt,
};

use super::counters::over_limit_counter;

/// The kernel caps the receive buffer at `net.core.rmem_max` (socket(7)).
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
/// Lets the receiving thread notice that it should end.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct DatagramSocket {
    socket: UdpSocket,
    /// The kernel's count of dropped datagrams, as last reported (`SO_RXQ_OVFL` in socket(7)).
    n_dropped: AtomicU32,
}

pub(super) struct ReturnPath {
    pub(super) client: SocketAddr,
    /// The local address that the client called. A socket on all addresses needs it, or the kernel would choose the source
    /// of the response by its routes (`IP_PKTINFO` in ip(7)).
    local_address: Option<PacketInfo>,
}

enum PacketInfo {
    V4(in_pktinfo),
    V6(in6_pktinfo),
}

impl DatagramSocket {
    /// Wraps a socket that is already bound.
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        socket.set_read_timeout(Some(RECEIVE_TIMEOUT))?;
        setsockopt(&socket, sockopt::RcvBuf, &RECEIVE_BUFFER_BYTES)?;
        setsockopt(&socket, sockopt::RxqOvfl, &1)?;
        match socket.local_addr()?.ip() {
            IpAddr::V4(ip) => setsockopt(&socket, sockopt::Ipv4PacketInfo, &ip.is_unspecified())?,
            IpAddr::V6(ip) => {
                setsockopt(&socket, sockopt::Ipv6RecvPacketInfo, &ip.is_unspecified())?
            }
        }
        Ok(Self {
            socket,
            n_dropped: AtomicU32::new(0),
        })
    }

    /// Returns the length of the next datagram, which is cut to that of the buffer.
    /// Fails with [`io::ErrorKind::WouldBlock`] if none comes for a while.
    pub(super) fn receive(&self, buffer: &mut [u8]) -> io::Result<(usize, ReturnPath)> {
        let mut slices = [IoSliceMut::new(buffer)];
        let mut control = nix::cmsg_space!(in6_pktinfo, u32);
        let message = recvmsg::<SockaddrStorage>(
            self.socket.as_raw_fd(),
            &mut slices,
            Some(&mut control),
            MsgFlags::empty(),
        )?;
        let mut local_address = None;
        for item in message.cmsgs()? {
            match item {
                // The interface is cleared, or the response would come from that interface's primary address.
                ControlMessageOwned::Ipv4PacketInfo(info) => {
                    local_address = Some(PacketInfo::V4(in_pktinfo {
                        ipi_ifindex: 0,
                        ..info
                    }))
                }
                ControlMessageOwned::Ipv6PacketInfo(info) => {
                    local_address = Some(PacketInfo::V6(info))
                }
                ControlMessageOwned::RxqOvfl(total) => self.count_drops(total),
                _ => {}
            }
        }
        let client = message.address.as_ref().and_then(socket_address);
        let client = client.ok_or_else(|| io::Error::other("datagram without a sender"))?;
        Ok((
            message.bytes,
            ReturnPath {
                client,
                local_address,
            },
        ))
    }

    fn count_drops(&self, total: u32) {
        let n_new = total.wrapping_sub(self.n_dropped.swap(total, Relaxed));
        if n_new > 0 {
            over_limit_counter("receive_buffer").increment(n_new.into());
        }
    }

    /// Fails instead of waiting if the send buffer is full.
    pub(super) fn send(&self, datagram: &[u8], path: &ReturnPath) -> io::Result<()> {
        let control = path
            .local_address
            .as_ref()
            .map(|local_address| match local_address {
                PacketInfo::V4(info) => ControlMessage::Ipv4PacketInfo(info),
                PacketInfo::V6(info) => ControlMessage::Ipv6PacketInfo(info),
            });
        let client = SockaddrStorage::from(path.client);
        sendmsg(
            self.socket.as_raw_fd(),
            &[IoSlice::new(datagram)],
            control.as_slice(),
            MsgFlags::MSG_DONTWAIT,
            Some(&client),
        )?;
        Ok(())
    }
}

fn socket_address(address: &SockaddrStorage) -> Option<SocketAddr> {
    if let Some(v4) = address.as_sockaddr_in() {
        return Some(SocketAddr::V4((*v4).into()));
    }
    let v6 = address.as_sockaddr_in6()?;
    Some(SocketAddr::V6((*v6).into()))
}
